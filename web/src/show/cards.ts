/**
 * Products, polls and other cards, as a room's keys `card.ID` describe them (docs/play/selling.md). Pure.
 *
 * Any moderator can set a key, so a value that is no card is ignored, and so is a link that is not HTTP(S).
 */

export interface CardButton {
  readonly label: string;
  /** The option of the card's counter that it adds to. */
  readonly option?: string;
}

export interface Card {
  /** The end of its key, and the name of its counter. */
  readonly id: string;
  /** `product`, `poll`, or a kind of the application. */
  readonly kind: string;
  readonly title: string;
  readonly buttons: readonly CardButton[];
  /** Of a product: as it is shown, with its currency. */
  readonly price?: string;
  readonly url?: string;
  readonly image?: string;
  /** The stock or number of shares, from which the counter's value is taken. */
  readonly max?: number;
  /** Whether it only shows its result. */
  readonly closed?: boolean;
}

const PREFIX = 'card.';
/** The options that a counter can have. */
const MAX_BUTTONS = 16;

export const keyOf = (id: string): string => PREFIX + id;

/** Without `URL`, which mini programs lack. */
export const isWebUrl = (text: unknown): text is string => typeof text === 'string' && /^https?:\/\/[^\s/]\S*$/i.test(text);

/** The cards among a room's keys. */
export function cardsOf(keys: ReadonlyMap<string, string>): Card[] {
  return [...keys].flatMap(([key, value]) => (key.startsWith(PREFIX) && readCard(key.slice(PREFIX.length), value)) || []);
}

function readCard(id: string, value: string): Card | null {
  const { kind, title, buttons, price, url, image, max, closed } = fieldsOf(parse(value));
  if (typeof kind !== 'string' || typeof title !== 'string') return null;
  return {
    id,
    kind,
    title,
    buttons: Array.isArray(buttons) ? buttons.slice(0, MAX_BUTTONS).flatMap(readButton) : [],
    ...(typeof price === 'string' || typeof price === 'number' ? { price: String(price) } : {}),
    ...(isWebUrl(url) ? { url } : {}),
    ...(isWebUrl(image) ? { image } : {}),
    ...(typeof max === 'number' ? { max } : {}),
    ...(closed === true ? { closed } : {}),
  };
}

function readButton(value: unknown): CardButton[] {
  const { label, option } = fieldsOf(value);
  return typeof label === 'string' ? [typeof option === 'string' ? { label, option } : { label }] : [];
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}

function fieldsOf(value: unknown): Record<string, unknown> {
  return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {};
}
