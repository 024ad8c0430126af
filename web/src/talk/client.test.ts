/** The client on a fake network, with frames that a real server wrote (`tests/it/chat/frames.rs`). */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';

import { RoomClient, retryDelayMs, type Answer, type Item, type Options, type Socket, type SocketEvents, type Welcome } from './client';
import type { Exchange } from './http-socket';
import server from './server-frames.json';

class FakeSocket implements Socket {
  readonly sent: Record<string, unknown>[] = [];
  constructor(
    readonly url: string,
    readonly events: SocketEvents,
  ) {}
  send(text: string): void {
    this.sent.push(JSON.parse(text) as Record<string, unknown>);
  }
  close(): void {}
  say(frame: object): void {
    this.events.text(JSON.stringify(frame));
  }
}

let sockets: FakeSocket[];
let items: Item[];
let leftOut: number;
let lost: [number | null, number][];
let welcomes: Welcome[];
let exchanges: { readonly url: string; readonly exchange: Exchange }[];
let client: RoomClient;

function start(options: Partial<Options> = {}): void {
  client = new RoomClient({
    edges: ['https://e1.example', 'https://e2.example'],
    room: 'live/a',
    guest: 'a secret of sixteen',
    random: () => 0.5,
    open: (url, events) => {
      const socket = new FakeSocket(url, events);
      sockets.push(socket);
      return socket;
    },
    post: (url, _body, exchange) => {
      exchanges.push({ url, exchange });
      return () => undefined;
    },
    events: {
      welcome: (welcome) => welcomes.push(welcome),
      items: (news, over) => ((leftOut += over), items.push(...news)),
      lost: (delay, code) => lost.push([delay, code]),
    },
    ...options,
  });
  client.start();
}

beforeEach(() => {
  vi.useFakeTimers();
  [sockets, items, lost, leftOut, welcomes, exchanges] = [[], [], [], 0, [], []];
  start();
});

afterEach(() => {
  client.close();
  vi.useRealTimers();
});

function last(): FakeSocket {
  return sockets[sockets.length - 1]!;
}

function welcome(extra: object = {}): void {
  last().events.opened();
  last().say({ ...server.welcome, ...extra });
}

/** The connection is cut, and opened again. */
function cut(): void {
  last().events.closed(1006);
  vi.advanceTimersByTime(500);
  last().events.opened();
}

test('a resumed room goes on where it was', () => {
  welcome();
  last().say(server.batch);
  cut();
  expect(last().sent[0]).toMatchObject({ t: 'hello', room: 'live/a', sid: server.welcome.sid, pos: { e: 'k3', o: server.batch.o } });
  last().say(server.resumed);
  expect(welcomes[1]).not.toHaveProperty('state');
  expect(items.map((item) => item.x)).toEqual(['hello', 'while you were away']);
});

test('a room that was away too long is told anew', () => {
  welcome();
  last().say(server.batch);
  cut();
  last().say(server.anew);
  expect(welcomes[1]?.state?.chat.map((item) => item.x)).toEqual(['hello', 'while you were away']);
  expect(items).toHaveLength(1);
});

test('a room that was restarted keeps what was told', () => {
  welcome();
  last().say(server.batch);
  cut();
  last().say({ ...server.welcome, pos: { e: 'k4', o: 0 } });
  expect(welcomes[1]).not.toHaveProperty('state');
  expect(items.map((item) => item.x ?? item.k)).toEqual(['hello', 'pin']);
});

test('null of an older server is no field', () => {
  welcome();
  cut();
  last().say({ ...server.resumed, state: null, lim: null, until: null });
  expect(welcomes[1]).not.toHaveProperty('state');
  expect(welcomes[1]).not.toHaveProperty('lim');
});

test('a name that was cut is said without half an emoji', () => {
  client.close();
  start({ name: 'Mei \ud83d' });
  last().events.opened();
  expect(last().sent[0]).toMatchObject({ t: 'hello', n: 'Mei ' });
});

test('an unreadable message costs no connection', async () => {
  welcome();
  const answer = client.chat('x');
  last().say({ ...server.unreadable, c: last().sent[1]!['c'] });
  expect(await answer).toEqual<Answer>({ ok: false, code: 'bad_request', why: server.unreadable.why });
  expect(lost).toEqual([]);
});

test('messages that did not fit are told, arrivals are not', () => {
  welcome();
  last().say({ t: 'b', o: 6, m: [], d: { 4: 9 } });
  expect(leftOut).toBe(0);
  last().say({ t: 'b', o: 7, m: [], d: { 1: 1, 3: 4, 4: 2 } });
  expect(leftOut).toBe(5);
});

test('a cut leads back to the edge, a failure to the next', () => {
  welcome();
  expect(last().url).toBe('wss://e1.example/ws');
  last().events.closed(1006);
  expect(lost).toEqual([[250, 1006]]);
  vi.advanceTimersByTime(250);
  expect(last().url).toBe('wss://e1.example/ws');
  last().events.closed(1006);
  vi.advanceTimersByTime(500);
  expect(last().url).toBe('wss://e2.example/ws');
});

test('nothing is told twice, in any epoch', () => {
  welcome();
  last().say(server.batch);
  last().say(server.batch);
  expect(items).toHaveLength(1);
  last().say({ t: 'b', o: 12, e: 'm', m: [] });
  cut();
  expect(last().sent[0]).toMatchObject({ pos: { e: 'm', o: 12 } });
});

test('a sleep is noticed by the clock', () => {
  welcome();
  // Timers stood still, the clock did not.
  vi.setSystemTime(Date.now() + 3_600_000);
  vi.advanceTimersByTime(5_000);
  expect(lost).toEqual([[250, 4009]]);
});

test('waking up ends a pause, but not one that the server named', () => {
  welcome();
  last().events.closed(1006);
  client.wake();
  expect(sockets).toHaveLength(2);
  welcome();
  client.wake();
  expect(sockets).toHaveLength(2);
  client.wake(true);
  expect(sockets).toHaveLength(3);
  welcome();
  last().say({ ...server.bye, after_ms: 5000 });
  last().events.closed(4012);
  client.wake();
  expect(sockets).toHaveLength(3);
  vi.advanceTimersByTime(5000);
  expect(sockets).toHaveLength(4);
});

test('a room that is not open yet is asked for again', () => {
  last().events.opened();
  last().events.closed(4004);
  expect(lost).toEqual([[15_250, 4004]]);
  vi.advanceTimersByTime(15_250);
  expect(sockets).toHaveLength(2);
});

test('a socket that cannot be made is tried again', () => {
  client.close();
  const open = vi.fn(() => {
    throw new Error('ws:// from a page that came by https');
  });
  start({ open });
  vi.advanceTimersByTime(500);
  expect(open.mock.calls.length).toBeGreaterThan(1);
});

test('blocked WebSockets are replaced by requests, and tried again', async () => {
  for (const delay of [250, 500]) {
    last().events.closed(1006);
    await vi.advanceTimersByTimeAsync(delay);
  }
  expect(exchanges[0]!.url).toBe('https://e1.example/sse/live/a');
  const { exchange } = exchanges[0]!;
  exchange.head(200, 'text/event-stream', null);
  exchange.part(`data: ${JSON.stringify(server.resumed_stream)}\n\n`);
  expect(welcomes).toHaveLength(1);
  // Frames come for five minutes; then a WebSocket opens beside the stream.
  for (let s = 0; s < 300; s += 20) {
    await vi.advanceTimersByTimeAsync(20_000);
    exchange.part(': alive\n\n');
  }
  expect(sockets).toHaveLength(3);
  const answer = client.chat('on its way while the way changes');
  welcome();
  expect(lost).toHaveLength(2);
  const again = last().sent[1]!;
  last().say({ ...server.accepted, c: again['c'] });
  expect(await answer).toMatchObject({ ok: true });
});

test('what was not answered is sent again under the same id', async () => {
  welcome();
  const answer = client.chat('hello');
  const first = last().sent[1]!;
  last().events.closed(1006);
  vi.advanceTimersByTime(1000);
  welcome();
  expect(last().sent[1]).toEqual(first);
  last().say({ t: 'ok', c: first['c'], id: 'k-6', o: 6, f: 'full' });
  expect(await answer).toEqual<Answer>({ ok: true, id: 'k-6', fanout: 'full' });
});

test('likes of a second go together', () => {
  welcome();
  client.like();
  for (let n = 0; n < 80; n += 1) client.like();
  expect(last().sent.filter((frame) => frame['t'] === 'like')).toEqual([{ t: 'like', n: 1 }]);
  vi.advanceTimersByTime(1000);
  expect(last().sent.filter((frame) => frame['t'] === 'like')).toEqual([
    { t: 'like', n: 1 },
    { t: 'like', n: 50 },
  ]);
});

test('a bye says when and where to come again; some codes are final', () => {
  welcome();
  last().say({ t: 'bye', code: 4012, after_ms: 7314, edges: ['https://e5.example'] });
  last().events.closed(4012);
  expect(lost).toEqual([[7314, 4012]]);
  vi.advanceTimersByTime(7314);
  expect(last().url).toBe('wss://e5.example/ws');
  welcome();
  last().events.closed(4005);
  vi.advanceTimersByTime(100_000);
  expect(lost[1]).toEqual([null, 4005]);
  expect(sockets).toHaveLength(2);
});

test('a token is renewed before it ends, and after it did', async () => {
  client.close();
  const tokens = ['two', 'three'];
  start({ token: 'one', renew: () => Promise.resolve(tokens.shift() ?? null) });
  welcome({ sid: 's1', now: Date.now(), until: Date.now() + 90_000 });
  expect(last().sent[0]).toMatchObject({ t: 'hello', token: 'one' });
  await vi.advanceTimersByTimeAsync(20_000);
  last().say({ t: 'ping' });
  await vi.advanceTimersByTimeAsync(10_000);
  expect(last().sent.at(-1)).toMatchObject({ t: 'token', token: 'two' });
  last().events.closed(4003);
  expect(lost).toEqual([[250, 4003]]);
  await vi.advanceTimersByTimeAsync(250);
  last().events.opened();
  expect(last().sent[0]).toMatchObject({ token: 'three', sid: 's1' });
});

test('a back-end that is away is asked until it answers', async () => {
  client.close();
  const renew = vi.fn<() => Promise<string | null>>().mockRejectedValue(new Error('away'));
  start({ token: 'one', renew });
  last().events.closed(4003);
  await vi.advanceTimersByTimeAsync(600_000);
  expect(renew.mock.calls.length).toBeGreaterThan(10);
  renew.mockResolvedValue('two');
  await vi.advanceTimersByTimeAsync(30_000);
  last().events.opened();
  expect(last().sent[0]).toMatchObject({ token: 'two' });
});

test('a moderator acts, and is told what became of it', async () => {
  welcome({ may: ['chat', 'moderate'] });
  const done = client.moderate({ a: 'mute', uid: 'u9', s: 60 });
  const sent = last().sent[1]!;
  expect(sent).toMatchObject({ t: 'mod', a: 'mute', uid: 'u9', s: 60 });
  last().say({ t: 'ok', c: sent['c'] });
  expect(await done).toEqual<Answer>({ ok: true, id: '', fanout: '' });
});

test('a connection that says nothing is given up', () => {
  welcome();
  vi.advanceTimersByTime(40_000);
  expect(lost).toEqual([[250, 4009]]);
  last().events.closed(1006);
  expect(lost).toHaveLength(1);
});

test('pauses are fully jittered and bounded', () => {
  expect([0, 1, 4].map((attempt) => retryDelayMs(attempt, 0.999))).toEqual([499.5, 999, 7992]);
  expect(retryDelayMs(100, 1)).toBe(30_000);
  expect(retryDelayMs(3, 0)).toBe(0);
});

test('every token is renewed, by the clock of the server', async () => {
  client.close();
  const renew = vi.fn(() => Promise.resolve('next'));
  start({ token: 'one', renew });
  const serverNow = (): number => Date.now() + 86_400_000;
  welcome({ now: serverNow(), until: serverNow() + 90_000 });
  for (const round of [1, 2, 3]) {
    await vi.advanceTimersByTimeAsync(30_000);
    expect(renew).toHaveBeenCalledTimes(round);
    last().say({ t: 'ok', c: last().sent.at(-1)?.['c'], until: serverNow() + 90_000 });
  }
});

test('a clock that is set back is corrected', () => {
  const now = Date.now();
  welcome({ now });
  vi.setSystemTime(now - 3_600_000);
  last().say({ t: 'ping' });
  expect(sockets).toHaveLength(2);
  welcome({ now });
  expect(client.now()).toBe(now);
});

test('a claim is repeated while the room moves', async () => {
  welcome();
  const answer = client.count('packet');
  const sent = last().sent.pop();
  last().say({ t: 'err', c: sent?.['c'], code: 'unavailable', retry_ms: 1000 });
  await vi.advanceTimersByTimeAsync(1000);
  expect(last().sent.at(-1)).toEqual(sent);
  last().say({ t: 'ok', c: sent?.['c'], v: 7 });
  expect(await answer).toMatchObject({ ok: true, value: 7 });
});

test.each(['welcome', 'keys', 'items', 'counters', 'namedCounters', 'lost'] as const)('an exception in the handler %s breaks nothing', async (name) => {
  client.close();
  const reported = vi.spyOn(console, 'error').mockImplementation(() => undefined);
  const called = new Set<string>();
  const handlers = ['welcome', 'keys', 'items', 'counters', 'namedCounters', 'lost'].map((event) => [event, (): void => {
    called.add(event);
    if (event === name) throw new Error('a bug of the application');
  }]);
  start({ events: Object.fromEntries(handlers) });
  cut();
  welcome({ s: { on: 1, like: 0, lps: 0, v: 1 } });
  last().say(server.batch);
  const answer = client.chat('hello');
  last().say({ ...server.accepted, c: last().sent.at(-1)?.['c'] });
  expect(await answer).toMatchObject({ ok: true });
  expect(called.size).toBe(handlers.length);
  expect(reported).toHaveBeenCalledWith(new Error('a bug of the application'));
  reported.mockRestore();
});

test('a handler that closes the client is the last one until the next start', () => {
  client.close();
  const keys = vi.fn();
  start({ events: { welcome: ({ state }) => state && client.close(), keys } });
  welcome();
  expect([keys.mock.calls.length, vi.getTimerCount()]).toEqual([0, 0]);
  client.start();
  last().events.opened();
  last().say(server.resumed);
  expect(keys).toHaveBeenCalledOnce();
});

test('no call connects or leaves a timer after close, and no token or wake-up before start', () => {
  const unstarted = new RoomClient({ edges: ['https://e1.example'], room: 'live/a', events: {}, open: () => expect.unreachable() });
  client.close();
  client.like();
  client.wake(true);
  client.rename('Mei');
  for (const idle of [client, unstarted]) {
    idle.wake();
    idle.setToken('new');
  }
  expect([sockets.length, vi.getTimerCount()]).toEqual([1, 0]);
});

test.each([(it: RoomClient) => it.rename('Mei'), (it: RoomClient) => it.wake(true)])('a name or a new network starts a new client', (call) => {
  const open = vi.fn(() => ({ send: () => undefined, close: () => undefined }));
  call(new RoomClient({ edges: ['https://e1.example'], room: 'live/a', events: {}, open }));
  expect(open).toHaveBeenCalledOnce();
});

test('a final close ends the timer of likes', () => {
  client.like();
  last().events.closed(4005);
  expect(vi.getTimerCount()).toBe(0);
});

test('a token that arrives for an earlier connection does not replace the current one', async () => {
  client.close();
  let respond: (token: string) => void = () => undefined;
  start({ token: 'one', renew: () => new Promise((resolve) => (respond = resolve)) });
  last().events.closed(4003);
  await vi.advanceTimersByTimeAsync(250);
  client.close();
  client.start();
  welcome();
  const current = last();
  respond('late');
  await vi.advanceTimersByTimeAsync(0);
  expect(last()).toBe(current);
});

test('a renew function that throws is called again', async () => {
  client.close();
  const renew = vi.fn((): Promise<string> => {
    throw new Error('not signed in');
  });
  start({ token: 'one', renew });
  last().events.closed(4003);
  await vi.advanceTimersByTimeAsync(750);
  expect(renew).toHaveBeenCalledTimes(2);
});

test('close also ends a WebSocket that is being tried beside the event stream', async () => {
  for (const delay of [250, 500]) {
    last().events.closed(1006);
    await vi.advanceTimersByTimeAsync(delay);
  }
  const { exchange } = exchanges[0]!;
  exchange.head(200, 'text/event-stream', null);
  exchange.part(`data: ${JSON.stringify({ ...server.resumed_stream, hb: 600_000 })}\n\n`);
  await vi.advanceTimersByTimeAsync(300_000);
  const close = vi.spyOn(sockets[2]!, 'close');
  client.close();
  expect(close).toHaveBeenCalledOnce();
});

test('setToken keeps the connection, and rejoins after the token has expired', async () => {
  welcome();
  client.setToken('two');
  expect(last().sent.at(-1)).toMatchObject({ t: 'token', token: 'two' });
  last().say({ t: 'ok', c: last().sent.at(-1)?.['c'] });
  await vi.advanceTimersByTimeAsync(0);
  last().events.closed(4003);
  expect([sockets.length, lost]).toEqual([1, [[null, 4003]]]);
  client.setToken('three');
  welcome();
  expect(last().sent[0]).toMatchObject({ t: 'hello', token: 'three' });
  last().events.closed(4005);
  client.setToken('four');
  expect(sockets).toHaveLength(2);
});

test("lost has the server's reason, from a WebSocket and from a refused event stream", async () => {
  client.close();
  const reasons: (string | undefined)[] = [];
  start({ events: { lost: (_retry, _code, _way, reason) => reasons.push(reason) } });
  for (const [code, reason] of [[4013, 'overloaded'], [1006, ''], [1006, '']] as const) {
    last().events.closed(code, reason);
    await vi.advanceTimersByTimeAsync(1000);
  }
  const { exchange } = exchanges[0]!;
  exchange.head(403, 'application/problem+json', null);
  exchange.part('{"detail":"the room is closed"}');
  exchange.end();
  expect(reasons).toEqual(['overloaded', undefined, undefined, 'the room is closed']);
});

test('a host gets the totals of all gifts whenever one changes', () => {
  const totals: unknown[] = [];
  const [rose, moreRoses, rocket] = [{ n: 1, value: 10 }, { n: 3, value: 30 }, { n: 1, value: 500 }];
  client.close();
  start({ events: { giftTotals: (all) => totals.push(all) } });
  welcome({ gifts: { rose, rocket } });
  last().say(server.batch);
  last().say({ t: 'b', o: server.batch.o + 1, gifts: { rose: moreRoses } });
  cut();
  last().say(server.anew);
  expect(totals).toEqual([{ rose, rocket }, { rose: moreRoses, rocket }, {}]);
});
