/**
 * The cards of a room above its chat. The page loads this file only when the room has one.
 *
 * A card's elements stay while its key does, so that new counts do not take the focus.
 */
import './deck.css';
import { make, makeButton } from '../page/element';
import { translator } from '../page/phrases';
import { store, stored } from '../page/storage';
import type { NamedCounters } from '../talk/frames';
import { cardsOf, type Card, type CardButton } from './cards';

/** Cards on the screen; further ones appear as these go. */
const MAX_CARDS = 4;
/** Choices that the browser remembers. */
const MAX_CHOICES = 20;

const t = translator({ 'Hide {title}': '隐藏 {title}', 'Buy': '购买', '{count} left': '剩余 {count}', 'Sold out': '已售罄', 'Votes: {count}': '{count} 票', 'Closed': '已结束' });

export interface Actions {
  /** Tells this viewer's choices from those of others in the same browser. */
  viewer(): string;
  /** Resolves with whether the addition was counted. */
  count(card: Card, option: string | undefined): Promise<boolean>;
  /** Buys a product that has no link; null where nobody sells it. */
  readonly buy: ((card: Card) => Promise<void>) | null;
}

type Counter = NamedCounters[string] | undefined;

interface Shown {
  readonly element: HTMLElement;
  update(counter: Counter): void;
}

export class Deck {
  private shown = new Map<string, Shown>();
  private readonly hidden = new Set<string>();

  constructor(private readonly holder: HTMLElement) {}

  show(keys: ReadonlyMap<string, string>, counters: NamedCounters, actions: Actions): void {
    const cards = cardsOf(keys).filter((card) => !this.hidden.has(JSON.stringify(card)));
    const before = this.shown;
    this.shown = new Map();
    for (const card of cards.slice(0, MAX_CARDS)) {
      const identity = JSON.stringify([card, actions.buy === null]);
      const shown = before.get(identity) ?? this.build(card, actions);
      before.delete(identity);
      this.shown.set(identity, shown);
      shown.update(counters[card.id]);
    }
    for (const { element } of before.values()) element.remove();
  }

  private build(card: Card, actions: Actions): Shown {
    const [element, words, note] = [make('section', 'show-card'), make('div', 'show-words'), make('small')];
    const hide = makeButton('quiet show-hide', '×', () => {
      this.hidden.add(JSON.stringify(card));
      element.remove();
    });
    hide.setAttribute('aria-label', t('Hide {title}', { title: card.title }));
    element.dataset['kind'] = card.kind;
    if (card.image !== undefined) element.append(picture(card.image));
    words.append(make('bdi', 'show-title', card.title), card.price === undefined ? '' : make('bdi', 'show-price', card.price), note);
    const controls = card.kind === 'product' ? purchase(card, actions) : choices(card, actions);
    element.append(words, ...(card.kind === 'product' ? [controls.element, hide] : [hide, controls.element]));
    this.holder.append(element);
    const update = (counter: Counter): void => {
      note.textContent = noteOf(card, counter?.v ?? 0);
      controls.update(counter);
    };
    return { element, update };
  }
}

function picture(src: string): HTMLElement {
  const image = Object.assign(make('img'), { alt: '', referrerPolicy: 'no-referrer', src });
  image.addEventListener('error', () => image.remove());
  return image;
}

const isExhausted = ({ max }: Card, counter: Counter): boolean => max !== undefined && (counter?.v ?? 0) >= max;

function noteOf({ kind, max, closed }: Card, value: number): string {
  if (kind === 'poll') return t('Votes: {count}', { count: value }) + (closed ? ` · ${t('Closed')}` : '');
  if (max === undefined) return '';
  return value >= max && kind === 'product' ? t('Sold out') : t('{count} left', { count: Math.max(0, max - value) });
}

function purchase(card: Card, { buy }: Actions): Shown {
  const label = card.buttons[0]?.label ?? t('Buy');
  const element = make('div', 'show-buy');
  if (card.url !== undefined) {
    element.append(Object.assign(make('a', '', label), { href: card.url, target: '_blank', rel: 'noopener noreferrer' }));
  } else if (buy !== null) {
    const button = makeButton('small', label, () => {
      button.disabled = true;
      void buy(card).finally(() => (button.disabled = false));
    });
    element.append(button);
  }
  return { element, update: (counter) => (element.hidden = card.closed === true || isExhausted(card, counter)) };
}

function choices(card: Card, actions: Actions): Shown {
  const element = make('div', 'show-choices');
  const memory = (choice: CardButton): string => JSON.stringify([actions.viewer(), card.id, card.buttons[0]?.option, choice.option]);
  let last: Counter;
  const rows = card.buttons.map((choice) => {
    const [button, share] = [makeButton('quiet', '', () => void choose(choice)), make('span')];
    button.append(make('bdi', '', choice.label), share);
    element.append(button);
    return { choice, button, share };
  });
  // A poll counts each user once, and responds to a second vote as to the first.
  const isChosen = (choice: CardButton): boolean => card.kind === 'poll' && remembered().includes(memory(choice));
  const isOver = (): boolean => card.closed === true || isExhausted(card, last) || card.buttons.some(isChosen);
  let isWaiting = false;
  const choose = async (choice: CardButton): Promise<void> => {
    if (isWaiting || isOver()) return;
    isWaiting = true;
    if (await actions.count(card, choice.option)) remember(memory(choice));
    isWaiting = false;
    update(last);
  };
  const update = (counter: Counter): void => {
    last = counter;
    for (const { choice, button, share } of rows) {
      const percent = choice.option === undefined ? 0 : Math.round((100 * (counter?.by?.[choice.option] ?? 0)) / (counter?.v || 1));
      share.textContent = choice.option === undefined ? '' : `${percent} %`;
      button.style.setProperty('--share', `${percent}%`);
      button.setAttribute('aria-disabled', String(isOver()));
      if (card.kind === 'poll') button.setAttribute('aria-pressed', String(isChosen(choice)));
    }
  };
  return { element, update };
}

let choicesMade: string[] | undefined;

function remembered(): string[] {
  return (choicesMade ??= stored('choices').split('\n'));
}

function remember(choice: string): void {
  choicesMade = [...remembered(), choice].slice(-MAX_CHOICES);
  store('choices', choicesMade.join('\n'));
}
