/**
 * Downloads the media of hls.js: side by side on links with a long round trip, and with their progress known.
 *
 * hls.js asks for one part after the other, so it falls behind without end once a round trip takes as long as a part.
 * So they are fetched here as soon as they are listed, and handed over when it asks. The browser's cache cannot do that:
 * it may be off, and Firefox loads a part again while the first download is under way.
 *
 * On a narrow link, one key frame takes seconds and holds up every other response. Only its progress tells that from an
 * outage.
 */
import type { Transfer } from './adapter';
import { request } from './pool';

/** Round trip from which parts are prefetched, as a share of a part's duration: any, and several that are due. */
const FAR = { any: 0.7, several: 0.2 };
/** Requests at a time; browsers open six connections to a host. */
const MAX_REQUESTS = 4;
/** URLs remembered; the oldest is forgotten. */
const MAX_KNOWN = 32;
/** Time without a byte after which a download has failed. */
export const MAX_SILENCE_MS = 10_000;

export interface Download {
  /** Null if it fails. */
  readonly data: Promise<ArrayBuffer | null>;
  readonly cancel: () => void;
}

export class Prefetcher {
  /** When bytes last arrived. */
  heardMs = -Infinity;
  private bytes = 0;
  /** Parts that have been requested, with their bytes until hls.js takes them. */
  private readonly known = new Map<string, Download | null>();
  /** Listed parts that wait for a free request. */
  private wanted: string[] = [];
  private readonly requests = new Set<AbortController>();
  /** The last two, so that one lost packet starts nothing. */
  private roundTripsMs: [number, number] = [0, 0];

  /** `authorized` gives a URL the newest token; `onCut` is told of a request that has lost its connection. */
  constructor(
    private readonly authorized: (url: string) => string,
    private readonly onCut: () => void = () => undefined,
  ) {}

  get transfer(): Transfer {
    return { bytes: this.bytes, isBehind: this.requests.size > 0 };
  }

  /** hls.js wants `url`. */
  take(url: string): Download {
    const download = this.known.get(url) ?? this.begin(url);
    this.wanted = this.wanted.filter((wanted) => wanted !== url);
    this.remember(url, null);
    return download;
  }

  /** Takes the round trip of the first playlists, so that the first parts are prefetched too. */
  began(roundTripMs: number): void {
    this.roundTripsMs = [roundTripMs, roundTripMs];
  }

  /** A playlist lists these parts beyond the buffer. */
  listed(urls: readonly string[], partMs: number): void {
    const isFar = Math.min(...this.roundTripsMs) >= partMs * (urls.length > 1 ? FAR.several : FAR.any);
    this.wanted = isFar ? urls.filter((url) => !this.known.has(url)) : [];
    this.loadWanted();
  }

  destroy(): void {
    this.wanted = [];
    for (const abort of this.requests) abort.abort();
  }

  private loadWanted(): void {
    for (const url of this.wanted.splice(0, MAX_REQUESTS - this.requests.size)) this.remember(url, this.begin(url));
  }

  private remember(url: string, download: Download | null): void {
    this.known.set(url, download);
    for (const oldest of [...this.known.keys()].slice(0, -MAX_KNOWN)) this.known.delete(oldest);
  }

  private begin(url: string): Download {
    const abort = new AbortController();
    return { data: this.load(url, abort), cancel: () => abort.abort() };
  }

  private async load(url: string, abort: AbortController): Promise<ArrayBuffer | null> {
    const limitSilence = (): ReturnType<typeof setTimeout> => setTimeout(() => abort.abort(), MAX_SILENCE_MS);
    let silence = limitSilence();
    this.requests.add(abort);
    try {
      const beganMs = performance.now();
      const { ok, body } = await request(this.authorized(url), { signal: abort.signal });
      this.roundTripsMs = [this.roundTripsMs[1], performance.now() - beganMs];
      if (!ok || body === null) return null;
      return await readAll(body, (bytes) => {
        this.bytes += bytes;
        this.heardMs = performance.now();
        clearTimeout(silence);
        silence = limitSilence();
      });
    } catch {
      if (!abort.signal.aborted) this.onCut();
      // hls.js asks for the file itself, and handles the error.
      return null;
    } finally {
      clearTimeout(silence);
      this.requests.delete(abort);
      this.loadWanted();
    }
  }
}

async function readAll(body: ReadableStream<Uint8Array>, onProgress: (bytes: number) => void): Promise<ArrayBuffer> {
  const [reader, pieces] = [body.getReader(), [] as Uint8Array[]];
  for (let read = await reader.read(); !read.done; read = await reader.read()) {
    pieces.push(read.value);
    onProgress(read.value.length);
  }
  const all = new Uint8Array(pieces.reduce((sum, { length }) => sum + length, 0));
  let offset = 0;
  for (const piece of pieces) {
    all.set(piece, offset);
    offset += piece.length;
  }
  return all.buffer;
}
