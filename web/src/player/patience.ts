/**
 * The pause between probes for a higher rendition. Pure.
 *
 * In: returns to a higher rendition, and steps down. Out: the pause, which grows with each return that fails.
 */

/** Time until a step up is tried: at first, and at most. A probe competes with the stream, so it grows with the wait. */
export const UP_AFTER_MS = { first: 6_000, most: 120_000 };
/** The pause as a share of the time since the last step down. */
const SHARE_OF_WAIT = 0.3;
/** A return has failed if a step down follows within this time. The next then waits much longer. */
const TRIAL = { ms: 30_000, backOff: 3 };

export class Patience {
  private returnedMs = -Infinity;
  private leastPauseMs = UP_AFTER_MS.first;

  /** Whether the last return has failed. */
  get hasFailed(): boolean {
    return this.leastPauseMs > UP_AFTER_MS.first;
  }

  pauseMs(sinceStepDownMs: number): number {
    return Math.min(UP_AFTER_MS.most, Math.max(this.leastPauseMs, sinceStepDownMs * SHARE_OF_WAIT));
  }

  returned(nowMs: number): void {
    this.returnedMs = nowMs;
  }

  fell(nowMs: number): void {
    if (nowMs - this.returnedMs < TRIAL.ms) this.leastPauseMs *= TRIAL.backOff;
    else if (this.returnedMs !== -Infinity) this.leastPauseMs = UP_AFTER_MS.first;
    this.returnedMs = -Infinity;
  }
}
