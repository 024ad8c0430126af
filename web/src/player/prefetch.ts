/**
 * Loads parts side by side on links with a long round trip.
 *
 * hls.js asks for one part after the other, so it falls behind without end once a round trip takes as long as a part.
 * Parts are immutable: fetched here as soon as they are listed, they are in the browser's cache when it asks. It must
 * not ask earlier: Firefox downloads a part twice if the first download is still under way.
 */
import { request } from './pool';

/** Round trip from which parts are prefetched, as a share of a part's duration: any, and several that are due. */
const FAR = { any: 0.7, several: 0.2 };
/** Requests at a time; browsers open six connections to a host. */
const MAX_REQUESTS = 4;
/** URLs remembered; the oldest is forgotten. */
const MAX_KNOWN = 32;

export class Prefetcher {
  private readonly lifetime = new AbortController();
  private known: string[] = [];
  /** Listed parts that wait for a free request. */
  private wanted: string[] = [];
  /** The downloads that are under way, by URL. */
  private readonly downloads = new Map<string, Promise<void>>();
  /** The last two, so that one lost packet starts nothing. */
  private roundTripsMs: [number, number] = [0, 0];

  /** `authorized` gives a URL the token with which hls.js will request it. */
  constructor(private readonly authorized: (url: string) => string) {}

  /** hls.js is about to request `url`. Settles when the cache has it, or at once if it is not being prefetched. */
  async requested(url: string): Promise<void> {
    this.wanted = this.wanted.filter((wanted) => wanted !== url);
    await this.downloads.get(url);
  }

  /** hls.js has loaded `url`, and waited so long for its first byte. */
  loaded(url: string, firstByteMs: number): void {
    if (!this.known.includes(url)) this.measured(firstByteMs);
  }

  /** Takes the round trip of the first playlists, so that the first parts are prefetched too. */
  began(roundTripMs: number): void {
    this.roundTripsMs = [roundTripMs, roundTripMs];
  }

  /** A playlist lists these parts beyond the buffer. */
  listed(urls: readonly string[], partMs: number): void {
    const isFar = Math.min(...this.roundTripsMs) >= partMs * (urls.length > 1 ? FAR.several : FAR.any);
    this.wanted = isFar ? urls.filter((url) => !this.known.includes(url)) : [];
    this.loadWanted();
  }

  destroy(): void {
    this.wanted = [];
    this.lifetime.abort();
  }

  private loadWanted(): void {
    for (const url of this.wanted.splice(0, MAX_REQUESTS - this.downloads.size)) this.downloads.set(url, this.load(url));
  }

  private async load(url: string): Promise<void> {
    this.known = [...this.known, url].slice(-MAX_KNOWN);
    try {
      const beganMs = performance.now();
      const response = await request(this.authorized(url), { signal: this.lifetime.signal });
      this.measured(performance.now() - beganMs);
      await response.arrayBuffer();
    } catch {
      // hls.js asks for the part itself, and handles the error.
    }
    this.downloads.delete(url);
    this.loadWanted();
  }

  private measured(roundTripMs: number): void {
    this.roundTripsMs = [this.roundTripsMs[1], roundTripMs];
  }
}
