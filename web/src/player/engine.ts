/**
 * What the player asks of a playback library: the seam between our logic and hls.js, mpegts.js, the
 * browser's own HLS, WebRTC or the pushed stream.
 *
 * An engine lives for one attempt. It is attached to the element by its constructor's caller, reports at
 * most one fault or end, and never retries by itself unless it can continue without a gap.
 */
import type { Link, Transfer } from './adapter';
import type { CaptionSample } from './captions';
import type { Fault } from './fault';
import type { Library } from './protocol';
import type { Quality, Rendition } from './renditions';
import type { Cause } from './stall';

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

/**
 * A broadcast clock further from the live edge than this is a clock set wrong, here or there; the distance to the edge
 * is shown then.
 */
const PLAUSIBLE_CLOCK_S = { earlier: 0.2, later: 10 };

/** The latency of a playhead that is `edgeLatencyS` behind the live edge, and shows this program date. */
export function latencyOf(edgeLatencyS: number, dateMs: number | undefined): Latency {
  const seconds = (Date.now() - (dateMs ?? NaN)) / 1000;
  const isPlausible = seconds > edgeLatencyS - PLAUSIBLE_CLOCK_S.earlier && seconds < edgeLatencyS + PLAUSIBLE_CLOCK_S.later;
  return isPlausible ? { seconds, basis: 'program-date-time' } : { seconds: edgeLatencyS, basis: 'live-edge' };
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
  /** The engine has chosen its first rendition; null for the best. */
  began?(rendition: Quality): void;
  /** The engine knows the renditions without a playlist. */
  offered?(renditions: readonly Rendition[]): void;
  /** The round trip to the edge was measured. */
  roundTrip?(seconds: number): void;
  /** A new connection has replaced one that fell silent, so the page's other connections may be dead too. */
  reconnected?(): void;
}

export interface Engine {
  readonly library: Library;
  /** When it last received anything, if it can tell. */
  readonly heardMs?: number;
  /** Whether the picture stands although the element's time runs on. */
  readonly isFrozen?: boolean;
  /** Of an engine without a link. */
  readonly transfer?: Transfer;
  attach(): void;
  /** Every 100 ms while the page is visible and the viewer has not paused. `reserveS` adds to its target latency. */
  tick(nowMs: number, reserveS: number): void;
  /** What it knows of the link; without it, the link is probed by downloads. */
  link?(nowMs: number): Link;
  /** Why no media arrives, if it knows, and will go on by itself when that ends. */
  cause?(nowMs: number): Cause | undefined;
  /** A stall began. */
  stalled(nowMs: number): void;
  /** Seeks to the live edge if it is not there already. */
  goLive(): void;
  /** Changes to another rendition while it plays. False if that takes another engine. */
  setQuality(quality: Quality): boolean;
  /** Limits its own choice of renditions while it plays. False if that takes another engine. */
  setCeiling(ceiling: Quality, isUrgent?: boolean): boolean;
  /** Changes to a newer token while it plays. False if that takes another engine. */
  setToken(token: string): boolean;
  figures(): Figures;
  destroy(): void;
}
