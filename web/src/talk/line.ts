/** One item as a line of the chat. Texts of users are only ever text, and keep their direction to themselves. */
import './line.css';
import { make } from '../page/element';
import { t } from '../page/language';
import { EMOTES, withEmotes } from './emotes';
import type { Item, User } from './frames';

/** Badges of a profile that are shown. */
const MAX_BADGES = 3;
const ROLES: ReadonlyMap<string | undefined, string> = new Map(Object.entries({ host: 'Host', mod: 'Mod' }));
/** A web address, in ASCII because Chinese text follows it without a space; closing punctuation is left out. */
const ADDRESS = /(https?:\/\/[\w.~:/?#@!$&*+,;=%-]*[\w/#=~-])/;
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
      return item.u === undefined ? [t(`${item.n ?? 0} joined`)] : [make('bdi', '', nameOf(item.u)), ` ${t('joined')}`];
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

/** A pinned text with its web addresses as links, each of which shows where it leads. */
export function withLinks(text: string): (Node | string)[] {
  return text.split(ADDRESS).map((part, at) => (at % 2 === 0 ? part : Object.assign(make('a', '', part), { href: part, target: '_blank', rel: 'noopener noreferrer' })));
}

function author(user: User | undefined): Node[] {
  if (user === undefined) return [];
  const [role, profile] = [ROLES.get(user.r), field(user.p, 'badges')];
  const own: unknown[] = Array.isArray(profile) ? profile.slice(0, MAX_BADGES) : [];
  return [
    ...(role === undefined ? [] : [badge(t(role), user.r)]),
    ...(user.lv ? [badge(`Lv ${user.lv}`, 'level')] : []),
    ...own.flatMap((text) => (typeof text === 'string' && text !== '' ? badge(text) : [])),
    make('bdi', 'talk-who', nameOf(user)),
  ];
}

/** Only a role has the `kind` of a role, so a profile's badge "Host" does not look like the host's. */
function badge(text: string, kind = ''): HTMLElement {
  return make('bdi', `talk-badge ${kind}`.trim(), text);
}

function nameOf(user: User | undefined): string {
  return user?.n ?? user?.id ?? '';
}

function field(data: unknown, name: string): unknown {
  return typeof data === 'object' && data !== null ? Reflect.get(data, name) : undefined;
}
