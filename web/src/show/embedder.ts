/** The page around this one, as far as it takes payments. It is told only what the viewer has chosen to pay for. */
import type { FromFrame, Handler, ToFrame } from '../element/messages';

export class Embedder {
  private handlers: readonly unknown[] = [];
  private calls = 0;
  private readonly waiting = new Map<number, Call>();

  /** `changed` is called when the handlers have. */
  constructor(
    private readonly origin: string,
    private readonly room: string,
    changed: () => void,
  ) {
    addEventListener('message', ({ source, origin: from, data }: MessageEvent<(ToFrame & { room: string }) | null>) => {
      if (source !== parent || from !== origin || data?.room !== room) return;
      if (data.type === 'tidewater:handlers' && Array.isArray(data.handlers)) {
        this.handlers = data.handlers;
        changed();
      } else if (data.type === 'tidewater:result') {
        const call = this.waiting.get(data.id);
        this.waiting.delete(data.id);
        if (data.error === undefined) call?.resolve(data.value);
        else call?.reject(new Error(data.error));
      }
    });
    this.post({ type: 'tidewater:ready' });
  }

  handles(handler: Handler): boolean {
    return this.handlers.includes(handler);
  }

  /** It has no time limit: the viewer may be entering a card number. */
  call(handler: Handler, argument: unknown): Promise<unknown> {
    const id = (this.calls += 1);
    this.post({ type: 'tidewater:call', id, handler, argument });
    return new Promise((resolve, reject) => this.waiting.set(id, { resolve, reject }));
  }

  private post(message: FromFrame): void {
    parent.postMessage({ ...message, room: this.room }, this.origin);
  }
}

interface Call {
  resolve(value: unknown): void;
  reject(error: Error): void;
}
