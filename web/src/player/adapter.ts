/**
 * Limits the rendition to what the viewer's link carries.
 *
 * In: the buffer, every 100 ms, and a way to measure the link. Out: the highest rendition to play. It covers what
 * hls.js does not: FLV, and the step to sound alone. A buffer also runs dry when the publisher's link is slow, where a
 * lower rendition gains nothing, so each step is decided by a download of media that the edge already has.
 */
import type { Quality, Rendition } from './renditions';

/** Time over which the arrival of media is measured. */
export const ARRIVAL_MS = 1_200;
/** Seconds of media a second below which a link is too slow. */
const TOO_SLOW = 0.85;
/** Share of a link's capacity that a rendition may take. */
const USABLE = 0.75;
/** Least time between downloads for a step down. */
const DOWN_AFTER_MS = 3_000;
/** Time until a step up is tried. It doubles with each try, since the download competes with the stream. */
export const UP_AFTER_MS = { first: 10_000, most: 120_000 };

/** Seconds of a rendition that the link carries in a second; null if that cannot be measured. */
export type Probe = (rendition: string) => Promise<number | null>;

export interface Reception {
  /** The renditions to choose from. */
  readonly ladder: readonly Rendition[];
  readonly playing: string | null;
  /** Media time up to which the stream has arrived. */
  readonly endS: number;
  /** Whether the buffer is about to run out. */
  readonly isLow: boolean;
}

export class Adapter {
  private limit: Quality = null;
  private arrivals: { nowMs: number; endS: number }[] = [];
  private probing: object | null = null;
  private probedMs = -Infinity;
  private upAfterMs = UP_AFTER_MS.first;

  constructor(
    private readonly probe: Probe,
    private readonly changed: () => void,
  ) {}

  /** The highest rendition to play; null for no limit. */
  get ceiling(): Quality {
    return this.limit;
  }

  /** Forgets what was measured of an engine. */
  interrupt(): void {
    this.arrivals = [];
    this.probing = null;
  }

  /** Lifts the limit. */
  reset(): void {
    this.interrupt();
    this.limit = null;
  }

  /** Takes a reading; settles when what follows from it is done. */
  async observe(nowMs: number, { ladder, playing, endS, isLow }: Reception): Promise<void> {
    const arrival = this.arrival(nowMs, endS);
    const rungs = [...ladder].sort((a, b) => b.bitrateBps - a.bitrateBps);
    const at = rungs.findIndex(({ name }) => name === playing);
    const current = rungs[at];
    if (this.probing !== null || arrival === null || current === undefined) return;
    const sinceMs = nowMs - this.probedMs;
    if (this.limit === null && sinceMs > UP_AFTER_MS.most) this.upAfterMs = UP_AFTER_MS.first;
    const fitting = (bps: number) => rungs.find(({ bitrateBps }) => bitrateBps <= bps * USABLE);

    if (isLow && arrival > 0 && arrival < TOO_SLOW && at + 1 < rungs.length && sinceMs >= DOWN_AFTER_MS) {
      const speed = await this.measure(nowMs, current);
      if (speed === null || speed >= TOO_SLOW) return;
      this.set((fitting(Math.max(speed, arrival) * current.bitrateBps) ?? rungs.at(-1) ?? current).name);
    } else if (this.limit !== null && sinceMs >= this.upAfterMs) {
      this.upAfterMs = Math.min(UP_AFTER_MS.most, this.upAfterMs * 2);
      const higher = rungs[at - 1] ?? current;
      const speed = await this.measure(nowMs, higher);
      const next = fitting((speed ?? 0) * higher.bitrateBps + current.bitrateBps);
      if (next !== undefined && next.bitrateBps >= higher.bitrateBps) this.set(next === rungs[0] ? null : next.name);
    }
  }

  /** Seconds of media that have arrived in a second; null until there are enough readings. */
  private arrival(nowMs: number, endS: number): number | null {
    const oldest = this.arrivals[0];
    this.arrivals = [...this.arrivals.filter((reading) => nowMs - reading.nowMs < ARRIVAL_MS), { nowMs, endS }];
    if (oldest === undefined || nowMs - oldest.nowMs < ARRIVAL_MS) return null;
    return ((endS - oldest.endS) * 1000) / (nowMs - oldest.nowMs);
  }

  private async measure(nowMs: number, { name }: Rendition): Promise<number | null> {
    const probing = (this.probing = {});
    this.probedMs = nowMs;
    const speed = await this.probe(name);
    if (this.probing !== probing) return null;
    this.interrupt();
    return speed;
  }

  private set(limit: Quality): void {
    if (limit === this.limit) return;
    this.limit = limit;
    this.changed();
  }
}
