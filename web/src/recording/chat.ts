/**
 * The chat and the application events of a replay at a moment. Fetches pages as the playhead moves, and starts over
 * after a seek.
 */
import { callHandler } from '../base/handler';
import type { AppEvent, ChatPage, Message } from './api';

/** Time before the playhead whose messages are shown after a seek. */
const CONTEXT_MS = 30_000;
/** Messages shown; older ones leave. */
const MAX_SHOWN = 100;

/** Handlers of application events, which `ChatReplay.at` calls. */
export interface ReplayEvents {
  /** The events that the playhead has passed since the last call, oldest first. */
  items?(items: readonly AppEvent[]): void;
  /** Playback begins or has jumped, so earlier items no longer apply. `recent` has the events of the 30 s before. */
  seeked?(recent: readonly AppEvent[]): void;
}

export class ChatReplay {
  private messages: readonly Message[] = [];
  /** Events that no handler has received yet. */
  private waiting: readonly AppEvent[] = [];
  private hasSeeked = false;
  /** Start of the next page; null after the last. */
  private next: number | null = null;
  private lastMs = Infinity;
  private loading: Promise<void> | null = null;

  constructor(
    private readonly fetchPage: (fromMs: number) => Promise<ChatPage>,
    private readonly events: ReplayEvents = {},
  ) {}

  /** The messages up to `timeMs`, oldest first. */
  async at(timeMs: number): Promise<readonly Message[]> {
    if (timeMs < this.lastMs - 1000 || timeMs > this.lastMs + CONTEXT_MS) {
      this.messages = [];
      this.waiting = [];
      this.hasSeeked = true;
      this.next = timeMs - CONTEXT_MS;
      this.loading = null;
    }
    this.lastMs = timeMs;
    // A call that a seek has overtaken returns the messages of the new position, too.
    while (this.next !== null && this.next <= this.lastMs) {
      const fromMs: number = this.next;
      await (this.loading ??= this.load(fromMs));
      if (this.next === fromMs) break;
    }
    this.deliver();
    return this.messages.filter((message) => message.at_ms <= this.lastMs).slice(-MAX_SHOWN);
  }

  private load(fromMs: number): Promise<void> {
    const loading: Promise<void> = this.fetchPage(fromMs)
      .then((page) => {
        if (this.loading !== loading) return;
        this.messages = [...this.messages.slice(-MAX_SHOWN), ...page.messages];
        this.waiting = [...this.waiting, ...(page.events ?? [])];
        this.next = page.next;
      })
      .finally(() => {
        if (this.loading === loading) this.loading = null;
      });
    return loading;
  }

  private deliver(): void {
    const [due, hasSeeked] = [this.waiting.filter(({ ts }) => ts <= this.lastMs), this.hasSeeked];
    this.waiting = this.waiting.filter(({ ts }) => ts > this.lastMs);
    this.hasSeeked = false;
    if (hasSeeked) callHandler(() => this.events.seeked?.(due));
    else if (due.length > 0) callHandler(() => this.events.items?.(due));
  }
}
