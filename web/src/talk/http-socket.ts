/**
 * A socket made of an event stream and of requests, for networks that cut WebSocket (docs/chat/rooms.md).
 *
 * In: the frames a client would send on a WebSocket. Out: the frames of the server, and the same close codes.
 * The hello opens the stream; what else is said goes in requests of its own, which bring their answers.
 */
import { detailOf, isProblem } from '../base/problem';
import { readFrame } from './frames';
import type { Socket, SocketEvents } from './client';

/** What a request reports. */
export interface Exchange {
  /** The response is an event stream, which must not time out. */
  readonly isStream?: boolean;
  /** The head has come. */
  head(status: number, type: string, retryAfterS: number | null): void;
  /** A part of the body. */
  part(text: string): void;
  /** The end, whether whole or not. */
  end(): void;
}

/** Sends a POST and reports its answer as it comes; the result stops it. */
export type Post = (url: string, body: string, exchange: Exchange) => () => void;

/** No close frame came (RFC 6455, 7.1.5). */
const ABNORMAL = 1006;
/** Close codes for the status of a refused hello, as docs/chat/rooms.md compares them. An older edge answers 400. */
const CODES: Readonly<Record<number, number>> = { 401: 4003, 403: 4005, 404: 4004, 429: 4010, 503: 4013 };
/** Codes for the status of something said that did not come to the room. */
const REFUSALS: Readonly<Record<number, string>> = { 400: 'bad_request', 401: 'unauthorised', 403: 'forbidden' };
/** When to say again what a busy server did not take. */
const RETRY_MS = 1_000;
/** The longest event; a stream with a longer one is broken. */
const MAX_EVENT_CHARS = 1 << 20;

/** Opens a room by `post`. The URL is that of its event stream. */
export function openByHttp(post: Post, url: string, events: SocketEvents): Socket {
  const socket = new HttpSocket(post, url, events);
  // As a WebSocket does, it opens after the caller has it.
  void Promise.resolve().then(() => events.opened());
  return socket;
}

class HttpSocket implements Socket {
  private readonly stops = new Set<() => void>();
  private credentials: Readonly<Record<string, unknown>> = {};
  private isOver = false;
  /** The code of the last word, if there was one. */
  private code = ABNORMAL;

  constructor(
    private readonly post: Post,
    private readonly url: string,
    private readonly events: SocketEvents,
  ) {}

  send(text: string): void {
    const frame = readFrame(text);
    if (frame === null || this.isOver || frame.t === 'pong') return;
    if (frame.t === 'hello') {
      const { guest, n: name, token } = frame;
      this.credentials = { guest, name, token };
      this.listen(text);
    } else if (frame.t === 'token') {
      // For what is said from now on; the stream ends with the token that opened it.
      this.credentials = { ...this.credentials, token: frame['token'] };
      this.tell({ t: 'ok', c: frame['c'] });
    } else {
      this.say(JSON.stringify({ ...frame, ...this.credentials }), frame['c']);
    }
  }

  close(): void {
    this.isOver = true;
    for (const stop of this.stops) stop();
    this.stops.clear();
  }

  /** Reads the room's events until they end. */
  private listen(hello: string): void {
    let [isStream, rest, refusal] = [false, '', ''];
    this.request(hello, {
      isStream: true,
      head: (status, type, retryAfterS) => {
        isStream = status === 200 && type.startsWith('text/event-stream');
        if (isStream) return;
        this.code = isProblem(type) ? (CODES[status] ?? ABNORMAL) : ABNORMAL;
        if (retryAfterS !== null) this.tell({ t: 'bye', code: this.code, after_ms: retryAfterS * 1000 });
      },
      part: (text) => {
        if (!isStream) {
          refusal = (refusal + text).slice(0, MAX_EVENT_CHARS);
          return;
        }
        const lines = (rest + text).split('\n');
        rest = lines.pop() ?? '';
        for (const line of lines) this.line(line);
        if (rest.length > MAX_EVENT_CHARS) this.end();
      },
      end: () => this.end(detailOf(refusal)),
    });
  }

  private line(line: string): void {
    if (line.startsWith('data: ')) {
      const text = line.slice(6);
      const frame = readFrame(text);
      if (frame?.t === 'bye') this.code = Number(frame['code'] ?? ABNORMAL);
      if (!this.isOver) this.events.text(text);
    } else if (line.startsWith(':')) {
      this.tell({ t: 'ping' });
    }
  }

  private say(body: string, c: unknown): void {
    let [status, answer] = [0, ''];
    this.request(body, {
      head: (got) => (status = got),
      part: (text) => (answer += text),
      end: () => {
        if (readFrame(answer) !== null) this.tell(answer);
        // Without an answer the network is gone: the client sends it again on the next connection.
        else if (status === 0) this.end();
        // Likes have none.
        else if (status !== 204) this.tell({ t: 'err', c, code: REFUSALS[status] ?? 'unavailable', retry_ms: RETRY_MS });
      },
    });
  }

  private request(body: string, exchange: Exchange): void {
    let abort: (() => void) | undefined;
    const stop = (): void => abort?.();
    const end = (): void => {
      this.stops.delete(stop);
      if (!this.isOver) exchange.end();
    };
    this.stops.add(stop);
    try {
      abort = this.post(this.url, body, { ...exchange, end });
    } catch {
      // Later, like a network error: the caller is in the middle of sending.
      void Promise.resolve().then(end);
    }
  }

  private tell(frame: object | string): void {
    if (!this.isOver) this.events.text(typeof frame === 'string' ? frame : JSON.stringify(frame));
  }

  private end(reason?: string): void {
    if (this.isOver) return;
    this.close();
    this.events.closed(this.code, reason);
  }
}

/** A POST of a browser. The body is plain text, so that another site needs no preflight. */
export const postByFetch: Post = (url, body, exchange) => {
  const stop = new AbortController();
  const run = async (): Promise<void> => {
    const response = await fetch(url, { method: 'POST', body, signal: stop.signal, cache: 'no-store', credentials: 'same-origin' });
    const retryAfter = Number(response.headers.get('retry-after') ?? NaN);
    exchange.head(response.status, response.headers.get('content-type') ?? '', Number.isFinite(retryAfter) ? retryAfter : null);
    const [reader, decoder] = [response.body?.getReader(), new TextDecoder()];
    for (;;) {
      const part = await reader?.read();
      if (part === undefined || part.done) return;
      exchange.part(decoder.decode(part.value, { stream: true }));
    }
  };
  void run().catch(() => undefined).then(() => exchange.end());
  return () => stop.abort();
};
