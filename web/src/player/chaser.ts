/**
 * The latency chaser: keeps playback at its target distance from the live edge.
 *
 * In: latency, target and buffer, every {@link CHASE_PERIOD_MS}. Out: a playback rate, or the advice to
 * jump. Pure; the engine reads the figures and sets the rate. It replaces the chaser of hls.js, which
 * speeds up only with more than a second buffered and so never gets below that second.
 */
import { canChangeRate } from './quirks';

export const CHASE_PERIOD_MS = 100;
/** Faster than life while behind: 10 % is not heard as a change of pitch. */
export const CHASE_RATE = 1.1;
/** With less than this in the buffer, speeding up would buy a stall. */
export const MIN_AHEAD_S = 0.3;
/** So far behind its target that chasing would take longer than anyone waits: jump instead. */
export const JUMP_BEHIND_S = 5;

/** Right after the start, a skip to the target is looked for during this time. */
export const START_MS = 2_000;
/** It leaves so much in the buffer, */
export const START_BUFFER_S = 0.45;
/** and less than this is chased. */
export const MIN_SKIP_S = 0.15;

/** Spare buffer from which playback speeds up, */
const CHASE_FROM_S = 0.03;
/** and from which it is skipped: chasing it would take four seconds. */
export const SKIP_FROM_S = 0.4;
/** A skip freezes the picture while the frames since the last key frame are decoded. It must gain this many times that. */
const SKIP_GAIN = 5;
/** Time for which buffer must have gone unused before it is given up: at first, and after many stalls. */
export const PATIENCE_MS = { least: 1_500, most: 24_000 };
/** Stalls closer together than this have one cause. */
const EPISODE_MS = 3_000;
/** After so long without a stall, patience is the least again. */
export const CALM_MS = 60_000;

/** The decoder needs more buffer if it discards frames in so many readings within this time; a seek causes fewer. */
const STARVED = { readings: 4, withinMs: 2_000 };
/** The buffer then grows by a step, at this playback rate. */
const WIDEN = { stepS: 0.2, mostS: 0.6, rate: 0.9 };

/** Playback is this slow while the latency is further below its target than this. */
const BELOW_TARGET = { rate: 0.92, byS: 0.1 };

export interface Chase {
  /** Seconds behind the live edge. */
  readonly latencyS: number;
  readonly targetS: number;
  /** Seconds buffered ahead of the playhead. */
  readonly aheadS: number;
}

/** Whether to seek to the live edge rather than to chase it. */
export function shouldJump(latencyS: number, targetS: number): boolean {
  return latencyS > targetS + JUMP_BEHIND_S;
}

/**
 * One skip per start. hls.js starts at the beginning of a segment, up to a second before the target; inside
 * the buffer a skip is hardly seen in the first moments, while chasing would take ten times as long.
 */
export class StartSkip {
  private startedMs: number | null = null;
  private done = false;

  /** Seconds to go forward by now; 0 for none. */
  skipS(nowMs: number, { latencyS, targetS, aheadS }: Chase): number {
    this.startedMs ??= nowMs;
    if (this.done || nowMs - this.startedMs > START_MS) return 0;
    const behindS = latencyS - targetS;
    if (behindS < MIN_SKIP_S || aheadS - behindS < START_BUFFER_S) return 0;
    this.done = true;
    return behindS;
  }
}

export interface Advice {
  readonly rate: number;
  /** Seconds to go forward by, inside the buffer; 0 for none. */
  readonly skipS: number;
}

/**
 * Gives up the buffer that the network has not needed lately. So latency stays as high as a bad network requires, and is
 * back at its target soon after the network is. A stall soon after catching up doubles what counts as lately.
 */
export class Chaser {
  /** End of the buffer minus the clock: constant while media arrives in real time. */
  private leads: { nowMs: number; leadS: number }[] = [];
  private patienceMs = PATIENCE_MS.least;
  private stalledMs = -Infinity;
  /** The playhead minus the clock: now, and at the last stall. */
  private playheadS = 0;
  private stalledAtS = 0;
  private spareS = 0;
  private isChasing = false;
  private skippedMs: number | null = null;
  private skipFromS = SKIP_FROM_S;
  private discarded = 0;
  private discardsMs: number[] = [];
  private widenedS = 0;
  private isWidening = false;

  /** `readDiscarded` counts the frames that the decoder has discarded. */
  constructor(private readonly readDiscarded: () => number = () => 0) {}

  /** Buffer that the decoder has turned out to need beyond {@link MIN_AHEAD_S}. */
  get extraS(): number {
    return this.widenedS;
  }

  /** What would be buffered if media arrived as early as it has lately. */
  get mostAheadS(): number {
    return Math.max(...this.leads.map(({ leadS }) => leadS)) - this.playheadS;
  }

  /** Takes a reading with the playhead at `timeS`. */
  advise(nowMs: number, timeS: number, { latencyS, targetS, aheadS }: Chase): Advice {
    // Engines take no readings during a seek.
    if (this.skippedMs !== null) {
      const frozenS = (nowMs - this.skippedMs - CHASE_PERIOD_MS) / 1000;
      [this.skipFromS, this.skippedMs] = [Math.min(JUMP_BEHIND_S, Math.max(SKIP_FROM_S, frozenS * SKIP_GAIN)), null];
    }
    if (nowMs - this.stalledMs >= CALM_MS) this.patienceMs = PATIENCE_MS.least;
    const playheadS = (this.playheadS = timeS - nowMs / 1000);
    this.leads = this.leads.filter((lead) => nowMs - lead.nowMs < this.patienceMs);
    this.leads.push({ nowMs, leadS: playheadS + aheadS });
    const leastAheadS = Math.min(...this.leads.map(({ leadS }) => leadS)) - playheadS;
    this.watchDecoder(nowMs, leastAheadS);
    const spareS = Math.min(leastAheadS - MIN_AHEAD_S - this.widenedS, latencyS - targetS);
    this.isChasing = spareS > (this.isChasing ? 0 : CHASE_FROM_S);
    // A backlog arrives piece by piece, and is skipped as one.
    const isGrowing = spareS > this.spareS + CHASE_FROM_S;
    this.spareS = spareS;
    if (this.isWidening) return { rate: WIDEN.rate, skipS: 0 };
    if (spareS >= this.skipFromS && !isGrowing) {
      this.skippedMs = nowMs;
      return { rate: 1, skipS: spareS };
    }
    return { rate: this.isChasing ? CHASE_RATE : 1, skipS: 0 };
  }

  /** A stall began. */
  stalled(nowMs: number): void {
    const sinceMs = nowMs - this.stalledMs;
    const hadCaughtUp = sinceMs >= EPISODE_MS && sinceMs < CALM_MS && this.playheadS > this.stalledAtS - MIN_SKIP_S;
    if (hadCaughtUp) this.patienceMs = Math.min(PATIENCE_MS.most, this.patienceMs * 2);
    this.stalledMs = nowMs;
    this.stalledAtS = this.playheadS;
  }

  private watchDecoder(nowMs: number, leastAheadS: number): void {
    const discarded = this.readDiscarded();
    this.discardsMs = this.discardsMs.filter((ms) => nowMs - ms < STARVED.withinMs);
    if (discarded > this.discarded && !this.isWidening) this.discardsMs.push(nowMs);
    this.discarded = discarded;
    if (this.discardsMs.length >= STARVED.readings) {
      this.discardsMs = [];
      this.widenedS = Math.min(WIDEN.mostS, this.widenedS + WIDEN.stepS);
      this.isWidening = true;
    }
    if (leastAheadS >= MIN_AHEAD_S + this.widenedS) this.isWidening = false;
  }
}

/** `advice`, unless the latency is below its target: then playback slows down, so that the buffer grows without a stall. */
export function widened(advice: Advice, playbackRate: number, { latencyS, targetS }: Omit<Chase, 'aheadS'>): Advice {
  const isBelow = latencyS < targetS - (playbackRate < 1 ? BELOW_TARGET.byS / 2 : BELOW_TARGET.byS);
  return isBelow ? { rate: BELOW_TARGET.rate, skipS: 0 } : advice;
}

/** Does as advised. */
export function follow(video: Pick<HTMLMediaElement, 'currentTime' | 'playbackRate'>, { rate, skipS }: Advice): void {
  if (skipS > 0) video.currentTime += skipS;
  if (video.playbackRate !== rate && canChangeRate()) video.playbackRate = rate;
}
