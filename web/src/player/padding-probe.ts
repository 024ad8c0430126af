/**
 * Measures a link with the padding of the pushed stream. Pure.
 *
 * In: the bytes that have arrived. Out: how much padding to request, and the result. Padding delays the media behind it,
 * so little more is outstanding than the link has delivered of it in a round trip and {@link QUEUE_MS}.
 */

/** Delay that a probe may add. */
const QUEUE_MS = 200;
const FIRST_BYTES = 16_384;
/** The edge sends padding in messages of this size. */
const PAD_BYTES = 4_096;
/** A probe ends when the rate has not grown by this factor for one and a half windows, or after so many windows. */
const GROWTH = 1.1;
const MAX_WINDOWS = 8;
/** Padding is requested at no more than this times the goal, which is within the edge's limit. */
const PACE = 1.2;

export class PaddingProbe {
  private readonly readings: { nowMs: number; bytes: number; padBytes: number }[];
  private readonly windowMs: number;
  private requested = 0;
  private best = { bps: 0, grewMs: 0, grownBps: 0 };

  /** `bytes` and `padBytes` are the connection's counts so far: of everything, and of padding. */
  constructor(
    private readonly goalBps: number,
    private readonly roundTripMs: number,
    private readonly beganMs: number,
    bytes: number,
    private readonly padBytes: number,
  ) {
    this.readings = [{ nowMs: beganMs, bytes, padBytes }];
    // Long enough that the burst after a retransmission does not pass for capacity.
    this.windowMs = Math.max(800, 4 * roundTripMs);
    this.best.grewMs = beganMs + this.windowMs;
  }

  /** The bytes to request now, or the bits per second that the link carries. */
  step(nowMs: number, bytes: number, padBytes: number): { request: number } | { bps: number } {
    this.readings.push({ nowMs, bytes, padBytes });
    const bps = this.rateBps('bytes', this.windowMs);
    if (bps > this.best.grownBps * GROWTH) this.best = { bps, grownBps: bps, grewMs: Math.max(nowMs, this.best.grewMs) };
    this.best.bps = Math.max(this.best.bps, bps);
    const elapsedMs = nowMs - this.beganMs;
    const isOver = nowMs - this.best.grewMs >= 1.5 * this.windowMs || elapsedMs >= MAX_WINDOWS * this.windowMs;
    if (bps >= this.goalBps || isOver) return { bps: this.best.bps };

    const loopMs = this.roundTripMs + QUEUE_MS;
    const window = Math.max(FIRST_BYTES, (this.rateBps('padBytes', loopMs) * loopMs * 1.5) / 8_000);
    const allowed = Math.min(window + padBytes - this.padBytes, (this.goalBps * PACE * (elapsedMs + loopMs)) / 8_000);
    const request = Math.floor((allowed - this.requested) / (2 * PAD_BYTES)) * 2 * PAD_BYTES;
    this.requested += Math.max(0, request);
    return { request: Math.max(0, request) };
  }

  /** Over the last `ms`, or as if the probe had run that long. */
  private rateBps(of: 'bytes' | 'padBytes', ms: number): number {
    const newest = this.readings.at(-1) ?? { nowMs: 0, bytes: 0, padBytes: 0 };
    const from = this.readings.filter(({ nowMs }) => nowMs <= newest.nowMs - ms).at(-1) ?? this.readings[0] ?? newest;
    return ((newest[of] - from[of]) * 8_000) / Math.max(ms, newest.nowMs - from.nowMs);
  }
}
