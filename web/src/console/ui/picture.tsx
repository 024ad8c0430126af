/** An image of the API. An `img` cannot send the token, so it is fetched, and only while it is on the screen. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { useQuery } from './query';

/** `load` is null where there is no image. */
export function Picture({ name, load, everyMs }: { name: string; load: (() => Promise<Blob>) | null; everyMs: number }) {
  const holder = useRef<HTMLDivElement>(null);
  const [isSeen, setSeen] = useState(false);
  useEffect(() => {
    const observer = new IntersectionObserver((entries) => setSeen(entries.at(-1)?.isIntersecting ?? false), { rootMargin: '200px' });
    if (holder.current !== null) observer.observe(holder.current);
    return () => observer.disconnect();
  }, []);
  return <div class="picture" ref={holder}>{isSeen && load && <Image name={name} load={load} everyMs={everyMs} />}</div>;
}

function Image({ name, load, everyMs }: { name: string; load: () => Promise<Blob>; everyMs: number }) {
  const { data: blob } = useQuery(name, load, everyMs);
  const [url, setUrl] = useState('');
  useEffect(() => {
    const made = blob === undefined ? '' : URL.createObjectURL(blob);
    setUrl(made);
    return () => URL.revokeObjectURL(made);
  }, [blob]);
  return url === '' ? null : <img src={url} alt="" />;
}
