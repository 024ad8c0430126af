/** One item as a line of the chat. Texts of users are only ever text, and keep their direction to themselves. */
import { make } from '../page/element';
import { t } from '../page/language';
import { EMOTES, withEmotes } from './emotes';
import type { Item, User } from './frames';

/** Badges of a profile that are shown. */
const MAX_BADGES = 3;
const ROLES: Readonly<Record<string, string>> = { host: 'Host', mod: 'Mod' };
/** Reasons for a report that the page offers. */
export const REASONS: ReadonlyMap<string, string> = new Map(
  Object.entries({ spam: 'Spam', abuse: 'Harassment or hate', sexual: 'Sexual content', violence: 'Violence', fraud: 'Fraud', copyright: 'Copyright', other: 'Something else' }),
);

/** The content of an item's line; empty for an item that has none. */
export function contentOf(item: Item): (Node | string)[] {
  switch (item.t) {
    case 'chat':
    case 'wait': {
      const times = item.n === undefined ? '' : make('i', 'talk-times', ` ×${item.n}`);
      return [...author(item.u), ' ', make('bdi', 'talk-what', withEmotes(item.x ?? '')), times];
    }
    case 'gift':
      return [...author(item.u), ` ${t('sent')} `, make('bdi', '', giftLabel(item.g ?? '')), ` ×${item.n ?? 1}`];
    case 'join':
      return item.u === undefined ? [t(`${item.n ?? 0} came`)] : [make('bdi', '', nameOf(item.u)), ` ${t('came')}`];
    case 'report': {
      const subject = item.message === undefined ? [t('This room')] : quoteOf(item.u && item);
      const reason = t(REASONS.get(item.reason ?? '') ?? item.reason ?? '');
      return [badge(t('Reported')), `${reason} · `, ...subject, ' ', make('bdi', 'talk-times', item.note && `(${item.note})`)];
    }
    case 'app': {
      const text = field(item.d, 'text');
      if (item.k !== 'notice' || typeof text !== 'string') return [];
      return [item.to === undefined ? '' : badge(t('Only you')), ...author(item.u), ' ', make('bdi', '', text)];
    }
    default:
      return [];
  }
}

/** A message in short, as a reply shows it. */
export function quoteOf(item: Item | undefined): (Node | string)[] {
  return item === undefined ? [t('An earlier message')] : [make('bdi', '', nameOf(item.u)), ': ', make('bdi', '', withEmotes(item.x ?? ''))];
}

export function giftLabel(gift: string): string {
  const picture = EMOTES.get(gift);
  return picture === undefined ? `🎁 ${gift}` : `${picture} ${t(gift)}`;
}

function author(user: User | undefined): Node[] {
  if (user === undefined) return [];
  const own = field(user.p, 'badges');
  const badges: unknown[] = [t(ROLES[user.r ?? ''] ?? ''), user.lv && `Lv ${user.lv}`, ...(Array.isArray(own) ? own.slice(0, MAX_BADGES) : [])];
  const texts = badges.filter((text): text is string => typeof text === 'string' && text !== '');
  return [...texts.map(badge), make('bdi', 'talk-who', nameOf(user))];
}

function badge(text: string): HTMLElement {
  return make('bdi', 'talk-badge', text);
}

function nameOf(user: User | undefined): string {
  return user?.n ?? user?.id ?? '';
}

function field(data: unknown, name: string): unknown {
  return typeof data === 'object' && data !== null ? Reflect.get(data, name) : undefined;
}
