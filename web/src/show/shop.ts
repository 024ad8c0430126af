/**
 * What the chat panel sells: cards, and gifts that are free, paid at the operator's checkout, or paid through the page
 * that embeds this one. The code of cards and of the embedder is loaded when it is needed.
 */
import { byId } from '../page/element';
import { t } from '../page/language';
import type { Site } from '../page/site';
import type { Answer, RoomClient } from '../talk/client';
import type { NamedCounters } from '../talk/frames';
import type { Card } from './cards';
import type { Deck } from './deck';
import type { Embedder } from './embedder';

/** Pause before code that could not be loaded is requested again. */
const RETRY_MS = 5_000;

/** The panel, as the shop uses it. */
export interface Panel {
  readonly client: RoomClient;
  readonly room: string;
  viewer(): string;
  /** Shows a refusal, and passes the answer on. */
  explain(request: Promise<Answer>): Promise<Answer>;
  say(text: string): void;
  /** Whether gifts are on offer has changed. */
  changed(): void;
}

export class Shop {
  private site: Site | undefined;
  private embedder: Embedder | undefined;
  private deck: Promise<Deck> | undefined;
  private keys: ReadonlyMap<string, string> = new Map();
  private counters: NamedCounters = {};

  constructor(
    private readonly panel: Panel,
    site: Promise<Site>,
    embedder: string | null,
  ) {
    const changed = (): void => {
      panel.changed();
      this.show();
    };
    void site.then((known) => ((this.site = known), changed()));
    if (embedder !== null) import('./embedder').then(({ Embedder }) => (this.embedder = new Embedder(embedder, panel.room, changed)), console.error);
  }

  /** Gifts that could only be refused are not offered. */
  get hasGifts(): boolean {
    return this.embedder?.handles('order') || (this.site !== undefined && (this.site.checkout !== null || !this.site.sellsGifts));
  }

  give(gift: string): void {
    const { panel, embedder } = this;
    const send = (order?: unknown): unknown => panel.explain(panel.client.gift(gift, 1, typeof order === 'string' ? order : undefined));
    if (embedder?.handles('order')) {
      embedder.call('order', { gift, count: 1 }).then((order) => order && send(order), (error: Error) => this.fail(error));
    } else if (this.site?.checkout) {
      const url = new URL(this.site.checkout);
      for (const [name, value] of Object.entries({ room: panel.room, user: panel.viewer(), gift, count: '1' })) url.searchParams.set(name, value);
      window.open(url, '_blank', 'noopener');
    } else {
      send();
    }
  }

  show(keys = this.keys, counters = this.counters): void {
    [this.keys, this.counters] = [keys, counters];
    if (this.deck === undefined && ![...keys.keys()].some((key) => key.startsWith('card.'))) return;
    this.deck ??= import('./deck').then(({ Deck }) => new Deck(byId('talk-cards', HTMLElement)));
    const { panel, embedder } = this;
    const actions = {
      viewer: () => `${panel.room} ${panel.viewer()}`,
      count: async ({ id }: Card, option?: string) => (await panel.explain(panel.client.count(id, option))).ok,
      buy: embedder?.handles('buy') ? (card: Card) => embedder.call('buy', card).then(() => panel.say(''), (error: Error) => this.fail(error)) : null,
    };
    this.deck.then((deck) => deck.show(this.keys, this.counters, actions), () => setTimeout(() => ((this.deck = undefined), this.show()), RETRY_MS));
  }

  private fail({ message }: Error): void {
    this.panel.say(message || t('The checkout is unavailable.'));
  }
}
