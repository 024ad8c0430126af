/** A URL or a secret, to copy or to scan. */
import { useMemo, useRef, useState } from 'preact/hooks';
import { encode } from 'uqr';
import { t } from '../text';

const THANKS_MS = 1_600;
/** What the largest QR code holds, less a margin. */
const MAX_QR_BYTES = 2_000;

export function CopyRow({ label, text, qr, isLink = false }: { label: string; text: string; qr?: 'shown' | 'offered'; isLink?: boolean }) {
  const code = useRef<HTMLElement>(null);
  const [thanks, setThanks] = useState('');
  const [hasQr, setHasQr] = useState(qr === 'shown');
  const copy = async (): Promise<void> => {
    // Over plain HTTP there is no clipboard API, but the old command copies a selection.
    const isCopied = await Promise.resolve().then(() => navigator.clipboard.writeText(text)).then(() => true, () => {
      if (code.current !== null) getSelection()?.selectAllChildren(code.current);
      return document.execCommand('copy');
    });
    setThanks(t(isCopied ? 'Copied' : 'Selected'));
    setTimeout(() => setThanks(''), THANKS_MS);
  };
  return (
    <div class="copy" role="group" aria-label={label}>
      <span class="dim">{label}</span>
      <code ref={code} title={text}>{text}</code>
      <span class="actions">
        <button type="button" class="quiet small" aria-live="polite" onClick={() => void copy()}>{thanks || t('Copy')}</button>
        {qr && text.length <= MAX_QR_BYTES && <button type="button" class="quiet small" aria-pressed={hasQr} onClick={() => setHasQr(!hasQr)}>{t('QR code')}</button>}
        {isLink && <a href={text} target="_blank" rel="noreferrer">{t('Open')}</a>}
      </span>
      {hasQr && text.length <= MAX_QR_BYTES && <QrCode text={text} />}
    </div>
  );
}

function QrCode({ text }: { text: string }) {
  const { data, size } = useMemo(() => encode(text, { border: 4 }), [text]);
  const path = data.flatMap((row, y) => row.map((isDark, x) => (isDark ? `M${x} ${y}h1v1h-1z` : ''))).join('');
  // Whole pixels for each module, so that a camera can read a long token from the screen.
  const width = size * Math.max(3, Math.floor(220 / size));
  return <svg class="qr" role="img" aria-label={t('QR code')} viewBox={`0 0 ${size} ${size}`} width={width} height={width} shape-rendering="crispEdges"><path d={path} /></svg>;
}
