/**
 * Keeps a page's token valid: requests the next one before it expires, and after the server has rejected it.
 *
 * In: a source of tokens, the server's clock. Out: each new token. It does not know where tokens come from.
 */
import { claimsOf } from '../base/claims';
import { callHandler } from '../base/handler';

/** Resolves with a token, or with null if the viewer gets no more. Rejects if it should be asked again. */
export type TokenSource = () => Promise<string | null>;
/** `isRenewal` is false for a token that the application sent unasked, which may have other rights. */
export type TokenListener = (token: string, isRenewal: boolean) => void;

/** A token is renewed so long before it expires, or after half of its remaining time if that is later. */
const AHEAD_MS = 60_000;
/** Pause between two requests; it doubles while they bring no usable token. */
const PAUSE_MS = { least: 1_000, most: 30_000 };
/** Tokens in a row that were rejected at once or did not last longer. Then the source is not asked again. */
export const MAX_USELESS = 5;
/** A token that is rejected within this time was never valid. */
const TRIAL_MS = 10_000;
/** Timers stand still while a device sleeps, so the clock is read this often. */
const CHECK_MS = 5_000;

export class TokenKeeper {
  private readonly listeners = new Set<TokenListener>();
  private timer: ReturnType<typeof setTimeout> | undefined;
  private request: Promise<void> | null = null;
  private receivedAt = -Infinity;
  private failures = 0;
  private useless = 0;
  private isRejected = false;
  private isExhausted = false;

  /** `now` is the server's clock, in milliseconds since 1970. */
  constructor(
    private current: string | null,
    private readonly source: TokenSource | null,
    private readonly now: () => number,
  ) {}

  get token(): string | null {
    return this.current;
  }

  /** Resolves when the page should connect: at once with a valid token, otherwise after one request. */
  async start(): Promise<void> {
    if (this.current === null || this.leftMs() <= 0) await this.renew();
    else this.schedule();
  }

  /** The result unsubscribes. */
  subscribe(listener: TokenListener): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** Takes a token that was not requested. */
  offer(token: string): void {
    [this.failures, this.useless, this.isExhausted] = [0, 0, false];
    this.take(token, false);
    this.schedule();
  }

  /** The server has responded 401 to the current token. */
  rejected(): void {
    if (this.isRejected) return;
    this.isRejected = true;
    this.useless = this.now() - this.receivedAt < TRIAL_MS ? this.useless + 1 : 0;
    this.schedule();
  }

  private renew(): Promise<void> {
    this.request ??= this.ask().then(() => {
      this.request = null;
      this.schedule();
    });
    return this.request;
  }

  private async ask(): Promise<void> {
    const before = this.current;
    const token = await this.source?.().catch(() => undefined);
    // A token that was offered meanwhile is the newer one.
    if (this.current !== before) return;
    this.failures = token === undefined ? this.failures + 1 : 0;
    if (token === null) this.isExhausted = true;
    if (token === null || token === undefined) return;
    // Its predecessor served until it was due.
    if (!this.isRejected && expiryOf(token) > expiryOf(before)) this.useless = 0;
    // An application may return the same token until shortly before it expires.
    else if (this.isRejected ? token === before : this.leftMs() <= 0) this.useless += 1;
    this.take(token, true);
  }

  private take(token: string, isRenewal: boolean): void {
    if (token === this.current) return;
    [this.current, this.receivedAt, this.isRejected] = [token, this.now(), false];
    for (const listener of this.listeners) callHandler(() => listener(token, isRenewal));
  }

  private schedule(): void {
    clearTimeout(this.timer);
    if (this.source === null || this.request !== null || this.isExhausted || this.useless >= MAX_USELESS) return;
    const leftMs = this.isRejected || this.current === null ? 0 : this.leftMs();
    if (leftMs === Infinity) return;
    const pauseMs = Math.min(PAUSE_MS.least * 2 ** (this.failures + this.useless), PAUSE_MS.most);
    // While the token lasts, failures do not stretch the pause beyond its end.
    const dueAt = this.now() + (leftMs > 0 ? Math.max(leftMs - AHEAD_MS, leftMs / 2, PAUSE_MS.least) : pauseMs);
    const check = (): void => {
      const waitMs = dueAt - this.now();
      if (waitMs > 0) this.timer = setTimeout(check, Math.min(waitMs, CHECK_MS));
      else void this.renew();
    };
    check();
  }

  private leftMs(): number {
    return expiryOf(this.current) - this.now();
  }
}

/** The claim `exp` of a JWT in milliseconds, unverified. A token that cannot be read is renewed when it is rejected. */
function expiryOf(token: string | null): number {
  if (token === null) return -Infinity;
  const { exp } = claimsOf(token);
  return typeof exp === 'number' ? exp * 1000 : Infinity;
}
