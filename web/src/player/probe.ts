/**
 * Measures the viewer's link by a download of a rendition's newest segment, or by those of the page's files.
 */
import { request } from './pool';

/** Time limit for the playlist, which may need a connection. One that takes longer waits in the link's queue. */
const PLAYLIST = { ms: 700, roundTrips: 3 };
/** Time limit for a download, beyond three round trips. */
const DOWNLOAD_MS = 1_000;
/** Lengths of the downloads. What has been requested cannot be taken back, and delays the stream. */
const STAGES_BYTES = [24_000, 96_000, 384_000];
/** Speeds of a stage that leave doubt, so that the next follows. Short downloads are slower than their link. */
const DOUBTFUL = { from: 0.5, to: 3 };

interface ProbeOptions {
  readonly roundTripS?: number;
  readonly signal?: AbortSignal;
  /** Only the first stage, and null unless that is too slow beyond doubt. On a narrow link the others stall the stream. */
  readonly isBrief?: boolean;
}

/** Seconds of media that arrive in a second: 0 if the link is too full for a response, null if that cannot be told. */
export async function probe(playlistUrl: string, { roundTripS = 0, signal, isBrief = false }: ProbeOptions = {}): Promise<number | null> {
  const askedMs = performance.now();
  const playlist = await download(playlistUrl, PLAYLIST.ms + PLAYLIST.roundTrips * roundTripS * 1000, Infinity, signal);
  if (playlist?.isLate) return 0;
  const text = playlist?.pieces.map((piece) => new TextDecoder().decode(piece)).join('') ?? '';
  const [, durationS, uri] = [...text.matchAll(/^#EXTINF:([\d.]+),\n(.+)$/gm)].at(-1) ?? [];
  if (uri === undefined) return null;
  const roundTripMs = Math.min(performance.now() - askedMs, roundTripS * 1000 || Infinity);
  let speed: number | null = null;
  for (const wanted of STAGES_BYTES) {
    const beganMs = performance.now();
    const stage = await download(String(new URL(uri, playlistUrl)), DOWNLOAD_MS + 3 * roundTripMs, wanted, signal);
    if (stage?.isLate && stage.bytes === 0) return 0;
    if (stage === null || !(stage.length > 0)) break;
    speed = ((stage.bytes / stage.length) * Number(durationS) * 1000) / Math.max(1, performance.now() - beganMs - roundTripMs);
    if (isBrief && speed >= DOUBTFUL.from) return null;
    if (speed < DOUBTFUL.from || speed > DOUBTFUL.to || wanted >= stage.length) break;
  }
  return speed;
}

interface Download {
  readonly pieces: Uint8Array[];
  bytes: number;
  /** Of the whole file, if that is known. */
  length: number;
  isLate: boolean;
}

/** The first `wanted` bytes of a file, or what has arrived of them in time. Null if it fails. */
async function download(url: string, limitMs: number, wanted: number, signal?: AbortSignal): Promise<Download | null> {
  const abort = new AbortController();
  const got: Download = { pieces: [], bytes: 0, length: NaN, isLate: false };
  const cancel = (): void => abort.abort();
  const timer = setTimeout(() => {
    got.isLate = true;
    cancel();
  }, limitMs);
  signal?.addEventListener('abort', cancel);
  try {
    const range = Number.isFinite(wanted) ? { range: `bytes=0-${wanted - 1}` } : {};
    const { ok, body, headers } = await request(url, { cache: 'no-store', signal: abort.signal, headers: range });
    if (!ok || body === null) return null;
    got.length = Number(headers.get('content-range')?.split('/')[1] ?? headers.get('content-length'));
    // A cache may ignore the range.
    for (const reader = body.getReader(); got.bytes < wanted; ) {
      const { value } = await reader.read();
      if (value === undefined) break;
      got.pieces.push(value);
      got.bytes += value.length;
    }
    return got;
  } catch {
    return got.isLate ? got : null;
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener('abort', cancel);
    cancel();
  }
}

/** Downloads smaller than this say little about a link. */
const MIN_SAMPLE_BYTES = 16_000;
/** Older ones may be from another network. */
const MAX_SAMPLE_AGE_MS = 30_000;

/** The bits per second at which the page's own files have just arrived from `server`; null if there are none. */
export function recentDownloadBps(server: string): number | null {
  const samples = recentFiles(server).filter(({ transferSize }) => transferSize >= MIN_SAMPLE_BYTES);
  if (samples.length === 0) return null;
  const roundTripMs = (recentRoundTripS(server) ?? 0) * 1000;
  // Files that were loaded later, after a pause, count by themselves.
  return Math.max(...[samples, ...samples.map((sample) => [sample])].map((files) => rateBps(files, roundTripMs)));
}

/** The shortest time in which `server` has just begun to respond with one of them. */
export function recentRoundTripS(server: string): number | null {
  const samples = recentFiles(server).map(({ requestStart, responseStart }) => (responseStart - requestStart) / 1000);
  return samples.length === 0 ? null : Math.min(...samples);
}

/** Without those from the cache. */
function recentFiles(server: string): PerformanceResourceTiming[] {
  const entries = (performance.getEntriesByType?.('resource') ?? []) as PerformanceResourceTiming[];
  return entries.filter(({ name, transferSize, responseEnd }) => {
    return name.startsWith(`${server}/assets/`) && transferSize > 0 && performance.now() - responseEnd < MAX_SAMPLE_AGE_MS;
  });
}

/** Timed from the request: a response that has waited behind others, or for a whole TLS record, arrives at once. */
function rateBps(samples: readonly PerformanceResourceTiming[], roundTripMs: number): number {
  const bytes = samples.reduce((sum, { transferSize }) => sum + transferSize, 0);
  const ms = Math.max(...samples.map(({ responseEnd }) => responseEnd)) - Math.min(...samples.map(({ requestStart }) => requestStart)) - roundTripMs;
  return (bytes * 8_000) / Math.max(1, ms);
}
