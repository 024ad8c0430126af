// @vitest-environment jsdom
/** The example's page as WeChat would run it: rendered, tapped, and connected to a room that answers. */
import { mkdtempSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import simulate from 'miniprogram-simulate';
import { afterEach, beforeAll, beforeEach, expect, test, vi } from 'vitest';

import { MINI_PROGRAM, WEB_PAGE, bundle } from '../../examples.mjs';
import { LivePlayerQoe, postsOf, socketsOf, type RequestOptions, type RequestTask, type SocketTask } from './mini-program';
import { openByHttp } from './http-socket';
import server from './server-frames.json';

const PAGE = join(MINI_PROGRAM.folder, '../pages/live/live');
const ROOM = 'live/r9';

type Listener = (event: { data?: unknown; code?: number }) => void;

/** A `SocketTask` whose other end is the test. */
class Task {
  readonly sent: Record<string, unknown>[] = [];
  readonly on: Record<string, Listener> = {};
  constructor(readonly url: string) {}
  send({ data }: { data: string }): void {
    this.sent.push(JSON.parse(data) as Record<string, unknown>);
  }
  close(): void {
    this.on['Close']?.({ code: 1000 });
  }
  say(frame: object): void {
    this.on['Message']?.({ data: JSON.stringify(frame) });
  }
}
for (const event of ['Open', 'Message', 'Close', 'Error']) {
  Object.assign(Task.prototype, {
    [`on${event}`](this: Task, listener: Listener) {
      this.on[event] = listener;
    },
  });
}

interface Asked {
  url: string;
  data: Record<string, unknown>;
  header: { authorization: string };
  success(answer: { statusCode: number; data: object }): void;
}

let tasks: Task[];
let toasts: string[];
let orders: Record<string, unknown>[];

/** The back-end of the example, as far as the page asks it. */
function backEnd({ url, data, header, success }: Asked): void {
  const path = new URL(url).pathname;
  const isKnown = header.authorization === 'Bearer s1';
  if (path === '/login') success({ statusCode: 200, data: { session: 's1' } });
  else if (!isKnown) success({ statusCode: 401, data: { error: 'sign in first' } });
  else if (path === '/wallet') success({ statusCode: 200, data: { coins: 1000 } });
  else if (path === '/enter') {
    const play = { flv: 'https://e1.example/live/r9.flv?token=t', hls: 'https://e1.example/live/r9.m3u8?token=t' };
    success({ statusCode: 200, data: { title: 'Tea', play, ws: 'wss://e1.example/ws', token: 't1' } });
  } else {
    orders.push(data);
    success(orders.length > 1 ? { statusCode: 402, data: { error: 'no coins left' } } : { statusCode: 200, data: { order: 'signed', coins: 990 } });
  }
}

beforeEach(() => {
  [tasks, toasts, orders] = [[], [], []];
  Object.assign((globalThis as unknown as { wx: object }).wx, {
    request: backEnd,
    onNetworkStatusChange: vi.fn(),
    offNetworkStatusChange: vi.fn(),
    showToast: ({ title }: { title: string }) => toasts.push(title),
    connectSocket: ({ url }: { url: string }) => {
      const task = new Task(url);
      tasks.push(task);
      return task as unknown as SocketTask;
    },
  });
});

let leave = (): void => undefined;

afterEach(() => {
  // An open page would reconnect during a later test.
  leave();
  vi.useRealTimers();
});

let compiled: string;

// By WeChat's own compiler of WXML.
beforeAll(() => void (compiled = simulate.load(PAGE, { compiler: 'official', rootPath: join(MINI_PROGRAM.folder, '..') })), 60_000);

function open(player = '') {
  // Parameters of a page's address arrive percent-encoded.
  const page = simulate.render(compiled, { room: encodeURIComponent(ROOM), player });
  const parent = document.createElement('div');
  page.attach(parent);
  leave = () => page.detach();
  const find = (selector: string): { dom: Element; dispatchEvent(name: string, more?: object): void } => page.querySelector(selector) as never;
  return { page, find, text: () => parent.textContent ?? '' };
}

async function inRoom() {
  const opened = open();
  await vi.waitFor(() => expect(tasks).toHaveLength(1));
  const task = tasks[0]!;
  task.on['Open']!({});
  task.say(server.welcome);
  return { ...opened, task };
}

test.each([MINI_PROGRAM, WEB_PAGE])('$folder/$file is made of these sources', async (example) => {
  const folder = mkdtempSync(join(tmpdir(), 'room-'));
  await bundle(example, folder);
  const made = readFileSync(join(folder, example.file), 'utf8');
  expect(readFileSync(join(example.folder, example.file), 'utf8') === made, 'run npm run examples').toBe(true);
});

test('the page plays the room, and shows what is said and given', async () => {
  const { page, find, text, task } = await inRoom();
  expect(page.data['src']).toBe('https://e1.example/live/r9.flv?token=t&hevc=12');
  expect(find('.video').dom.tagName.toLowerCase()).toBe('wx-live-player');
  expect(task.url).toBe('wss://e1.example/ws');
  expect(task.sent[0]).toMatchObject({ t: 'hello', room: ROOM, token: 't1' });
  const u = { id: 'a', n: 'Mei' };
  const gift = (id: string, n: number): object => ({ t: 'gift', id, o: 7, ts: 0, u, g: 'rose', n, combo: 'g1' });
  task.say({ t: 'b', o: 8, m: [{ t: 'chat', id: 'k-6', o: 6, ts: 0, u, x: '<b>hi</b>' }, gift('g1', 1), gift('g2', 2)], s: { on: 12, like: 34, lps: 0, v: 8 } });
  expect(text()).toContain('<b>hi</b>');
  expect(text()).toContain('12 here · 34 likes');
  expect(text()).toContain('gives 2 × rose');
  expect(text()).not.toContain('gives 1 × rose');
  task.say({ t: 'b', o: 9, m: [{ t: 'del', id: 'k-9', o: 9, ts: 0, ids: ['k-6'] }] });
  expect(text()).not.toContain('hi');
});

test('what is written, liked and given goes to the room', async () => {
  const { page, find, task } = await inRoom();
  find('.draft').dispatchEvent('input', { detail: { value: ' hello ' } });
  find('.draft').dispatchEvent('confirm');
  find('.like').dispatchEvent('tap');
  find('.rose').dispatchEvent('tap');
  await vi.waitFor(() => expect(task.sent.map((frame) => frame['t'])).toEqual(['hello', 'chat', 'like', 'gift']));
  expect(task.sent[1]).toMatchObject({ x: 'hello' });
  expect(orders[0]).toEqual({ room: ROOM, gift: 'rose', count: 1 });
  expect(task.sent[3]).toMatchObject({ g: 'rose', n: 1, auth: 'signed' });
  expect(page.data['coins']).toBe(990);
  task.say({ t: 'err', c: task.sent[1]!['c'], code: 'slow_mode' });
  find('.rose').dispatchEvent('tap');
  await vi.waitFor(() => expect(toasts).toEqual(['Not so fast', 'no coins left']));
});

test('a pause is explained, and nothing is shown twice', async () => {
  const { text, task } = await inRoom();
  vi.useFakeTimers();
  task.say(server.batch);
  task.on['Close']!({ code: 1006 });
  await vi.advanceTimersByTimeAsync(600);
  expect(text()).toContain('The chat connection was lost.');
  tasks[1]!.on['Open']!({});
  tasks[1]!.say(server.anew);
  await vi.advanceTimersByTimeAsync(0);
  expect(text()).not.toContain('connection');
  expect(text().match(/hello/g)).toHaveLength(1);
});

test('answers are read as they come, by whole characters', () => {
  const parts: string[] = [];
  const heads: unknown[] = [];
  let options: RequestOptions | undefined;
  let chunk: (chunk: { data: ArrayBuffer }) => void = () => undefined;
  const task: RequestTask = { abort: vi.fn(), onHeadersReceived: () => undefined, onChunkReceived: (listener) => (chunk = listener) };
  const request = (asked: RequestOptions): RequestTask => ((options = asked), task);
  const end = vi.fn();
  const stop = postsOf({ request })('https://e1.example/sse/live/a', '{}', { head: (...head) => heads.push(head), part: (text) => parts.push(text), end });
  const bytes = new TextEncoder().encode('data: "你好"\n\n{"t":"ok"}');
  for (const part of [bytes.slice(0, 8), bytes.slice(8, 15), bytes.slice(15)]) chunk({ data: part.buffer as ArrayBuffer });
  options!.success({ statusCode: 429, header: { 'Retry-After': '3', 'Content-Type': 'text/plain' }, data: '' });
  options!.complete();
  expect(parts.join('')).toBe('data: "你好"\n\n{"t":"ok"}');
  expect([heads, end.mock.calls.length]).toEqual([[[429, 'text/plain', 3]], 1]);
  stop();
  expect(task.abort).toHaveBeenCalledOnce();
});

test('it comes again after an error, and plays again after a loss', async () => {
  const { page, find, task } = await inRoom();
  vi.useFakeTimers();
  task.on['Error']!({});
  task.on['Close']!({ code: 1006 });
  await vi.advanceTimersByTimeAsync(1000);
  expect(tasks).toHaveLength(2);
  const { src } = page.data as { src: string };
  find('.video').dispatchEvent('statechange', { detail: { code: -2301 } });
  await vi.advanceTimersByTimeAsync(100);
  expect(page.data['src']).toBe('');
  await vi.advanceTimersByTimeAsync(2000);
  expect(page.data['src']).toBe(src);
  page.detach();
  expect(vi.getTimerCount()).toBe(0);
});

test.each(['error', 'ended'])('the video form plays MPEG-TS HLS, and again after %s', async (event) => {
  const { page, find } = open('video');
  const src = 'https://e1.example/live/r9/ts.m3u8?token=t';
  await vi.waitFor(() => expect(page.data['src']).toBe(src));
  expect(find('.video').dom.tagName.toLowerCase()).toBe('wx-video');
  vi.useFakeTimers();
  find('.video').dispatchEvent(event);
  await vi.advanceTimersByTimeAsync(100);
  expect(page.data['src']).toBe('');
  await vi.advanceTimersByTimeAsync(2000);
  expect(page.data['src']).toBe(src);
});

test('a poll is shown, counted and removed', async () => {
  const { find, text, task } = await inRoom();
  const set = (o: number, v: string): object => ({ t: 'b', o, m: [{ t: 'set', id: `k-${o}`, o, ts: 0, k: 'card.p1', v }] });
  const card = { id: 'p1', kind: 'poll', title: 'Which tea?', buttons: [{ label: 'Green', option: '0' }] };
  task.say({ ...set(1, JSON.stringify(card)), n: { p1: { v: 3, by: { 0: 3 } } } });
  expect(text()).toContain('Green · 3');
  find('.choice').dispatchEvent('tap');
  await vi.waitFor(() => expect(task.sent.at(-1)).toMatchObject({ t: 'count', k: 'p1', opt: '0' }));
  task.say(set(2, ''));
  expect(text()).not.toContain('Which tea?');
});

test("a product of the studio shows its price, and keys that are no cards are ignored", async () => {
  const { find, text, task } = await inRoom();
  const setClipboardData = vi.fn();
  Object.assign((globalThis as unknown as { wx: object }).wx, { setClipboardData });
  const product = { kind: 'product', title: 'Oolong', price: '¥90', url: 'https://shop.example/oolong' };
  const keys = { 'host': 'Mei', 'card.broken': '{', 'card.host.product': JSON.stringify(product) };
  task.say({ t: 'b', o: 3, m: Object.entries(keys).map(([k, v], at) => ({ t: 'set', id: `k-${at}`, o: at + 1, ts: 0, k, v })) });
  expect(text()).toMatch(/Mei.*Oolong.*¥90.*Buy/s);
  find('.choice').dispatchEvent('tap');
  await vi.waitFor(() => expect(setClipboardData).toHaveBeenCalledWith({ data: product.url }));
});

test.each([200, 500])('a page that is left before the back-end responds %i opens nothing', async (statusCode) => {
  const requests: Asked[] = [];
  Object.assign((globalThis as unknown as { wx: object }).wx, { request: (asked: Asked) => requests.push(asked) });
  vi.useFakeTimers();
  open().page.detach();
  requests[0]!.success({ statusCode, data: { play: { flv: 'https://e1.example/live/r9.flv' }, ws: 'wss://e1.example/ws', token: 't1' } });
  await vi.advanceTimersByTimeAsync(60_000);
  expect([tasks.length, requests.length, vi.getTimerCount()]).toEqual([0, 1, 0]);
});

test('a refund updates the wallet', async () => {
  const { page, text, task } = await inRoom();
  task.say({ t: 'b', o: 9, m: [{ t: 'app', id: 'k-9', ts: 0, k: 'notice', to: 'u', d: { text: '10 coins refunded' } }] });
  await vi.waitFor(() => expect(text()).toContain('1000 coins'));
  expect(text()).toContain('10 coins refunded');
  page.detach();
});

test('a socket that opens after it was closed is closed again', () => {
  const [task, events] = [new Task(''), { opened: vi.fn(), text: vi.fn(), closed: vi.fn() }];
  const close = vi.spyOn(task, 'close').mockImplementation(() => undefined);
  socketsOf({ connectSocket: () => task as unknown as SocketTask })('wss://e1.example/ws', events).close();
  task.on['Open']!({});
  expect([close.mock.calls.length, events.opened.mock.calls.length]).toEqual([2, 0]);
});

test("an event stream outlasts WeChat's default timeout, and other requests keep it", () => {
  const timeouts: (number | undefined)[] = [];
  const task: RequestTask = { abort: vi.fn(), onHeadersReceived: vi.fn(), onChunkReceived: vi.fn() };
  const post = postsOf({ request: ({ timeout }) => (timeouts.push(timeout), task) });
  const socket = openByHttp(post, 'https://e1.example/sse/live/a', { opened: vi.fn(), text: vi.fn(), closed: vi.fn() });
  socket.send('{"t":"hello"}');
  socket.send('{"t":"chat","c":"1","x":"hi"}');
  expect(timeouts).toEqual([86_400_000, undefined]);
});

test('a late event of the player does not restart its reports', () => {
  vi.useFakeTimers();
  const request = vi.fn();
  const qoe = new LivePlayerQoe({ request });
  qoe.start('https://e1.example/live/r9.flv');
  qoe.destroy();
  qoe.stateChanged({ code: 2004 });
  expect([request.mock.calls.length, vi.getTimerCount()]).toEqual([0, 0]);
});

test('reports continue when a hidden page plays again', () => {
  vi.useFakeTimers();
  const request = vi.fn();
  const qoe = new LivePlayerQoe({ request });
  qoe.start('https://e1.example/live/r9.flv');
  qoe.stop();
  qoe.stateChanged({ code: 2004 });
  expect(request).toHaveBeenCalledOnce();
  qoe.destroy();
});
