/**
 * The room beside the video: messages, a box to write into, likes, how many are here; and danmaku over it.
 *
 * In: what the room's client tells. Out: elements of the page, in which what people wrote is only ever
 * text. The list is in `list.ts`, the box in `composer.ts`.
 */
import './talk.css';
import { byId, make, makeButton } from '../page/element';
import { t } from '../page/language';
import { setDocumentTitle, type Site } from '../page/site';
import { store, stored } from '../page/storage';
import { roomLabel, type Room } from '../player/room';
import { Shop } from '../show/shop';
import { Composer } from './composer';
import { Danmaku } from './danmaku';
import { withLinks } from './line';
import { MessageList } from './list';
import { actsOn, refusalOf } from './moderation';
import { outlookOf, reasonOf, waitOf, type Pause } from './pause';
import { askForReport } from './report';
import type { SanctionDialog } from './sanctions';
import { setting } from './settings';
import { RoomClient, followNetwork, type Act, type Answer, type Events, type Item, type Mode, type Welcome } from './web-page';

/** Characters of a message, where the server names no limit. */
const MAX_LENGTH = 200;
/** A connection that is back so soon is not worth a word. */
const BLINK_MS = 1_000;
/** The close code for a ban or a kick. */
const REMOVED = 4005;
/** Hearts in the air at once. */
const MAX_HEARTS = 20;
/** Gifts on offer, unless the room's key `gifts` lists others. */
const GIFTS = 'rose,heart,rocket';

const WHY: Readonly<Record<string, string>> = {
  rate_limited: 'Not so fast.',
  slow_mode: 'Slow mode is on.',
  duplicate: 'You said that already.',
  too_long: 'That is too long.',
  filtered: 'That cannot be said here.',
  mode_refused: 'Not in this mode of the room.',
  muted: 'You are muted.',
  forbidden: 'You are banned from this room.',
  unauthorised: 'You may not do that here.',
  held: 'A moderator will look at that.',
  bad_request: 'That cannot be shown.',
  unknown_gift: 'There is no such gift.',
  bad_order: 'Gifts for this room are bought in its app.',
  unavailable: 'The room cannot be reached now.',
  exhausted: 'None are left.',
  unknown_counter: 'That is over.',
};

/** A message of a viewer who is ahead waits at most so long for its moment in the picture. */
const MAX_AHEAD_MS = 30_000;

export interface PanelOptions {
  /** The edge's base URL. */
  readonly server: string;
  readonly token: string | null;
  readonly site: Promise<Site>;
  /** The origin of the page that embeds this one. */
  readonly embedder?: string | null;
  /** How far the video is behind. */
  readonly latencyS?: () => number | null;
  /** Handlers of the page, which run after the panel's. */
  readonly events?: Pick<Events, 'welcome' | 'items' | 'keys' | 'namedCounters'>;
}

/** Opens the panel of a room. */
export function openPanel(room: Room, { server, token, site, embedder = null, latencyS = () => 0, events = {} }: PanelOptions): RoomClient {
  const client = new RoomClient({
    edges: [server],
    room: roomLabel(room),
    guest: secret(),
    ...(token === null ? {} : { token }),
    ...(stored('name') === '' ? {} : { name: stored('name') }),
    events: {
      welcome: (welcome) => {
        panel.welcomed(welcome);
        events.welcome?.(welcome);
      },
      keys: (keys) => {
        panel.showKeys(keys);
        showTitle(keys.get('title') ?? roomLabel(room), keys.get('host') ?? '');
        events.keys?.(keys);
      },
      namedCounters: (counters) => {
        panel.shop.show(undefined, counters);
        events.namedCounters?.(counters);
      },
      items: (items, leftOut) => {
        panel.add(items, leftOut);
        events.items?.(items, leftOut);
      },
      counters: (counters) => panel.count(counters.on, counters.like),
      lost: (retryInMs, code, way) => {
        const until = retryInMs === null ? null : Date.now() + retryInMs;
        panel.lost({ until, code, way, isOffline: !navigator.onLine, isGuest: token === null });
      },
    },
  });
  const panel: Panel = new Panel(client, () => Math.round(client.now() - (latencyS() ?? 0) * 1000), roomLabel(room), site, embedder);
  followNetwork(client);
  client.start();
  return client;
}

function showTitle(title: string, host: string): void {
  setDocumentTitle(title);
  byId('title', HTMLElement).textContent = title;
  byId('host', HTMLElement).textContent = host;
}

class Panel {
  readonly shop: Shop;
  private readonly list = new MessageList((item) => this.actionsOf(item));
  private readonly composer = new Composer((text, replyTo) => this.send(text, replyTo));
  private readonly box = this.composer.box;
  private readonly note = byId('talk-note', HTMLElement);
  private readonly online = byId('talk-online', HTMLElement);
  private readonly likes = byId('talk-likes', HTMLElement);
  private readonly heart = byId('talk-like', HTMLButtonElement);
  private readonly older = byId('talk-older', HTMLButtonElement);
  private readonly pin = byId('talk-pin', HTMLElement);
  private readonly danmaku = new Danmaku(byId('danmaku', HTMLElement));
  /** Only moderators load its code. */
  private sanctions: Promise<SanctionDialog | undefined> | undefined;
  private mode: Mode = {};
  private may: readonly string[] = [];
  private gifts = '';
  private isMuted = false;
  /** Where history goes on after a page that had no message before this one. */
  private skipped: { readonly oldest: Item; readonly next: string | undefined } | null = null;
  private liked = 0;
  private pauseTimer: ReturnType<typeof setTimeout> | undefined;
  private newestRequest: Promise<Answer> | undefined;
  /** Since when there is no connection. */
  private lostAt: number | null = null;

  /** `streamMs` is the time of the picture on the server's clock: the same for all who see the same. */
  constructor(
    private readonly client: RoomClient,
    private readonly streamMs: () => number,
    room: string,
    site: Promise<Site>,
    embedder: string | null,
  ) {
    const say = (text: string): unknown => (this.note.textContent = text);
    this.shop = new Shop({ client, room, say, viewer: () => this.list.viewer.id, explain: (request) => this.explain(request), changed: () => this.offerGifts() }, site, embedder);
    const name = setting('name', ({ value }) => (this.list.viewer.name = value));
    name.addEventListener('change', () => client.rename(name.value));
    byId('talk-settings', HTMLButtonElement).addEventListener('click', () => byId('settings', HTMLDialogElement).showModal());
    byId('talk-report', HTMLButtonElement).addEventListener('click', () => this.report());
    byId('talk-more', HTMLButtonElement).addEventListener('click', () => void this.checkMute());
    this.older.addEventListener('click', () => void this.readOlder());
    this.heart.addEventListener('click', () => {
      client.like();
      this.beat();
    });
  }

  welcomed({ uid, state, lim, may = [] }: Welcome): void {
    this.may = may;
    this.list.viewer.id = uid;
    const moderates = may.includes('moderate');
    if (moderates) this.sanctions ??= import('./sanctions').then(({ SanctionDialog }) => new SanctionDialog((act) => this.client.moderate(act)), () => (this.sanctions = undefined));
    void this.sanctions?.then((dialog) => dialog && (dialog.opener.hidden = !moderates));
    this.updateSanctions(state?.chat ?? []);
    this.updateSanctions();
    this.offerGifts();
    // The header has space for two buttons.
    byId('talk-report', HTMLButtonElement).hidden = moderates;
    // Users have the names of their tokens.
    byId('name-row', HTMLElement).hidden = !uid.startsWith('~');
    if (state !== undefined) {
      this.list.remove(() => true);
      for (const item of [...state.chat, ...state.paid, ...(state.app ?? [])].sort((a, b) => a.ts - b.ts)) this.list.append(item);
      this.older.hidden = state.chat.length === 0;
      this.list.toEnd();
    }
    const talks = may.includes('chat');
    this.box.maxLength = lim?.len ?? MAX_LENGTH;
    this.box.disabled = this.heart.disabled = !talks;
    this.box.placeholder = t(talks ? 'Say something' : 'You may read along here');
    clearTimeout(this.pauseTimer);
    this.lostAt = null;
    this.note.textContent = '';
  }

  showKeys(keys: ReadonlyMap<string, string>): void {
    this.pin.hidden = !keys.has('pin');
    this.pin.replaceChildren(...withLinks(keys.get('pin') ?? ''), ...this.moderation({ Unpin: [{ a: 'pin', v: '' }] }));
    this.mode = JSON.parse(keys.get('mode') ?? '{}') as Mode;
    this.updateSanctions();
    this.gifts = keys.get('gifts') ?? GIFTS;
    this.offerGifts();
    this.shop.show(keys);
  }

  private updateSanctions(items?: readonly Item[]): void {
    void this.sanctions?.then((dialog) => (items ? dialog?.remember(items) : dialog?.showMode(this.mode)));
  }

  private async checkMute(): Promise<void> {
    const answer = await this.client.whoAmI();
    if (!answer.ok || this.isMuted === (answer.muted ?? false)) return;
    this.isMuted = !this.isMuted;
    this.note.textContent = this.isMuted ? t('You are muted.') : '';
    this.offerGifts();
  }

  /** A viewer must not pay for a gift that the room would refuse. */
  private offerGifts(): void {
    this.composer.offer(this.shop.hasGifts && this.may.includes('gift') && !this.isMuted ? this.gifts : '', (gift) => this.shop.give(gift));
  }

  /** Says why there is no chat, and for how long. What is written meanwhile is sent when it is back. */
  lost(pause: Pause): void {
    clearTimeout(this.pauseTimer);
    this.lostAt ??= Date.now();
    if (pause.until === null) {
      this.box.disabled = this.heart.disabled = true;
      this.box.placeholder = t('The chat is closed');
      this.may = [];
      this.offerGifts();
    }
    this.pauseTimer = setTimeout(() => {
      const left = unannounced('');
      // A kick is over at once, and a ban may be lifted.
      const again = pause.code === REMOVED ? makeButton('quiet small', t('Try again'), () => this.client.start()) : '';
      this.note.replaceChildren(`${t(reasonOf(pause))} `, left, again);
      const countDown = (): void => {
        left.textContent = t(outlookOf(pause, Date.now()));
        if (pause.until !== null) this.pauseTimer = setTimeout(countDown, 1000);
      };
      countDown();
    }, pause.until === null ? 0 : this.lostAt + BLINK_MS - Date.now());
  }

  count(online: number, likes: number): void {
    // Counters that do not know of this viewer yet say nothing.
    this.online.textContent = online === 0 ? '' : t(`${online.toLocaleString('en')} here`);
    this.likes.textContent = likes.toLocaleString();
    const more = Math.min(likes - this.liked, 5);
    if (this.liked > 0) for (let n = 0; n < more; n += 1) this.beat();
    this.liked = likes;
  }

  add(items: readonly Item[], leftOut: number): void {
    for (const item of items) {
      if (item.t === 'del') this.remove(({ id, message = id }) => item.ids?.includes(message) ?? false);
      if (item.t === 'clear') this.remove(({ t, u }) => u?.id === item.uid && (item.erased === true || t !== 'gift'));
      this.list.append(item);
      if (item.t === 'chat') this.fly(item);
    }
    this.updateSanctions(items);
    if (leftOut > 0) this.note.replaceChildren(unannounced(t(`${leftOut} more than fit`)));
    this.list.follow();
  }

  /** Shows a message over the picture it was said about. */
  private fly(item: Item): void {
    const aheadMs = item.pts === undefined ? 0 : item.pts - this.streamMs();
    const show = (): void => {
      if (this.list.find(item.id) !== undefined) this.danmaku.show(item);
    };
    if (aheadMs > 0 && aheadMs < MAX_AHEAD_MS) setTimeout(show, aheadMs);
    else show();
  }

  private remove(isMeant: (item: Item) => boolean): void {
    for (const { id } of this.list.remove(isMeant)) this.danmaku.remove(id);
  }

  private actionsOf(item: Item): HTMLElement[] {
    const reply = makeButton('quiet small', t('Reply'), () => this.composer.replyTo(item));
    const report = item.t === 'chat' && item.u?.id !== this.list.viewer.id ? [makeButton('quiet small', t('Report'), () => this.report(item))] : [];
    return [...(item.t === 'chat' && !this.box.disabled ? [reply] : []), ...this.moderation(actsOn(item)), ...report];
  }

  private report(message?: Item): void {
    askForReport(message, (reason, note) => {
      void this.explain(this.client.report(reason, { note, message: message?.id })).then(({ ok }) => {
        if (ok) this.note.textContent = t('Your report was sent.');
      });
    });
  }

  private moderation(acts: Record<string, readonly Act[]>): HTMLElement[] {
    if (!this.may.includes('moderate')) return [];
    return Object.entries(acts).map(([label, steps]) => makeButton('quiet small', t(label), () => void this.moderate(steps)));
  }

  private async moderate(steps: readonly Act[]): Promise<void> {
    for (const act of steps) {
      const answer = await this.client.moderate(act);
      this.note.textContent = answer.ok ? '' : t(refusalOf(answer.code));
      if (!answer.ok) return;
    }
  }

  private async send(text: string, replyTo?: string): Promise<boolean> {
    this.list.toEnd();
    const answer = await this.explain(this.client.chat(text, this.streamMs(), replyTo));
    return answer.ok || answer.code === 'held';
  }

  private async readOlder(): Promise<void> {
    const { oldest } = this.list;
    this.older.hidden = oldest === undefined;
    if (oldest === undefined) return;
    const page = await this.explain(this.client.history(this.skipped?.oldest === oldest ? this.skipped.next : oldest));
    if (!page.ok) return;
    this.skipped = { oldest, next: page.next };
    this.older.hidden = page.next === undefined;
    this.list.prepend(page.items ?? []);
  }

  private async explain(request: Promise<Answer>): Promise<Answer> {
    this.newestRequest = request;
    const answer = await request;
    if (!answer.ok) this.note.textContent = t((WHY[answer.code] ?? 'That was refused.') + waitOf(answer.retryMs));
    // A refusal by the edge overtakes the home's response to an earlier request.
    else if (request === this.newestRequest) this.note.textContent = '';
    return answer;
  }

  private beat(): void {
    if (this.heart.querySelectorAll('.talk-heart').length >= MAX_HEARTS) return;
    const heart = make('span', 'talk-heart', '♥');
    heart.style.setProperty('--drift', `${Math.round(Math.random() * 40 - 20)}px`);
    heart.addEventListener('animationend', () => heart.remove());
    this.heart.append(heart);
  }
}

/** The guest's secret, made once in a browser. */
function secret(): string {
  const known = stored('guest');
  if (known.length >= 16) return known;
  const made = [...crypto.getRandomValues(new Uint8Array(16))].map((byte) => byte.toString(16).padStart(2, '0')).join('');
  store('guest', made);
  return made;
}

/** A text that changes too often for a screen reader. */
function unannounced(text: string): HTMLElement {
  const span = make('span', '', text);
  span.setAttribute('aria-hidden', 'true');
  return span;
}
