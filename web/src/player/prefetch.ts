/**
 * Loads parts side by side on links with a long round trip.
 *
 * hls.js asks for one part after the other, so it falls behind without end once a round trip takes as long as a part.
 * So they are fetched here as soon as they are listed, and handed over when it asks. The browser's cache cannot do that:
 * it may be off, and Firefox loads a part again while the first download is under way.
 */
import { request } from './pool';

/** Round trip from which parts are prefetched, as a share of a part's duration: any, and several that are due. */
const FAR = { any: 0.7, several: 0.2 };
/** Requests at a time; browsers open six connections to a host. */
const MAX_REQUESTS = 4;
/** URLs remembered; the oldest is forgotten. */
const MAX_KNOWN = 32;

/** Null if it fails. */
type Download = Promise<ArrayBuffer | null>;

export class Prefetcher {
  private readonly lifetime = new AbortController();
  /** Parts that have been requested, with their bytes until hls.js takes them. */
  private readonly known = new Map<string, Download | null>();
  /** What hls.js loads by itself. */
  private direct: string | null = null;
  /** Listed parts that wait for a free request. */
  private wanted: string[] = [];
  private requests = 0;
  /** The last two, so that one lost packet starts nothing. */
  private roundTripsMs: [number, number] = [0, 0];

  /** `authorized` gives a URL the newest token. */
  constructor(private readonly authorized: (url: string) => string) {}

  /** hls.js wants `url`: the download, or null if it is to load that itself. */
  take(url: string): Download | null {
    const download = this.known.get(url) ?? null;
    this.direct = download === null ? url : null;
    this.wanted = this.wanted.filter((wanted) => wanted !== url);
    this.remember(url, null);
    return download;
  }

  /** hls.js has loaded `url`, and waited so long for its first byte. */
  loaded(url: string, firstByteMs: number): void {
    if (url === this.direct) this.measured(firstByteMs);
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
    this.lifetime.abort();
  }

  private loadWanted(): void {
    for (const url of this.wanted.splice(0, MAX_REQUESTS - this.requests)) this.remember(url, this.load(url));
  }

  private remember(url: string, download: Download | null): void {
    this.known.set(url, download);
    for (const oldest of [...this.known.keys()].slice(0, -MAX_KNOWN)) this.known.delete(oldest);
  }

  private async load(url: string): Download {
    this.requests += 1;
    try {
      const beganMs = performance.now();
      const response = await request(this.authorized(url), { signal: this.lifetime.signal });
      this.measured(performance.now() - beganMs);
      return response.ok ? await response.arrayBuffer() : null;
    } catch {
      // hls.js asks for the part itself, and handles the error.
      return null;
    } finally {
      this.requests -= 1;
      this.loadWanted();
    }
  }

  private measured(roundTripMs: number): void {
    this.roundTripsMs = [this.roundTripsMs[1], roundTripMs];
  }
}
