/**
 * The connection of the pushed stream (docs/reference/stream.md), for as long as one can be had.
 *
 * In: where to continue, and messages to send. Out: whole init segments and parts, or one fault or end. A connection that
 * closes or falls silent is replaced, at the same edge or another; a silent one stays until its successor is open.
 */
import { retryDelayMs } from './backoff';
import { streamUrl, takeEarly } from './early-socket';
import { faultOfStatus, type Fault } from './fault';

export interface InitMessage {
  readonly t: 'init';
  readonly q: string;
  readonly type: string;
}

/** Times are in milliseconds. */
export interface PartMessage {
  readonly t: 'part';
  readonly start: number;
  readonly end: number;
  readonly key: boolean;
  readonly date: number;
  readonly sent: number;
  readonly cc?: readonly (readonly [number, readonly number[]])[];
}

export interface ListedRendition {
  readonly q: string;
  readonly bps: number;
  readonly peak_bps: number;
  readonly codecs: string;
  readonly height?: number;
}

type Announcement = (InitMessage | PartMessage) & { readonly bytes: number };
type Message =
  | Announcement
  | { readonly t: 'hello'; readonly edges: readonly string[] }
  | { readonly t: 'renditions'; readonly all: readonly ListedRendition[] }
  | { readonly t: 'token'; readonly ok: boolean }
  | { readonly t: 'beat' | 'pad' };

export interface SocketEvents {
  /** The parameters of the next connection's URL, without the token. */
  query(): Readonly<Record<string, string | number>>;
  /** `wasSilent`: the connection before it gave no sign of its end. */
  opened(wasSilent: boolean): void;
  renditions(all: readonly ListedRendition[]): void;
  media(message: InitMessage | PartMessage, bytes: Uint8Array<ArrayBuffer>): void;
  /** After every message. */
  progress(): void;
  ended(): void;
  fault(fault: Fault): void;
}

/** Time for the first connection. A network that blocks WebSockets may do so in silence. */
export const FIRST_OPEN_MS = 6_000;
/** Time for a later one, beyond three round trips. */
const OPEN_MS = 2_000;
/** Silence after which another connection is tried, beyond two round trips: an idle edge speaks every two seconds. */
export const SILENCE_MS = 2_200;
/** Time without a connection after which the player starts over. */
export const GIVE_UP_MS = 60_000;
/** Time for which a session limit may still count a connection that was lost. */
const LOST_SESSION_MS = 25_000;
/** Longest wait between attempts. */
const MAX_RETRY_MS = 2_000;
/** Time in which a full queue on the link makes room for a handshake, once the edge has stopped sending. */
const RESTART_MS = 50;
const CHECK_MS = 200;
/** No part is larger. */
const MAX_MEDIA_BYTES = 64 << 20;
/** Close codes of refusals are this plus an HTTP status. */
const CLOSE_BASE = 4000;
const GOING_AWAY = 1001;

export class StreamSocket {
  /** Bytes received on all connections: in all, and as padding. */
  bytes = 0;
  padBytes = 0;
  roundTripMs = 0;
  private active: WebSocket | null = null;
  private candidate: { readonly socket: WebSocket; readonly beganMs: number } | null = null;
  private incoming: { readonly message: Announcement; readonly bytes: Uint8Array<ArrayBuffer>; filled: number } | null = null;
  /** The given URL, then those at the edges that were offered. */
  private urls: readonly string[];
  private edge = 0;
  private attempt = 0;
  private retryAtMs = 0;
  private heardMs = performance.now();
  private mediaMs: number | null = null;
  private abandonedMs = -Infinity;
  private presentedToken: string | null = null;
  private readonly timer = setInterval(() => this.check(), CHECK_MS);

  /** `url` has no query. */
  constructor(
    url: string,
    private token: string | null,
    private readonly events: SocketEvents,
  ) {
    this.urls = [url];
  }

  open(): void {
    this.check();
  }

  /** Whether a part has begun to arrive and is not whole yet. */
  get isReceiving(): boolean {
    return this.incoming !== null;
  }

  /** Whether the edge has been heard lately. */
  isAlive(nowMs: number): boolean {
    return this.active !== null && nowMs - this.heardMs < SILENCE_MS + 2 * this.roundTripMs;
  }

  send(message: object): void {
    this.active?.send(JSON.stringify(message));
  }

  setToken(token: string): void {
    this.token = token;
    if (this.active !== null) this.present();
  }

  /** Gives up the connection, and with it what the edge has already sent, for a new one. */
  restart(): void {
    if (this.active === null) return;
    drop(this.active);
    [this.active, this.incoming, this.abandonedMs] = [null, null, performance.now()];
    this.retryAtMs = this.abandonedMs + RESTART_MS;
    setTimeout(() => this.check(), RESTART_MS + 1);
  }

  close(): void {
    clearInterval(this.timer);
    for (const socket of [this.active, this.candidate?.socket]) drop(socket);
    [this.active, this.candidate, this.retryAtMs] = [null, null, Infinity];
  }

  private present(): void {
    if (this.token !== this.presentedToken) this.send({ t: 'token', token: this.token });
    this.presentedToken = this.token;
  }

  private check(): void {
    const nowMs = performance.now();
    if (this.isAlive(nowMs)) return;
    const limitMs = this.mediaMs === null ? FIRST_OPEN_MS : OPEN_MS + 3 * this.roundTripMs;
    if (this.candidate !== null && nowMs - this.candidate.beganMs >= limitMs) this.failed(nowMs, 'no response');
    else if (this.candidate === null && nowMs >= this.retryAtMs) this.dial(nowMs);
  }

  private dial(nowMs: number): void {
    const { token } = this;
    const url = streamUrl(this.urls[this.edge % this.urls.length] ?? '', this.events.query(), token);
    const early = takeEarly(url);
    let socket: WebSocket;
    try {
      socket = early?.socket ?? new WebSocket(url);
    } catch (error) {
      // A page that came by https may not open ws://.
      return this.failed(nowMs, String(error));
    }
    socket.binaryType = 'arraybuffer';
    this.candidate = { socket, beganMs: nowMs };
    const onOpen = (): void => {
      const wasSilent = this.mediaMs !== null && performance.now() - this.heardMs >= SILENCE_MS;
      // Until its first media, a replacement counts as an attempt.
      if (wasSilent) this.attempt ||= 1;
      drop(this.active);
      [this.active, this.candidate, this.incoming, this.heardMs] = [socket, null, null, performance.now()];
      // TCP, TLS and the upgrade take a round trip each. An outage or a full queue says nothing about the link.
      const roundTripMs = ((early?.openedMs ?? this.heardMs) - (early?.beganMs ?? nowMs)) / (url.startsWith('wss:') ? 3 : 2);
      if (!wasSilent && nowMs - this.abandonedMs >= SILENCE_MS) this.roundTripMs = roundTripMs;
      this.presentedToken = token;
      this.present();
      this.events.opened(wasSilent);
    };
    socket.onopen = onOpen;
    socket.onmessage = ({ data }: MessageEvent<string | ArrayBuffer>) => this.receive(data);
    socket.onclose = ({ code, reason }) => (socket === this.active ? this.closed(code, reason) : this.failed(performance.now(), `closed with ${code}`));
    if (early === null || early.openedMs === null) return;
    onOpen();
    for (const data of early.messages) if (socket === this.active) this.receive(data);
  }

  private receive(data: string | ArrayBuffer): void {
    this.heardMs = performance.now();
    if (this.candidate !== null) {
      drop(this.candidate.socket);
      [this.candidate, this.abandonedMs] = [null, this.heardMs];
    }
    try {
      if (typeof data === 'string') this.read(data);
      else this.collect(new Uint8Array(data));
    } catch (error) {
      return this.fail({ kind: 'unsupported', detail: `invalid message: ${String(error)}` });
    }
    this.events.progress();
  }

  private read(text: string): void {
    const message = JSON.parse(text) as Message;
    this.bytes += text.length;
    if (message.t === 'init' || message.t === 'part') {
      this.incoming = { message, bytes: new Uint8Array(Math.min(message.bytes, MAX_MEDIA_BYTES)), filled: 0 };
    } else if (message.t === 'hello') {
      const [first = '', current = ''] = [this.urls[0], this.urls[this.edge % this.urls.length]];
      const path = first.split('/').slice(-3).join('/');
      const offered = message.edges.map((base) => `${base.replace(/^http/, 'ws').replace(/\/$/, '')}/${path}`);
      this.urls = [...new Set([first, ...offered, current])];
      this.edge = this.urls.indexOf(current);
    } else if (message.t === 'renditions') this.events.renditions(message.all);
    else if (message.t === 'pad') this.padBytes += text.length;
    // The token is another user's, or has other limits: it needs an admission of its own.
    else if (message.t === 'token' && !message.ok) this.retry(performance.now(), false);
  }

  private collect(piece: Uint8Array): void {
    const { incoming } = this;
    if (incoming === null) throw new Error('unannounced bytes');
    incoming.bytes.set(piece, incoming.filled);
    incoming.filled += piece.length;
    this.bytes += piece.length;
    if (incoming.filled < incoming.bytes.length) return;
    [this.incoming, this.attempt, this.mediaMs] = [null, 0, this.heardMs];
    this.events.media(incoming.message, incoming.bytes);
  }

  private closed(code: number, reason: string): void {
    const [nowMs, status] = [performance.now(), code - CLOSE_BASE];
    // The edge counts a connection that was lost, or one that was opened in vain, against the viewer's session limit.
    const mayBeOwnSession = this.attempt > 0 ? nowMs - (this.mediaMs ?? -Infinity) < LOST_SESSION_MS : nowMs - this.abandonedMs < LOST_SESSION_MS;
    const hasOtherEdge = this.attempt + 1 < this.urls.length;
    if (status === 410) {
      this.close();
      this.events.ended();
    } else if (status === 403 && mayBeOwnSession) {
      this.abandonedMs = -Infinity;
      this.retry(nowMs, false);
    } else if ((status === 429 || status === 503) && (hasOtherEdge || this.mediaMs !== null)) this.failed(nowMs, reason, true);
    else if (status === 400 || status === 500) this.fail({ kind: 'unsupported', detail: reason });
    else if (status >= 400) this.fail(faultOfStatus(status, 'the server refused', reason));
    else if (this.mediaMs === null) this.failed(nowMs, `closed with ${code}`);
    else this.retry(nowMs, code === GOING_AWAY);
  }

  /** An attempt has brought no media. */
  private failed(nowMs: number, detail: string, wasRefused = false): void {
    if (this.mediaMs === null && !wasRefused) return this.fail({ kind: 'unsupported', detail: `no WebSocket: ${detail}` });
    if (nowMs - (this.mediaMs ?? nowMs) >= GIVE_UP_MS) return this.fail({ kind: 'network', detail });
    const waitedMs = nowMs - (this.candidate?.beganMs ?? nowMs);
    if (this.candidate === null) drop(this.active);
    else drop(this.candidate.socket);
    this.active = this.candidate === null ? null : this.active;
    this.candidate = null;
    this.schedule(nowMs - waitedMs, true);
  }

  private retry(nowMs: number, atNextEdge: boolean): void {
    drop(this.active);
    this.active = null;
    this.schedule(nowMs, atNextEdge);
  }

  private schedule(fromMs: number, atNextEdge: boolean): void {
    this.incoming = this.active === null ? null : this.incoming;
    this.edge += Number(atNextEdge);
    this.retryAtMs = fromMs + Math.min(MAX_RETRY_MS * (0.5 + Math.random() / 2), retryDelayMs(this.attempt, Math.random()));
    this.attempt += 1;
  }

  private fail(fault: Fault): void {
    this.close();
    this.events.fault(fault);
  }
}

function drop(socket: WebSocket | null | undefined): void {
  if (!socket) return;
  socket.onopen = socket.onmessage = socket.onclose = null;
  socket.close();
}
