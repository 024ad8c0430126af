/**
 * Measures start-up, stalls and play time, and reports them as CMCD version 2 events (CTA-5004-B).
 *
 * In: the states of a player. Out: a record when playback starts or stops, and every 30 s between. Each record has
 * only what is new, so any edge can take it. It names no global but timers: mini programs use it too.
 */

/** Values of the key `sta`. */
const STATES = { starting: 's', playing: 'p', stalled: 'r', paused: 'a', ended: 'e', failed: 'f', quit: 'q' } as const;
export type PlayState = keyof typeof STATES;

export const CONTENT_TYPE = 'application/cmcd';
const INTERVAL_MS = 30_000;
/** A shorter wait, as in a seek to the live edge, counts as played. */
const MIN_STALL_MS = 300;
/** Records that wait for the edge; beyond, the oldest is dropped. */
const MAX_UNSENT = 10;
const GONE = 410;
const TOO_MANY = 429;

export interface Platform {
  /** Posts a body; resolves with the status. */
  send(body: string): Promise<number>;
  now(): number;
  latencyMs(): number | null;
}

/** The address of a room's reports. */
export function qoeUrl(edge: string, room: string, token: string | null): string {
  return `${edge}/qoe/${room}${token === null ? '' : `?token=${encodeURIComponent(token)}`}`;
}

export class QoeReporter {
  private state: PlayState = 'quit';
  private sinceMs = 0;
  private session = { id: '', protocol: '', records: 0 };
  private playedMs = 0;
  private stallsMs: number[] = [];
  private unsent: string[] = [];
  private isWanted = true;
  private timer: ReturnType<typeof setTimeout> | undefined;

  constructor(private readonly platform: Platform) {}

  /** Begins a session: the player is told to play. */
  start(protocol: string): void {
    this.enter('quit');
    this.session = { id: `${Date.now().toString(36)}-${Math.random().toString(36).slice(2)}`, protocol, records: 0 };
    this.enter('starting');
  }

  enter(state: PlayState): void {
    const before = this.state;
    if (state === before || (state === 'stalled' && before !== 'playing')) return;
    const lastedMs = this.lap();
    this.state = state;
    // The wait before the end of a stream is no stall.
    if (before === 'stalled' && state !== 'ended' && lastedMs >= MIN_STALL_MS) this.stallsMs.push(Math.round(lastedMs));
    else if (isActive(before)) this.playedMs += lastedMs;
    if (isActive(before) === isActive(state) && state !== 'failed') return;
    this.report('ps', {
      msd: before === 'starting' && state === 'playing' ? lastedMs : null,
      ltc: before === 'playing' ? this.platform.latencyMs() : null,
    });
  }

  /** Reports now, since the page may not run again. A start that waits in the background is not measured. */
  hide(): void {
    if (this.state === 'starting') this.enter('paused');
    else if (isActive(this.state)) this.reportProgress();
  }

  private reportProgress(): void {
    const isPlaying = this.state === 'playing';
    if (isPlaying) this.playedMs += this.lap();
    this.report('t', { ltc: isPlaying ? this.platform.latencyMs() : null });
  }

  /** Time since the last call. */
  private lap(): number {
    const since = this.sinceMs;
    this.sinceMs = this.platform.now();
    return this.sinceMs - since;
  }

  private report(event: 'ps' | 't', measured: Readonly<Record<string, number | null>>): void {
    const { session } = this;
    const keys = [`e=${event}`, `sid="${session.id}"`, `sn=${session.records++}`, `sta=${STATES[this.state]}`, `ts=${Date.now()}`, 'v=2'];
    keys.push(`org.tidewater-played="${Math.round(this.playedMs)}"`, `org.tidewater-protocol="${session.protocol}"`);
    for (const [key, ms] of Object.entries(measured)) if (ms !== null && Number.isFinite(ms)) keys.push(`${key}=${Math.max(0, Math.round(ms))}`);
    if (this.stallsMs.length > 0) keys.push(`bsd=(${this.stallsMs.join(' ')})`);
    [this.playedMs, this.stallsMs] = [0, []];
    clearTimeout(this.timer);
    if (!this.isWanted) return;
    if (isActive(this.state)) this.timer = setTimeout(() => this.reportProgress(), INTERVAL_MS);
    void this.send([...this.unsent.splice(0), keys.sort().join(',')]);
  }

  private async send(records: readonly string[]): Promise<void> {
    const status = await this.platform.send(records.join('\n')).catch(() => null);
    if (status === GONE) this.isWanted = false;
    else if (status === null || status === TOO_MANY || status >= 500) this.unsent = [...this.unsent, ...records].slice(-MAX_UNSENT);
  }
}

function isActive(state: PlayState): boolean {
  return state === 'playing' || state === 'stalled';
}
