/**
 * What the player asks of a playback library: the seam between our logic and hls.js, mpegts.js or the
 * browser's own HLS.
 *
 * An engine lives for one attempt. It is attached to the element by its constructor's caller, reports at
 * most one fault or end, and never retries by itself beyond what its library does inside one request.
 */
import type { CaptionSample } from './captions';
import type { Fault } from './fault';
import type { Library } from './protocol';
import type { Quality } from './renditions';

/** What a latency was measured against. */
export type LatencyBasis =
  /** The clock of the broadcast (EXT-X-PROGRAM-DATE-TIME) against this device's. */
  | 'program-date-time'
  /** The newest media that the playlist offers. */
  | 'live-edge'
  /** The newest media that has arrived: network and server delay are not in it. */
  | 'buffer';

export interface Latency {
  readonly seconds: number;
  readonly basis: LatencyBasis;
}

/** What an engine knows at a moment. */
export interface Figures {
  readonly latency: Latency | null;
  /** Seconds behind the newest media, the figure that is chased. */
  readonly edgeLatencyS: number | null;
  readonly targetS: number | null;
  readonly bitrateBps: number | null;
  /** RFC 6381, as far as known. */
  readonly codecs: string | null;
  /** Name of the rendition that is played, as far as known. */
  readonly rendition: string | null;
}

export const NO_FIGURES: Figures = {
  latency: null,
  edgeLatencyS: null,
  targetS: null,
  bitrateBps: null,
  codecs: null,
  rendition: null,
};

export interface EngineEvents {
  fault(fault: Fault): void;
  /** `certain`: the playlist said so; otherwise a connection was closed in good order. */
  ended(certain: boolean): void;
  /** Content steering offers the stream by these multivariant playlists, best first. */
  steered(urls: readonly string[]): void;
  /** Frames with caption data have been loaded. */
  captions?(samples: readonly CaptionSample[]): void;
}

export interface Engine {
  readonly library: Library;
  attach(): void;
  /** Every 100 ms while the page is visible and the viewer has not paused. */
  tick(nowMs: number): void;
  /** A stall began. */
  stalled(nowMs: number): void;
  /** Seeks to the live edge if it is not there already. */
  goLive(): void;
  /** Changes to another rendition while it plays. False if that takes another engine. */
  setQuality(quality: Quality): boolean;
  /** Limits its own choice of renditions while it plays. False if that takes another engine. */
  setCeiling(ceiling: Quality): boolean;
  /** Changes to a newer token while it plays. False if that takes another engine. */
  setToken(token: string): boolean;
  figures(): Figures;
  destroy(): void;
}
