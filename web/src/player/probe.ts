/**
 * Measures the viewer's link by a download of a rendition's newest segment.
 */

/** Time limit for the playlist and the first byte of the segment. */
const ANSWER_MS = 3_000;
/** Length of the download: short, since it takes bandwidth from the stream, plus round trips for TCP's slow start. */
const DOWNLOAD = { ms: 250, roundTrips: 3 };

/** Seconds of media that arrive in a second; null without an answer. */
export async function probe(playlistUrl: string, signal?: AbortSignal): Promise<number | null> {
  const abort = new AbortController();
  const init: RequestInit = { cache: 'no-store', signal: abort.signal };
  const cancel = (): void => abort.abort();
  let timer = setTimeout(cancel, ANSWER_MS);
  signal?.addEventListener('abort', cancel);
  try {
    const playlist = await (await fetch(playlistUrl, init)).text();
    const [, durationS, uri] = [...playlist.matchAll(/^#EXTINF:([\d.]+),\n(.+)$/gm)].at(-1) ?? [];
    if (uri === undefined) return null;
    const askedMs = performance.now();
    const { ok, body, headers } = await fetch(new URL(uri, playlistUrl), init);
    const length = Number(headers.get('content-length'));
    if (!ok || body === null || !(length > 0)) return null;
    const reader = body.getReader();
    const beganMs = performance.now();
    clearTimeout(timer);
    timer = setTimeout(() => void reader.cancel(), DOWNLOAD.ms + DOWNLOAD.roundTrips * (beganMs - askedMs));
    let bytes = 0;
    for (let piece = await reader.read(); !piece.done; piece = await reader.read()) bytes += piece.value.length;
    return ((bytes / length) * Number(durationS) * 1000) / Math.max(1, performance.now() - beganMs);
  } catch {
    return null;
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener('abort', cancel);
    cancel();
  }
}
