/**
 * The viewer's token for a room.
 *
 * In: the page's address, `#token=…` (which no server is sent) or `?token=…`. Out: the token, kept for this
 * tab under the room's name, and an address without it: a link that is copied must not hand it on.
 */
import { roomLabel, type Room } from './room';

interface Page {
  readonly location: Pick<Location, 'href'>;
  readonly history: Pick<History, 'replaceState'>;
  readonly sessionStorage: Pick<Storage, 'getItem' | 'setItem'>;
}

/** The token of this page for a room, if it has one. An empty `#token=` discards the one that was kept. */
export function takeToken(room: Room, page: Page = window): string | null {
  const address = new URL(page.location.href);
  const hash = new URLSearchParams(address.hash.slice(1));
  const token = hash.get('token') ?? address.searchParams.get('token');
  if (!token && !hash.has('token')) return kept(page, 'token', room) || null;
  hash.delete('token');
  address.searchParams.delete('token');
  address.hash = hash.toString();
  page.history.replaceState(null, '', address.href);
  keepToken(room, token ?? '', page);
  return token || null;
}

/** Keeps a token for a reload, and for the room's other pages. */
export function keepToken(room: Room, token: string, page: Page = window): void {
  keep(page, 'token', room, token);
}

/**
 * The parameters `renew` and `embedder` of the fragment, which are kept like the token. Call it before `takeToken`: a
 * link with a token discards those of an earlier link, which may have come from somebody else.
 */
export function takeRenewal(room: Room, page: Page = window): URLSearchParams {
  const address = new URL(page.location.href);
  const [hash, renewal] = [new URLSearchParams(address.hash.slice(1)), new URLSearchParams()];
  for (const name of ['renew', 'embedder']) {
    const value = hash.get(name);
    if (value !== null) renewal.set(name, value);
    hash.delete(name);
  }
  const text = renewal.toString();
  if (text === '' && !hash.has('token') && !address.searchParams.has('token')) return new URLSearchParams(kept(page, 'renewal', room) ?? '');
  address.hash = hash.toString();
  page.history.replaceState(null, '', address.href);
  keep(page, 'renewal', room, text);
  return renewal;
}

function keep(page: Page, name: string, room: Room, value: string): void {
  try {
    page.sessionStorage.setItem(`tidewater-${name} ${roomLabel(room)}`, value);
  } catch {
    // Without storage it is gone after a reload.
  }
}

function kept(page: Page, name: string, room: Room): string | null {
  try {
    return page.sessionStorage.getItem(`tidewater-${name} ${roomLabel(room)}`);
  } catch {
    return null;
  }
}
