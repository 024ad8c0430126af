/**
 * Frames that wait for their answer, across connections.
 *
 * In: frames with a client's id, answers, the state of the connection. Out: frames to transmit, and one answer
 * for each. After a reconnect they are sent again one by one, in order, under the same ids: for the server
 * each is the same frame, whether it had come or not. A refusal for being too soon then says how long to wait.
 */
import type { Frame, Item, ListedSanction, User } from './frames';

/** What became of something sent. */
export type Answer<I extends Item = Item> = Accepted<I> | Refused;

export interface Accepted<I extends Item = Item> {
  readonly ok: true;
  readonly id: string;
  readonly fanout: string;
  /** Of `count`: the counter's value right after the addition. */
  readonly value?: number;
  /** Of `history`: the page, oldest first, and the `before` of the next one. */
  readonly items?: readonly I[];
  readonly next?: string;
  /** Of `who`: members, host and moderators first, and how many there are in all. */
  readonly users?: readonly User[];
  readonly online?: number;
  /** Of `whoAmI`. */
  readonly muted?: boolean;
  /** Of a new token: its end on the server's clock. */
  readonly until?: number;
  /** Of a moderator's `list`. */
  readonly sanctions?: { readonly all: readonly ListedSanction[]; readonly next?: string };
}

export interface Refused {
  readonly ok: false;
  readonly code: string;
  readonly retryMs?: number;
  /** The cause, for developers. */
  readonly why?: string;
}

/** Frames waited for; beyond, sending is refused here. */
const MAX_WAITING = 64;
/** The longest frame that a server reads, in bytes. */
const MAX_FRAME_BYTES = 4096;
/** Refusals after which a frame that was delayed is sent again, if it is for no longer than this. */
const TOO_SOON: readonly string[] = ['rate_limited', 'slow_mode', 'unavailable'];
const MAX_PAUSE_MS = 10_000;
/** Kinds that every home recognises again: they are repeated while the room moves, too. */
const REPEATABLE: readonly unknown[] = ['gift', 'count', 'app', 'history', 'who'];
/** Repetitions of one frame after refusals; then the refusal is its answer. */
const MAX_RETRIES = 20;

interface Waiting {
  readonly text: string;
  readonly done: (answer: Answer) => void;
  readonly isRepeatable: boolean;
  retries: number;
}

export class Outbox {
  private readonly waiting = new Map<string, Waiting>();
  /** Ids of frames that are to be sent again, in order; the first is on its way. */
  private backlog: string[] = [];
  private pause: ReturnType<typeof setTimeout> | undefined;
  private isConnected = false;

  constructor(private readonly transmit: (text: string) => void) {}

  /** Sends a frame, now or when there is a connection. */
  send(frame: { readonly c: string } & Record<string, unknown>): Promise<Answer> {
    const text = encode(frame);
    if (byteLength(text) > MAX_FRAME_BYTES) return Promise.resolve({ ok: false, code: 'too_long' });
    if (this.waiting.size >= MAX_WAITING) return Promise.resolve({ ok: false, code: 'unavailable' });
    return new Promise((done) => {
      this.waiting.set(frame.c, { text, done, isRepeatable: REPEATABLE.includes(frame['t']), retries: 0 });
      if (this.backlog.length > 0) this.backlog.push(frame.c);
      else if (this.isConnected) this.transmit(text);
    });
  }

  connected(): void {
    this.isConnected = true;
    this.backlog = [...this.waiting.keys()];
    this.sendNext();
  }

  disconnected(): void {
    this.isConnected = false;
    this.backlog = [];
    clearTimeout(this.pause);
  }

  answered(frame: Frame): void {
    const c = frame['c'];
    const waiting = typeof c === 'string' ? this.waiting.get(c) : undefined;
    if (waiting === undefined || typeof c !== 'string') return;
    const answer = answerOf(frame);
    const isLate = this.backlog[0] === c;
    const isBrief = !answer.ok && TOO_SOON.includes(answer.code) && (answer.retryMs ?? Infinity) <= MAX_PAUSE_MS;
    if (isBrief && (isLate || waiting.isRepeatable) && waiting.retries < MAX_RETRIES) {
      waiting.retries += 1;
      if (!this.backlog.includes(c)) this.backlog.push(c);
      if (this.backlog[0] !== c) return;
      clearTimeout(this.pause);
      this.pause = setTimeout(() => this.sendNext(), answer.retryMs);
      return;
    }
    this.waiting.delete(c);
    this.backlog = this.backlog.filter((id) => id !== c);
    waiting.done(answer);
    if (isLate) this.sendNext();
  }

  /** Nothing is sent any more. */
  end(): void {
    this.disconnected();
    for (const { done } of this.waiting.values()) done({ ok: false, code: 'unavailable' });
    this.waiting.clear();
  }

  private sendNext(): void {
    const next = this.waiting.get(this.backlog[0] ?? '');
    if (next !== undefined) this.transmit(next.text);
  }
}

function answerOf(frame: Frame): Answer {
  if (frame.t === 'held') return { ok: false, code: 'held' };
  if (frame.t === 'who') return { ok: true, id: '', fanout: '', users: frame['u'] ?? [], online: frame['on'], muted: frame['muted'] } as Answer;
  const { id = '', f: fanout = '', v: value, m: items, next, until, sanctions, code = 'unavailable', retry_ms: retryMs, why } = frame;
  return (frame.t === 'err' ? { ok: false, code, retryMs, why } : { ok: true, id, fanout, value, items, next, until, sanctions }) as Answer;
}

/** A frame as text, without halves of emoji, which `slice` leaves behind and JSON cannot carry. */
export function encode(frame: object): string {
  return JSON.stringify(frame, (_key, value: unknown) => (typeof value === 'string' ? value.replace(/[\ud800-\udfff]/gu, '') : value));
}

/** Bytes of a text in UTF-8; mini programs have no TextEncoder. */
function byteLength(text: string): number {
  return encodeURIComponent(text).replace(/%../g, '-').length;
}
