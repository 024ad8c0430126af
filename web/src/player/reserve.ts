/**
 * The buffer that an engine keeps beyond its own target, for a link that delivers unevenly. Pure.
 *
 * In: the link's round trip, and stalls. Out: seconds. It grows at once and shrinks slowly, and outlives engines.
 */

/** A lost packet is repaired in one or two round trips, and its retransmission may be lost too. */
const ROUND_TRIPS = 4;
/** A round trip below this needs no reserve: every target covers it. */
const FREE_ROUND_TRIP_S = 0.02;
/** What a stall adds: this, or half of the reserve. */
const STEP_S = 0.4;
export const MAX_RESERVE_S = 3;
/** Stalls closer together than this have one cause. */
const EPISODE_MS = 2_000;
/** Time without a stall after which it shrinks, and by how much in a second. */
export const HOLD_MS = 30_000;
const SHRINK_S = 0.02;

/** The least reserve on a link with this round trip. */
export function roundTripReserveS(roundTripS: number): number {
  return Math.min(MAX_RESERVE_S / 2, Math.max(0, roundTripS - FREE_ROUND_TRIP_S) * ROUND_TRIPS);
}

export class Reserve {
  roundTripS = 0;
  private grownS = 0;
  private stalledMs = -Infinity;

  seconds(nowMs: number): number {
    const calmS = Math.max(0, nowMs - this.stalledMs - HOLD_MS) / 1000;
    return Math.max(roundTripReserveS(this.roundTripS), this.grownS - calmS * SHRINK_S);
  }

  stalled(nowMs: number): void {
    const before = this.seconds(nowMs);
    if (nowMs - this.stalledMs < EPISODE_MS) return;
    this.grownS = Math.min(MAX_RESERVE_S, before + Math.max(STEP_S, before / 2));
    this.stalledMs = nowMs;
  }
}
