/** The chat of a replay at a moment. Fetches pages as the playhead moves, and starts over after a seek. */
import type { ChatPage, Message } from './api';

/** Time before the playhead whose messages are shown after a seek. */
const CONTEXT_MS = 30_000;
/** Messages shown; older ones leave. */
const MAX_SHOWN = 100;

export class ChatReplay {
  private messages: readonly Message[] = [];
  /** Start of the next page; null after the last. */
  private next: number | null = null;
  private lastMs = Infinity;
  private loading: Promise<void> | null = null;

  constructor(private readonly fetchPage: (fromMs: number) => Promise<ChatPage>) {}

  /** The messages up to `timeMs`, oldest first. */
  async at(timeMs: number): Promise<readonly Message[]> {
    if (timeMs < this.lastMs - 1000 || timeMs > this.lastMs + CONTEXT_MS) {
      this.messages = [];
      this.next = timeMs - CONTEXT_MS;
      this.loading = null;
    }
    this.lastMs = timeMs;
    if (this.next !== null && this.next <= timeMs) await (this.loading ??= this.load(this.next));
    // A call that a seek has overtaken returns the messages of the new position, too.
    return this.messages.filter((message) => message.at_ms <= this.lastMs).slice(-MAX_SHOWN);
  }

  private load(fromMs: number): Promise<void> {
    const loading: Promise<void> = this.fetchPage(fromMs)
      .then((page) => {
        if (this.loading !== loading) return;
        this.messages = [...this.messages.slice(-MAX_SHOWN), ...page.messages];
        this.next = page.next;
      })
      .finally(() => {
        if (this.loading === loading) this.loading = null;
      });
    return loading;
  }
}
