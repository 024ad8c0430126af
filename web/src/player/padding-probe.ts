/**
 * Measures a link with the padding of the pushed stream. Pure.
 *
 * In: the bytes that have arrived. Out: how much padding to request, and the result. Padding delays the media behind it,
 * so little more is outstanding than the link has delivered of it in a round trip and {@link QUEUE_MS}. A lost packet
 * delays some padding, and a full link all of it: the probe ends when none has been on time for a while, or the rate has
 * stopped rising.
 */

/** Delay that a probe may add. */
const QUEUE_MS = 200;
const FIRST_BYTES = 16_384;
/** The edge sends padding in messages of this size. */
const PAD_BYTES = 4_096;
/** Padding is on time if it arrives within one and a half round trips and this. */
const ON_TIME_MS = 100;
/** Factor by which the outstanding padding grows while it is. */
const GROWTH = 1.5;
/** A rate has risen if it is this many times the last that has. */
const RISE = 1.1;
/** The longest probe, in windows. */
const MAX_WINDOWS = 8;
/** The same once it has found the rate that is needed. */
const ENOUGH_WINDOWS = 2;
/** Padding is requested at no more than this times the goal, which is within the edge's limit. */
const PACE = 1.2;

export class PaddingProbe {
  private readonly readings: { nowMs: number; bytes: number; padBytes: number }[];
  private requested = 0;
  /** When each request that is not complete yet was made, and the padding requested before it. */
  private readonly requests: { nowMs: number; before: number }[] = [];
  /** Time from its request until the newest padding arrived. */
  private tookMs = 0;
  private onTimeMs: number;
  private bestBps = 0;
  private risen = { bps: 0, nowMs: 0 };

  /**
   * `roundTripMs` may be too high. `bytes` and `padBytes` are the connection's counts so far: of everything, and of padding.
   * `neededBps` is a rate that matters more than delay. Up to it, late padding does not end a probe whose rate rises: TCP
   * with a small window looks like a full link, but speeds up. Beyond it, an early result is worth more than a higher one.
   */
  constructor(
    private readonly goalBps: number,
    public roundTripMs: number,
    private readonly beganMs: number,
    bytes: number,
    private readonly padBytes: number,
    private readonly neededBps: number | null = null,
  ) {
    this.readings = [{ nowMs: beganMs, bytes, padBytes }];
    this.onTimeMs = beganMs + roundTripMs;
  }

  /** The bytes to request now, or the bits per second that the link carries. */
  step(nowMs: number, bytes: number, padBytes: number): { request: number } | { bps: number } {
    if (padBytes > (this.readings.at(-1)?.padBytes ?? 0)) this.arrived(nowMs, padBytes - this.padBytes);
    this.readings.push({ nowMs, bytes, padBytes });
    // Long enough that the burst after a retransmission does not pass for capacity.
    const windowMs = Math.max(800, 4 * this.roundTripMs);
    this.bestBps = Math.max(this.bestBps, this.rateBps('bytes', windowMs));
    const elapsedMs = nowMs - this.beganMs;
    if (this.bestBps > this.risen.bps * RISE || elapsedMs < windowMs) this.risen = { bps: this.bestBps, nowMs };
    const steadyWindows = (nowMs - this.risen.nowMs) / windowMs;
    const isFull = nowMs - this.onTimeMs >= windowMs && (this.neededBps === null || steadyWindows >= 0.5);
    const isOver = isFull || steadyWindows >= 1.5 || elapsedMs >= (this.bestBps >= (this.neededBps ?? Infinity) ? ENOUGH_WINDOWS : MAX_WINDOWS) * windowMs;
    if (this.bestBps >= this.goalBps || isOver) return { bps: this.bestBps };

    const loopMs = this.roundTripMs + QUEUE_MS;
    // What arrives at once after a repair has needed the whole wait.
    const padBps = this.rateBps('padBytes', Math.max(loopMs, this.tookMs));
    const window = Math.max(FIRST_BYTES, (padBps * loopMs * (this.isOnTime ? GROWTH : 1)) / 8_000);
    const allowed = Math.min(window + padBytes - this.padBytes, (this.goalBps * PACE * (elapsedMs + loopMs)) / 8_000);
    const request = Math.max(0, Math.floor((allowed - this.requested) / (2 * PAD_BYTES)) * 2 * PAD_BYTES);
    if (request > 0) this.requests.push({ nowMs, before: this.requested });
    this.requested += request;
    return { request };
  }

  private arrived(nowMs: number, received: number): void {
    while ((this.requests[1]?.before ?? Infinity) < received) this.requests.shift();
    this.tookMs = nowMs - (this.requests[0]?.nowMs ?? this.beganMs);
    // A handshake that shared a narrow link with the page's files has taken several round trips too long.
    this.roundTripMs = Math.min(this.roundTripMs, this.tookMs);
    if (this.isOnTime) this.onTimeMs = nowMs;
  }

  private get isOnTime(): boolean {
    return this.tookMs <= 1.5 * this.roundTripMs + ON_TIME_MS;
  }

  /** Over the last `ms`, or as if the probe had run that long. */
  private rateBps(of: 'bytes' | 'padBytes', ms: number): number {
    const newest = this.readings.at(-1) ?? { nowMs: 0, bytes: 0, padBytes: 0 };
    const from = this.readings.filter(({ nowMs }) => nowMs <= newest.nowMs - ms).at(-1) ?? this.readings[0] ?? newest;
    return ((newest[of] - from[of]) * 8_000) / Math.max(ms, newest.nowMs - from.nowMs);
  }
}
