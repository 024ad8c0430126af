/**
 * The room client for WeChat mini programs, which have neither `WebSocket` nor `fetch` but functions of `wx`.
 *
 * In: `wx`, or what has the same functions. Out: what `Options.open` and `Options.post` of the client take. `npm
 * run examples` makes one file of both for `docs/examples/miniprogram`.
 */
import { PROTOCOL, type Socket, type SocketEvents } from './client';
import type { Post } from './http-socket';

export { LivePlayerQoe } from '../qoe/live-player';
export { cardsOf, type Card } from '../show/cards';
export { RoomClient } from './client';
export type { Accepted, Act, Answer, Counters, Events, GiftTotals, Item, Mode, NamedCounters, Options, Refused, RoomState, User, Welcome } from './client';
export type { ItemOf, RoomItem } from './items';
export { reasonOf } from './pause';

/** A `SocketTask` of WeChat, as far as it is needed. */
export interface SocketTask {
  send(message: { readonly data: string }): void;
  close(how: { readonly code: number }): void;
  onOpen(listener: () => void): void;
  onMessage(listener: (message: { readonly data: unknown }) => void): void;
  onClose(listener: (close: { readonly code?: number; readonly reason?: string }) => void): void;
  onError(listener: () => void): void;
}

/** A `RequestTask` of WeChat, as far as it is needed. */
export interface RequestTask {
  abort(): void;
  onHeadersReceived(listener: (head: { readonly header: Headers; readonly statusCode?: number }) => void): void;
  onChunkReceived(listener: (chunk: { readonly data: ArrayBuffer }) => void): void;
}

/** The head of an answer, by whatever case the server wrote. */
type Headers = Readonly<Record<string, string>>;

export interface RequestOptions {
  readonly url: string;
  readonly method: 'POST';
  readonly data: string;
  readonly enableChunked: true;
  /** Not parsed as JSON. */
  readonly dataType: 'text';
  readonly timeout?: number;
  success(answer: { readonly statusCode: number; readonly header: Headers; readonly data: unknown }): void;
  complete(): void;
}

/** What opens one or the other. */
export interface Wx {
  connectSocket(options: { readonly url: string; readonly protocols: string[] }): SocketTask;
  request(options: RequestOptions): RequestTask;
}

/** No close frame came (RFC 6455, 7.1.5): what an error means. */
const ABNORMAL = 1006;
/** WeChat ends a request after 60 s by default, even while data arrives. The client detects a dead stream itself. */
const STREAM_TIMEOUT_MS = 24 * 3_600_000;

/** Opens sockets by `wx.connectSocket`. */
export function socketsOf(wx: Pick<Wx, 'connectSocket'>): (url: string, events: SocketEvents) => Socket {
  return (url, events) => {
    const task = wx.connectSocket({ url, protocols: [PROTOCOL] });
    let [isOver, isClosed] = [false, false];
    const close = (): void => {
      isClosed = true;
      task.close({ code: 1000 });
    };
    // After an error a close may come or not, by the version of the base library.
    const end = (code: number, reason?: string): void => {
      if (isOver) return;
      isOver = true;
      events.closed(code, reason);
    };
    // Closing a task that is still connecting can fail, and a mini program has only five sockets.
    task.onOpen(() => (isClosed ? close() : events.opened()));
    task.onMessage(({ data }) => {
      if (typeof data === 'string') events.text(data);
    });
    task.onClose(({ code, reason }) => end(code ?? ABNORMAL, reason));
    task.onError(() => end(ABNORMAL));
    return { send: (text) => task.send({ data: text }), close };
  };
}

/** Sends requests by `wx.request`, and reads their answers as they come (base library 2.20.2 or later). */
export function postsOf(wx: Pick<Wx, 'request'>): Post {
  return (url, body, exchange) => {
    let [hasHead, hasPart] = [false, false];
    const head = (status: number, header: Headers): void => {
      if (hasHead) return;
      hasHead = true;
      const field = (name: string): string => Object.entries(header).find(([key]) => key.toLowerCase() === name)?.[1] ?? '';
      const retryAfter = Number(field('retry-after') || NaN);
      exchange.head(status, field('content-type'), Number.isFinite(retryAfter) ? retryAfter : null);
    };
    const read = utf8Lines((text) => exchange.part(text));
    const task = wx.request({
      url,
      method: 'POST',
      data: body,
      enableChunked: true,
      dataType: 'text',
      ...(exchange.isStream === true ? { timeout: STREAM_TIMEOUT_MS } : {}),
      success: ({ statusCode, header, data }) => {
        head(statusCode, header);
        // An answer that came whole was no chunk.
        if (!hasPart && typeof data === 'string') exchange.part(data);
      },
      complete: () => {
        read(null);
        exchange.end();
      },
    });
    task.onHeadersReceived(({ header, statusCode }) => head(statusCode ?? 200, header));
    task.onChunkReceived(({ data }) => {
      hasPart = true;
      read(data);
    });
    return () => task.abort();
  };
}

/** Decodes UTF-8 line by line, because a chunk may end within a character; mini programs have no TextDecoder. */
function utf8Lines(tell: (text: string) => void): (chunk: ArrayBuffer | null) => void {
  const NEWLINE = 10;
  let rest: number[] = [];
  return (chunk) => {
    rest = rest.concat(Array.from(new Uint8Array(chunk ?? new ArrayBuffer(0))));
    const end = chunk === null ? rest.length : rest.lastIndexOf(NEWLINE) + 1;
    const escaped = rest.slice(0, end).map((byte) => `%${byte.toString(16).padStart(2, '0')}`);
    rest = rest.slice(end);
    try {
      if (end > 0) tell(decodeURIComponent(escaped.join('')));
    } catch {
      // A stream that broke within a character has lost its last line.
    }
  };
}
