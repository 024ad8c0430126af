/**
 * Whether the publisher is away. The video does not tell: the server continues it with a still frame or a slate.
 *
 * In: the room's `stream` items. Out: the state, and a call when it changes.
 */
import type { Item } from '../talk/frames';

/** The default `room.publish_grace`. The item of a return can be lost in a change of home, so an absence expires. */
export const MAX_ABSENCE_MS = 60_000;

export class Absence {
  private timer: ReturnType<typeof setTimeout> | undefined;

  constructor(private readonly changed: () => void) {}

  get isAway(): boolean {
    return this.timer !== undefined;
  }

  follow(items: readonly Pick<Item, 't' | 's'>[]): void {
    const newest = items.filter(({ t }) => t === 'stream').at(-1);
    if (newest !== undefined) this.set(newest.s === 'gap');
  }

  private set(isAway: boolean): void {
    clearTimeout(this.timer);
    this.timer = isAway ? setTimeout(() => this.set(false), MAX_ABSENCE_MS) : undefined;
    this.changed();
  }
}
