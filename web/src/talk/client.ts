/**
 * A client of a room: chat, likes, gifts, presence, application events and counters (docs/chat/rooms.md).
 *
 * In: what the application says, frames of the server. Out: events. It resumes where it left off, comes
 * again with full jitter, drops what it has seen, sends likes at most once a second, and brings a newer token
 * before the old one ends. What waits for an answer is in `outbox.ts`; where a network cuts WebSockets,
 * `route.ts` says so and `http-socket.ts` takes their place. It names no global but timers: in a mini program
 * `open` and `post` wrap functions of `wx`.
 */
import { callHandler } from '../base/handler';
import { readFrame, type Act, type Batch, type Counters, type Frame, type GiftTotals, type Item, type NamedCounters, type Position, type RoomState, type Welcome, type WelcomeFrame } from './frames';
import { openByHttp, postByFetch, type Post } from './http-socket';
import { Outbox, encode, type Answer } from './outbox';
import { Route, type Way } from './route';

export type { Act, Counters, GiftTotals, Item, Mode, NamedCounters, Position, RoomState, User, Welcome } from './frames';
export type { Accepted, Answer, Refused } from './outbox';

/** Handlers of the application. They may call the client, and may throw; none is called after `close`. */
export interface Events<I extends Item = Item> {
  /** In the room: `state` unless all that was missed has been told as items. */
  welcome?(welcome: Welcome<I>): void;
  /** Items not told before, oldest first. */
  items?(items: readonly I[], leftOut: number): void;
  counters?(counters: Counters): void;
  /** All keys of the room, `pin` and `mode` among them: on joining, and when one changes. */
  keys?(keys: ReadonlyMap<string, string>): void;
  /** All named counters: on joining, and when one changes. */
  namedCounters?(counters: NamedCounters): void;
  /** For hosts, the totals of all kinds of gifts: on joining, and when one changes. */
  giftTotals?(totals: GiftTotals): void;
  /** The connection is lost. It is tried again in so many milliseconds, or never, and by this way. `reason` is the server's. */
  lost?(retryInMs: number | null, code: number, way: Way, reason?: string): void;
}

/** A socket as a browser has it, or as it is made of another. */
export interface Socket {
  send(text: string): void;
  close(): void;
}

/** What a socket reports. */
export interface SocketEvents {
  opened(): void;
  text(text: string): void;
  closed(code: number, reason?: string): void;
}

export interface Options<I extends Item = Item> {
  /** Edges to go to, best first: `https://e1.example.org`. */
  readonly edges: readonly string[];
  readonly room: string;
  /** A guest's secret of 16 bytes or more; the same one is the same guest. */
  readonly guest?: string;
  readonly name?: string;
  readonly token?: string;
  /** Asks the application for a newer token: a while before the one in use ends, and after it did. */
  readonly renew?: () => Promise<string | null>;
  readonly events: Events<I>;
  /** Opens a socket; a browser's own by default. */
  readonly open?: (url: string, events: SocketEvents) => Socket;
  /** Sends a request, where WebSockets are cut; a browser's own by default. */
  readonly post?: Post;
  /** In [0, 1). */
  readonly random?: () => number;
}

/** The subprotocol. */
export const PROTOCOL = 'tidewater.v1.json';
const BASE_DELAY_MS = 500;
const MAX_DELAY_MS = 30_000;
/** Likes are sent at most so often, and at most so many. */
const LIKES_EVERY_MS = 1_000;
const MAX_LIKES = 50;
/** The lane of arrivals: that not all are told is no loss to anybody. */
const AMBIENT = '4';
/** Ids remembered, so that nothing is told twice. */
const MAX_SEEN = 1_000;
/** How long a connection may take until its first frame. */
const WELCOME_TIMEOUT_MS = 10_000;
/** Without a frame for so long beyond a ping, the connection is dead. */
const PONG_GRACE_MS = 15_000;
/** How often silence is looked for, by the wall clock: after a sleep, timers know nothing of the time. */
const CHECK_EVERY_MS = 5_000;
/** A newer token is asked for so long before the one in use ends. */
const RENEW_AHEAD_MS = 60_000;
/** Least pause between two requests for a token. */
const MIN_RENEW_MS = 2_000;
/** A timer's longest time: 2^31 - 1. */
const MAX_TIMER_MS = 2_147_483_647;
/** Newer tokens in a row that did not open the room. */
const MAX_RENEWALS = 8;

/** Close codes: no close frame came (RFC 6455, 7.1.5); the others as docs/chat/rooms.md has them. */
const ABNORMAL = 1006;
const TOKEN_IS_OVER = 4003;
const NOT_OPEN = 4004;
const SILENT = 4009;
const TOO_MANY = 4010;
/** Codes after which coming again is of no use. */
const FINAL_CODES: readonly number[] = [4001, 4002, TOKEN_IS_OVER, 4005, 4014];
/** The least pause after codes that time alone mends, if the server names none. */
const PAUSES_MS: Readonly<Record<number, number>> = { [NOT_OPEN]: 15_000, [TOO_MANY]: 5_000 };

type Timer = ReturnType<typeof setTimeout> | undefined;

/** See the module. */
export class RoomClient<I extends Item = Item> {
  /** `expired` is closed for lack of a valid token, which `setToken` can remedy. */
  private phase: 'new' | 'running' | 'expired' | 'closed' = 'new';
  /** Counts disconnects, so that asynchronous work can tell that its connection is gone. */
  private generation = 0;
  /** Events that wait until the frame that caused them is fully applied. */
  private readonly pending: ((events: Events) => void)[] = [];
  private socket: Socket | null = null;
  /** A WebSocket that is being opened beside the event stream. */
  private candidate: Socket | null = null;
  private position: Position | null = null;
  private attempt = 0;
  private renewals = 0;
  private edge = 0;
  private byeAfterMs: number | null = null;
  private edges: readonly string[];
  /** When the welcome came; null outside of the room. */
  private inRoomSince: number | null = null;
  private heardAt = 0;
  private likes = 0;
  private likesTimer: Timer;
  private check: Timer;
  private renewal: Timer;
  private probe: Timer;
  /** The next try, while it is waited for; `isBidden` when the server named its time. */
  private retry: { readonly timer: Timer; readonly run: () => void; readonly isBidden: boolean } | null = null;
  private token: string | undefined;
  private sid: string | undefined;
  private name: string | undefined;
  private keys = new Map<string, string>();
  private heartbeatMs = 25_000;
  /** How far the server's clock is ahead of this one. */
  private aheadMs = 0;
  private readonly seen = new Set<string>();
  private readonly outbox = new Outbox((text) => this.socket?.send(text));
  private readonly route = new Route();
  private counters: Counters | null = null;
  private giftTotals: GiftTotals = {};
  private readonly random: () => number;

  constructor(private readonly options: Options<I>) {
    this.edges = options.edges;
    this.token = options.token;
    this.name = options.name;
    this.random = options.random ?? Math.random;
  }

  /** Connects, and stays connected until `close`. After `close` it resumes where it left off. */
  start(): void {
    this.phase = 'running';
    [this.attempt, this.renewals, this.byeAfterMs] = [0, 0, null];
    this.connect();
  }

  /** Leaves the room. Requests that wait, and all until the next `start`, are refused as `unavailable`. */
  close(): void {
    this.phase = 'closed';
    clearTimeout(this.likesTimer);
    [this.likes, this.likesTimer] = [0, undefined];
    this.disconnect();
    this.outbox.end();
  }

  /** Takes a newer token without leaving the room, or rejoins a room that was lost for lack of one. */
  setToken(token: string): void {
    if (token === this.token) return;
    this.token = token;
    if (this.phase === 'expired') this.start();
    else if (this.inRoomSince !== null) void this.presentToken(token, () => this.connect());
    // The hello of a connection that is being opened may have the old token.
    else if (this.isStarted) this.wake(true);
  }

  /** Whether it is connected or connecting. */
  get isStarted(): boolean {
    return this.phase === 'running';
  }

  /**
   * Tries now rather than later: the device has woken up, or is back on a network. A connection over another
   * network than before, or one that has said nothing for too long, is replaced. With a new network it also starts a
   * client that was never started.
   */
  wake(isNetworkNew = false): void {
    if (this.phase === 'new' && isNetworkNew) return this.start();
    if (this.phase !== 'running' || this.retry?.isBidden === true) return;
    if (this.retry !== null) {
      clearTimeout(this.retry.timer);
      this.retry.run();
    } else if (isNetworkNew || this.silenceMs() > this.heartbeatMs + CHECK_EVERY_MS) {
      this.connect();
    }
  }

  /** Moderates, if the member may. */
  moderate(act: Act): Promise<Answer> {
    return this.send({ t: 'mod', c: this.newId(), ...act });
  }

  /** For a host: opens the counter `host.poll` with these options, closes it, or removes it before the next poll. */
  poll(change: 'open' | 'close' | 'remove', options: readonly string[] = []): Promise<Answer> {
    return this.send({ t: 'mod', c: this.newId(), a: 'poll', v: change, ids: options });
  }

  /** Says something; resolves with what became of it, after a reconnect if need be. */
  chat(text: string, pts?: number, replyTo?: string): Promise<Answer> {
    return this.send({ t: 'chat', c: this.newId(), x: text, pts, re: replyTo });
  }

  /** Sends an application event of a kind that the room allows. `to` and `ttl` (seconds) are for moderators. */
  emit(kind: string, data?: unknown, { to, ttl }: { readonly to?: string; readonly ttl?: number } = {}): Promise<Answer> {
    return this.send({ t: 'app', c: this.newId(), k: kind, d: data, to, ttl });
  }

  /** Adds to a named counter: a vote, a claim, a tap. */
  count(name: string, option?: string, amount?: number): Promise<Answer> {
    return this.send({ t: 'count', c: this.newId(), k: name, opt: option, n: amount });
  }

  /** Reads up to 50 stored items before an item, or before the `next` of another page. */
  history(before?: Item | string, limit?: number): Promise<Answer<I>> {
    const place = typeof before === 'object' ? `${before.ts}-${before.o ?? 0}` : before;
    return this.send({ t: 'history', c: this.newId(), before: place, n: limit }) as Promise<Answer<I>>;
  }

  /** Lists the members: all in a room of up to 500, otherwise up to 50. */
  who(): Promise<Answer> {
    return this.send({ t: 'who', c: this.newId() });
  }

  /** Asks whether this member is muted, in which case the room refuses its gifts too. */
  whoAmI(): Promise<Answer> {
    return this.send({ t: 'who', c: this.newId(), me: true });
  }

  /** Reports the room to its moderators and operators, or the message with this id. */
  report(reason: string, { note, message }: { readonly note?: string | undefined; readonly message?: string | undefined } = {}): Promise<Answer> {
    return this.send({ t: 'report', c: this.newId(), reason, note, message });
  }

  /** Changes a guest's name. It starts a client that was never started. */
  rename(name: string): void {
    this.name = name;
    this.wake(true);
  }

  /** Gives something. */
  gift(gift: string, count: number, order?: string): Promise<Answer> {
    return this.send({ t: 'gift', c: this.newId(), g: gift, n: count, ...(order === undefined ? {} : { auth: order }) });
  }

  /** The server's clock, in milliseconds since 1970. */
  now(): number {
    return Date.now() + this.aheadMs;
  }

  /** Counts a like; likes of a second go together. */
  like(): void {
    if (this.isClosed) return;
    this.likes = Math.min(this.likes + 1, MAX_LIKES);
    if (this.likesTimer !== undefined) return;
    this.sendLikes();
  }

  private sendLikes(): void {
    if (this.likes > 0 && this.inRoomSince !== null) {
      this.socket?.send(JSON.stringify({ t: 'like', n: this.likes }));
      this.likes = 0;
    }
    this.likesTimer = setTimeout(() => {
      this.likesTimer = undefined;
      if (this.likes > 0) this.sendLikes();
    }, LIKES_EVERY_MS);
  }

  private get isClosed(): boolean {
    return this.phase === 'closed' || this.phase === 'expired';
  }

  private send(frame: { readonly c: string } & Record<string, unknown>): Promise<Answer> {
    if (this.isClosed) return Promise.resolve({ ok: false, code: 'unavailable' });
    return this.outbox.send(frame);
  }

  private connect(): void {
    this.disconnect();
    this.listen(WELCOME_TIMEOUT_MS);
    try {
      this.socket = this.dial(this.route.way);
    } catch {
      // A browser refuses to open ws:// from a page that came by https.
      this.lost(ABNORMAL);
    }
  }

  /** Opens a connection. Beside another one it takes its place as soon as it is open. */
  private dial(way: Way): Socket {
    let own: Socket | null = null;
    // Events of a socket that was given up mean nothing.
    const isCurrent = (): boolean => own !== null && this.socket === own;
    const events: SocketEvents = {
      opened: () => {
        if (own !== null && own === this.candidate) this.adopt(own);
        if (isCurrent()) this.sayHello();
      },
      text: (text) => {
        if (isCurrent()) this.receive(text);
      },
      closed: (code, reason) => {
        if (isCurrent()) this.lost(code, reason || undefined);
        else if (own !== null && own === this.candidate) this.probeLater();
      },
    };
    if (way === 'http') {
      // Only edges that the application named: pages may not send requests to all others.
      const named = this.options.edges;
      const base = (named[this.edge % named.length] ?? named[0] ?? '').replace(/\/$/, '');
      own = openByHttp(this.options.post ?? postByFetch, `${base}/sse/${this.options.room}`, events);
    } else {
      const base = (this.edges[this.edge % this.edges.length] ?? '').replace(/^http/, 'ws').replace(/\/$/, '');
      own = (this.options.open ?? openBrowserSocket)(`${base}/ws`, events);
    }
    return own;
  }

  /** Looks whether WebSockets get through by now, while the other way is in use. */
  private probeLater(): void {
    clearTimeout(this.probe);
    this.candidate = null;
    if (this.route.way !== 'http' || this.inRoomSince === null) return;
    this.probe = setTimeout(() => {
      try {
        this.candidate = this.dial('socket');
      } catch {
        this.probeLater();
      }
    }, this.route.nextProbeMs());
  }

  private adopt(socket: Socket): void {
    this.candidate = null;
    this.route.probed();
    this.disconnect();
    this.socket = socket;
    this.listen(WELCOME_TIMEOUT_MS);
  }

  /** Lets the connection go, without a word to the application. */
  private disconnect(): void {
    const { socket, candidate } = this;
    this.generation += 1;
    this.socket = this.candidate = null;
    this.inRoomSince = null;
    this.outbox.disconnected();
    for (const timer of [this.retry?.timer, this.check, this.renewal, this.probe]) clearTimeout(timer);
    this.retry = null;
    socket?.close();
    candidate?.close();
  }

  private sayHello(): void {
    const { room, guest } = this.options;
    const { token, sid, name } = this;
    const hello = { t: 'hello', v: 1, room, guest, n: name, token, cap: ['combo', 'pts'], pos: this.position ?? undefined, sid };
    this.socket?.send(encode(hello));
  }

  /** The connection is dead if nothing comes for so long. */
  private listen(ms: number): void {
    clearTimeout(this.check);
    this.heardAt = Date.now();
    const look = (): void => {
      if (this.silenceMs() >= ms) {
        this.lost(SILENT);
        return;
      }
      // Networks that cut what is idle see that this is not.
      if (this.route.isCutting && this.inRoomSince !== null) this.socket?.send('{"t":"pong"}');
      this.check = setTimeout(look, CHECK_EVERY_MS);
    };
    this.check = setTimeout(look, CHECK_EVERY_MS);
  }

  /** Time since the last frame; a clock that was set back counts as well. */
  private silenceMs(): number {
    return Math.abs(Date.now() - this.heardAt);
  }

  private receive(text: string): void {
    const frame = readFrame(text);
    if (frame === null) return;
    if (this.inRoomSince !== null && this.silenceMs() > this.heartbeatMs + PONG_GRACE_MS) {
      // The clock was set, or the device slept: a new welcome says the server's time.
      this.connect();
      return;
    }
    this.heardAt = Date.now();
    switch (frame.t) {
      case 'welcome':
        this.welcomed(frame as unknown as WelcomeFrame);
        break;
      case 'b':
        this.batch(frame as unknown as Batch);
        break;
      case 'ok':
      case 'history':
      case 'who':
      case 'held':
      case 'err':
        this.outbox.answered(frame);
        break;
      case 'ping':
        this.socket?.send('{"t":"pong"}');
        break;
      case 'bye':
        this.bidden(frame);
        break;
    }
    this.deliver();
  }

  /** Calls the handlers. If one closes the client, the rest waits for the next `start`, which resumes after it. */
  private deliver(): void {
    while (this.phase === 'running') {
      const event = this.pending.shift();
      if (event === undefined) return;
      callHandler(() => event(this.options.events));
    }
  }

  private welcomed(welcome: WelcomeFrame): void {
    [this.attempt, this.renewals] = [0, 0];
    this.inRoomSince = Date.now();
    const hasForgotten = this.position !== null && (welcome.pos?.o ?? 0) < this.position.o;
    this.position = welcome.pos ?? null;
    this.heartbeatMs = welcome.hb ?? this.heartbeatMs;
    this.aheadMs = welcome.now === undefined ? 0 : welcome.now - Date.now();
    this.sid = welcome.sid;
    this.listen(this.heartbeatMs + PONG_GRACE_MS);
    this.renewBefore(welcome.until);
    this.probeLater();
    if (welcome.edges !== undefined && welcome.edges.length > 0 && this.route.way === 'socket') {
      this.edges = [this.edges[this.edge % this.edges.length] ?? '', ...welcome.edges];
      this.edge = 0;
    }
    const { state, ...rest } = welcome;
    const known = state === undefined ? [] : [...state.chat, ...state.paid];
    if (state !== undefined && hasForgotten) {
      // The whole cluster was restarted and knows less than this member: what was told stays.
      this.pending.push((events) => events.welcome?.(rest));
      const pin: Item = { t: 'set', id: `pin-${Date.now()}`, ts: this.now(), k: 'pin', v: state.pin ?? '' };
      this.tell([pin, ...known]);
    } else {
      // What the state has is not told again.
      for (const item of known) this.remember(item.id);
      this.pending.push((events) => events.welcome?.(welcome));
    }
    if (state !== undefined) this.resetKeys(state);
    this.tell([...(state?.app ?? []), ...(welcome.m ?? [])], welcome.d);
    this.tellCounters(welcome.s);
    this.pending.push((events) => events.namedCounters?.(welcome.n ?? {}));
    this.tellGiftTotals(welcome.gifts ?? (Object.keys(this.giftTotals).length > 0 ? {} : undefined));
    this.outbox.connected();
  }

  private batch({ o, e, m, d, s, n, gifts }: Batch): void {
    const epoch = e ?? this.position?.e;
    this.position = epoch === undefined ? null : { e: epoch, o };
    this.tell(m ?? [], d);
    this.tellCounters(s);
    if (n !== undefined) this.pending.push((events) => events.namedCounters?.(n));
    this.tellGiftTotals(gifts && { ...this.giftTotals, ...gifts });
  }

  private tellGiftTotals(totals: GiftTotals | undefined): void {
    if (totals === undefined) return;
    this.giftTotals = totals;
    this.pending.push((events) => events.giftTotals?.(totals));
  }

  private tell(items: readonly Item[], leftOut: Readonly<Record<string, number>> = {}): void {
    const news = items.filter((item) => this.remember(item.id) || item.combo !== undefined);
    const said = Object.entries(leftOut).filter(([lane]) => lane !== AMBIENT);
    const over = said.reduce((sum, [, count]) => sum + Number(count), 0);
    if (news.length > 0 || over > 0) this.pending.push((events) => events.items?.(news, over));
    const changes = news.filter((item) => item.t === 'set');
    if (changes.length > 0) this.changeKeys(changes);
  }

  private resetKeys({ kv = {}, pin = '', mode = {} }: RoomState): void {
    this.keys = new Map(Object.entries(kv).map(([key, { v }]) => [key, v]));
    this.changeKeys([{ k: 'pin', v: pin }, { k: 'mode', v: JSON.stringify(mode) }]);
  }

  private changeKeys(changes: readonly Pick<Item, 'k' | 'v'>[]): void {
    for (const { k = '', v = '' } of changes) {
      if (v === '') this.keys.delete(k);
      else this.keys.set(k, v);
    }
    const keys = new Map(this.keys);
    this.pending.push((events) => events.keys?.(keys));
  }

  /** Whether it is news. */
  private remember(id: string): boolean {
    if (this.seen.has(id)) return false;
    this.seen.add(id);
    if (this.seen.size > MAX_SEEN) {
      const oldest = this.seen.values().next();
      if (oldest.done !== true) this.seen.delete(oldest.value);
    }
    return true;
  }

  private tellCounters(counters: Counters | undefined): void {
    if (counters === undefined || (this.counters !== null && counters.v < this.counters.v)) return;
    this.counters = counters;
    this.pending.push((events) => events.counters?.(counters));
  }

  private bidden(frame: Frame): void {
    const { after_ms: afterMs, edges } = frame as unknown as { after_ms?: number; edges?: string[] };
    this.byeAfterMs = afterMs ?? null;
    if (edges !== undefined && edges.length > 0) {
      this.edges = edges;
      this.edge = -1; // the next try goes to the first of them
    }
  }

  private lost(code: number, reason?: string): void {
    const livedMs = this.inRoomSince === null ? null : Date.now() - this.inRoomSince;
    this.disconnect();
    if (code === ABNORMAL || code === SILENT) this.route.broken(livedMs);
    if (code === TOKEN_IS_OVER && this.options.renew !== undefined && this.renewals < MAX_RENEWALS) {
      this.renewThenConnect(reason);
      return;
    }
    if (FINAL_CODES.includes(code)) {
      this.close();
      if (code === TOKEN_IS_OVER) this.phase = 'expired';
      callHandler(() => this.options.events.lost?.(null, code, this.route.way, reason));
      return;
    }
    // An edge that worked until the connection was cut is the best one to come back to.
    const isGood = livedMs !== null && code === ABNORMAL && this.byeAfterMs === null;
    if (!isGood) this.edge += 1;
    this.later(code, reason, () => this.connect());
  }

  /** Asks for a newer token until the application answers; then it is tried. */
  private renewThenConnect(reason: string | undefined): void {
    this.later(TOKEN_IS_OVER, reason, () => {
      this.retry = null;
      const { generation } = this;
      void this.requestToken().then(
        () => {
          if (generation !== this.generation) return;
          this.renewals += 1;
          this.connect();
        },
        () => {
          if (generation === this.generation) this.renewThenConnect(reason);
        },
      );
    });
  }

  /** Keeps the application's token for the next hello, unless another was set meanwhile. */
  private async requestToken(): Promise<string | null> {
    const { token: before, options: { renew } } = this;
    const token = (await renew?.()) ?? null;
    if (token !== null && this.token === before) this.token = token;
    return token;
  }

  /** Runs the next try after a pause, which the server names or which grows. */
  private later(code: number, reason: string | undefined, run: () => void): void {
    const delay = this.byeAfterMs ?? (PAUSES_MS[code] ?? 0) + retryDelayMs(this.attempt, this.random());
    const isBidden = this.byeAfterMs !== null;
    this.byeAfterMs = null;
    this.attempt += 1;
    this.retry = { timer: setTimeout(run, delay), run, isBidden };
    callHandler(() => this.options.events.lost?.(delay, code, this.route.way, reason));
  }

  /** Has a newer token ready before the one in use ends. */
  private renewBefore(until: number | undefined): void {
    clearTimeout(this.renewal);
    if (until === undefined || this.options.renew === undefined) return;
    const leftMs = until - this.now();
    const delay = Math.max(leftMs - RENEW_AHEAD_MS, leftMs / 3, MIN_RENEW_MS);
    this.renewal = setTimeout(() => void this.renewNow(until), Math.min(delay, MAX_TIMER_MS));
  }

  private async renewNow(until: number): Promise<void> {
    const { generation } = this;
    const token = await this.requestToken().catch(() => null);
    // The welcome of another connection has set its own time.
    if (generation !== this.generation) return;
    if (token === null) this.renewBefore(until);
    else await this.presentToken(token, () => this.renewBefore(until));
  }

  private async presentToken(token: string, refused: () => void): Promise<void> {
    if (this.route.way === 'http') {
      // An event stream ends with the token that opened it.
      this.connect();
      return;
    }
    const { generation } = this;
    const answer = await this.send({ t: 'token', c: this.newId(), token });
    if (generation !== this.generation) return;
    if (answer.ok) this.renewBefore(answer.until);
    else refused();
  }

  private newId(): string {
    const part = (): string => Math.floor(this.random() * 0x1_0000_0000).toString(36);
    return `${Date.now().toString(36)}-${part()}${part()}`;
  }
}

/** Full jitter: anything up to a ceiling that doubles. */
export function retryDelayMs(attempt: number, random: number): number {
  return Math.min(MAX_DELAY_MS, BASE_DELAY_MS * 2 ** Math.min(attempt, 10)) * random;
}

function openBrowserSocket(url: string, events: SocketEvents): Socket {
  const socket = new WebSocket(url, PROTOCOL);
  socket.onopen = () => events.opened();
  socket.onmessage = (message) => {
    if (typeof message.data === 'string') events.text(message.data);
  };
  socket.onclose = (close) => events.closed(close.code, close.reason);
  return { send: (text) => socket.send(text), close: () => socket.close(1000) };
}
