/** The room client as web pages import it: the main entry of the package `tidewater-client`. */
import type { RoomClient } from './client';

export { cardsOf, type Card } from '../show/cards';
export { RoomClient } from './client';
export type { Accepted, Act, Answer, Counters, Events, GiftTotals, Item, Mode, NamedCounters, Options, Refused, RoomState, User, Welcome } from './client';
export type { ItemOf, RoomItem } from './items';
// In a mini program the package's name leads to `mini-program.ts`, but the compiler reads the types of this entry.
export { LivePlayerQoe, postsOf, socketsOf } from './mini-program';
export { reasonOf } from './pause';

/** Reconnects at once when the browser changes its network or wakes up. The result stops that. */
export function followNetwork(client: RoomClient): () => void {
  const lifetime = new AbortController();
  const on = (target: EventTarget, name: string, listener: () => void): void => {
    target.addEventListener(name, listener);
    lifetime.signal.addEventListener('abort', () => target.removeEventListener(name, listener));
  };
  const reconnect = (): void => {
    if (client.isStarted) client.wake(true);
  };
  on(window, 'online', reconnect);
  // A connection without a network is not closed, only silent.
  on(window, 'offline', reconnect);
  on(window, 'pageshow', () => client.wake());
  on(document, 'visibilitychange', () => {
    if (!document.hidden) client.wake();
  });
  return () => lifetime.abort();
}
