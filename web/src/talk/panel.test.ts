// @vitest-environment jsdom
/** The panel in the page's own markup, with frames that a real server wrote (`tests/it/chat/frames.rs`). */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

import { afterEach, beforeEach, expect, test, vi } from 'vitest';

import type { RoomClient } from './client';
import { openPanel } from './panel';
import server from './server-frames.json';

/** A browser's WebSocket whose other end is the test. */
class FakeWebSocket {
  static last: FakeWebSocket;
  readonly sent: string[] = [];
  onopen: () => void = () => undefined;
  onmessage: (message: { data: string }) => void = () => undefined;
  onclose: (close: { code: number }) => void = () => undefined;
  constructor() {
    FakeWebSocket.last = this;
  }
  send(text: string): void {
    this.sent.push(text);
  }
  close(): void {}
}

let client: RoomClient;
const site = { protocol: null, checkout: null as string | null, sellsGifts: false };

const say = (frame: object): void => FakeWebSocket.last.onmessage({ data: JSON.stringify(frame) });
const element = <T extends HTMLElement>(id: string): T => document.getElementById(id) as T;
const texts = (): string[] => [...document.querySelectorAll('.talk-what')].map((what) => what.textContent ?? '');

beforeEach(() => {
  vi.useFakeTimers();
  vi.stubGlobal('WebSocket', FakeWebSocket);
  vi.stubGlobal('ResizeObserver', class { observe(): void {} });
  vi.stubGlobal('matchMedia', () => ({ matches: true }));
  document.documentElement.innerHTML = readFileSync(join(import.meta.dirname, '../../watch.html'), 'utf8');
  client = openPanel({ app: 'live', name: 'frames' }, { server: 'https://e1.example', token: null, site: Promise.resolve(site) });
  FakeWebSocket.last.onopen();
  say(server.welcome);
  say(server.batch);
});

afterEach(() => {
  client.close();
  vi.useRealTimers();
  vi.unstubAllGlobals();
});

test('gifts lead to the checkout, and are hidden where they can only be refused', () => {
  const offered = (changes: Partial<typeof site>) => {
    Object.assign(site, changes);
    say({ ...server.welcome, may: ['chat', 'gift'] });
    return element('talk-gifts').querySelectorAll('button');
  };
  const open = vi.spyOn(window, 'open').mockReturnValue(null);
  expect(offered({ sellsGifts: true })).toHaveLength(0);
  offered({ checkout: 'https://shop.example/pay?from=live' })[0]!.click();
  expect(Object.fromEntries(new URL(open.mock.calls[0]![0]!).searchParams)).toEqual({ from: 'live', room: 'live/frames', user: server.welcome.uid, gift: 'rose', count: '1' });
  offered({ checkout: null, sellsGifts: false })[0]!.click();
  expect(FakeWebSocket.last.sent.filter((text) => text.includes('"t":"gift"'))).toHaveLength(1);
});

test('a resumed chat goes on', () => {
  FakeWebSocket.last.onclose({ code: 1006 });
  expect(element<HTMLInputElement>('talk-text').disabled).toBe(false);
  vi.advanceTimersByTime(600);
  FakeWebSocket.last.onopen();
  say(server.resumed);
  expect(texts()).toEqual(['hello', 'while you were away']);
  expect(element('talk-note').textContent).toBe('');
  vi.advanceTimersByTime(5_000);
  expect(element('talk-note').textContent).toBe('');
});

test('a pause is explained until it ends', () => {
  FakeWebSocket.last.onclose({ code: 4004 });
  vi.advanceTimersByTime(1_000);
  expect(element('talk-note').textContent).toMatch(/^The chat of this room is not open yet\. Next try in 1[45] s\.$/);
  vi.advanceTimersByTime(16_000);
  FakeWebSocket.last.onopen();
  say(server.anew);
  expect(texts()).toEqual(['hello', 'while you were away']);
  expect(element('talk-note').textContent).toBe('');
});

test('a closed chat says why', () => {
  FakeWebSocket.last.onclose({ code: 4005 });
  vi.advanceTimersByTime(0);
  expect(element('talk-note').textContent).toContain('You were removed from this chat.');
  expect(element<HTMLInputElement>('talk-text').disabled).toBe(true);
});

test('refused text is explained and back in the box', async () => {
  const box = element<HTMLInputElement>('talk-text');
  box.value = 'odd';
  element('talk-form').dispatchEvent(new Event('submit', { cancelable: true }));
  const { c } = JSON.parse(FakeWebSocket.last.sent.at(-1) ?? '') as { c: string };
  say({ ...server.unreadable, c });
  await vi.advanceTimersByTimeAsync(0);
  expect([box.value, element('talk-note').textContent]).toEqual(['odd', 'That cannot be shown.']);
});

test('a late response to an earlier message leaves the reason of a refusal', async () => {
  const [first, second] = ['one', 'two'].map((text) => {
    element<HTMLInputElement>('talk-text').value = text;
    element('talk-form').dispatchEvent(new Event('submit', { cancelable: true }));
    return (JSON.parse(FakeWebSocket.last.sent.at(-1) ?? '') as { c: string }).c;
  });
  // The edge refuses at once; acceptance comes from the room's home.
  say({ ...server.unreadable, c: second });
  say({ t: 'ok', c: first, id: 'k-9', f: 'full' });
  await vi.advanceTimersByTimeAsync(0);
  expect(element('talk-note').textContent).toBe('That cannot be shown.');
});

test('a pinned text appears', () => {
  say(server.pinned);
  expect(element('talk-pin').textContent).toBe('be kind');
});

const receive = (item: object): void => say({ ...server.pinned, m: [{ ...server.pinned.m[0], ...item }] });

test('web addresses in a pinned text are links, and the rest stays text', () => {
  const text = '<b>Sale</b> https://shop.example/tea?a=1&b=2. 请看http://shop.example/cha，javascript:alert(1)';
  receive({ v: text });
  const links = [...element('talk-pin').querySelectorAll('*')].map((link) => [link.getAttribute('href'), link.getAttribute('rel')]);
  expect(links).toEqual(['https://shop.example/tea?a=1&b=2', 'http://shop.example/cha'].map((href) => [href, 'noopener noreferrer']));
  expect(element('talk-pin').textContent).toBe(text);
});

test('a badge of a profile does not pass for a role', () => {
  receive({ t: 'chat', x: 'hi', u: { id: 'm', r: 'mod', lv: 3, p: { badges: ['Host'] } } });
  const badges = [...document.querySelectorAll('.talk-line:last-child .talk-badge')].map(({ className, textContent }) => [className, textContent]);
  expect(badges).toEqual([['talk-badge mod', 'Mod'], ['talk-badge level', 'Lv 3'], ['talk-badge', 'Host']]);
});

test('a new member has joined', () => {
  receive({ t: 'join', u: { id: 'u9', n: 'Mei' } });
  expect(document.querySelector('.talk-line:last-child')?.textContent).toBe('Mei joined');
});

test('a moderator lists sanctions and lifts one', async () => {
  const respond = async (response: object): Promise<object> => {
    const request = JSON.parse(FakeWebSocket.last.sent.at(-1) ?? '') as { c: string };
    say({ ...response, c: request.c });
    await vi.advanceTimersByTimeAsync(0);
    return request;
  };
  const rows = (): string[] => [...document.querySelectorAll('#sanctions span')].map((row) => row.textContent);
  expect(element('talk-moderation').hidden).toBe(true);
  say({ ...server.welcome, may: ['chat', 'moderate'] });
  await vi.waitFor(() => expect(element('talk-moderation').hidden).toBe(false));
  element<HTMLDialogElement>('moderation').showModal = () => undefined;
  element('talk-moderation').click();
  const all = [{ uid: '<b>u</b>', a: 'mute', by: 'mod' }, { uid: '<b>u</b>', a: 'ban', by: 'host' }];
  expect(await respond({ t: 'ok', sanctions: { all } })).toMatchObject({ t: 'mod', a: 'list' });
  document.querySelector<HTMLElement>('#sanctions button')?.click();
  expect(await respond({ t: 'ok' })).toMatchObject({ a: 'unmute', uid: '<b>u</b>' });
  document.querySelector<HTMLElement>('#sanctions button')?.click();
  await respond({ t: 'err', code: 'forbidden' });
  expect(rows()).toEqual(['<b>u</b>Banned · No end · by the host']);
  expect(element('moderation-note').textContent).toBe('Your rank does not allow that.');
});
