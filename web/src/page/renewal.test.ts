/** When a page requests tokens, and from whom it takes them. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';

import { MAX_USELESS, TokenKeeper, type TokenSource } from './token-keeper';
import { fromEmbedder, parseOrigin, REQUEST, RESPONSE, TIMEOUT_MS } from './token-sources';

let issued = 0;
const tokenFor = (seconds: number): string => `e30.${Buffer.from(JSON.stringify({ exp: Date.now() / 1000 + seconds, name: '小美???', jti: issued++ })).toString('base64url')}.c2ln`;

async function keeperOf(first: string | null, source: TokenSource) {
  const [asked, taken] = [vi.fn(source), vi.fn()];
  const keeper = new TokenKeeper(first, asked, () => Date.now());
  keeper.subscribe(taken);
  await keeper.start();
  return { keeper, asked, taken };
}

beforeEach(() => void vi.useFakeTimers());
afterEach(() => vi.useRealTimers());

test.each([[3600, 3540], [20, 10]])('a token of %i s is renewed every %i s', async (lifeS, everyS) => {
  const { taken } = await keeperOf(tokenFor(lifeS), async () => tokenFor(lifeS));
  await vi.advanceTimersByTimeAsync(10 * everyS * 1000 - 500);
  expect(taken).toHaveBeenCalledTimes(9);
});

test('a missing or expired token is replaced before the page connects', async () => {
  for (const first of [null, tokenFor(-1)]) expect((await keeperOf(first, async () => 'new')).keeper.token).toBe('new');
});

test('an application that is down is asked until it responds, and one that refuses is not', async () => {
  const { asked, taken } = await keeperOf(tokenFor(100), () => Promise.reject(new Error('down')));
  await vi.advanceTimersByTimeAsync(600_000);
  asked.mockResolvedValueOnce(tokenFor(100)).mockResolvedValue(null);
  await vi.advanceTimersByTimeAsync(600_000);
  expect([taken.mock.calls.length, vi.getTimerCount()]).toEqual([1, 0]);
  expect(asked.mock.calls.length).toBeLessThan(35);
});

test('tokens that the server keeps rejecting are not requested for ever', async () => {
  const { keeper, asked } = await keeperOf(tokenFor(600), async () => tokenFor(600));
  keeper.subscribe(() => setTimeout(() => keeper.rejected(), 50));
  keeper.rejected();
  await vi.advanceTimersByTimeAsync(3_600_000);
  expect(asked).toHaveBeenCalledTimes(MAX_USELESS);
});

test('a preview with a fixed end is not requested for ever', async () => {
  const preview = tokenFor(100);
  await keeperOf(preview, async () => preview);
  await vi.advanceTimersByTimeAsync(600_000);
  expect(vi.getTimerCount()).toBe(0);
});

test('a sleep is noticed by the clock', async () => {
  const { taken } = await keeperOf(tokenFor(3600), async () => tokenFor(3600));
  vi.setSystemTime(Date.now() + 7_200_000);
  await vi.advanceTimersByTimeAsync(5_000);
  expect(taken).toHaveBeenCalledOnce();
});

test('a link names an origin and nothing else', () => {
  expect(['https://App.example', 'http://127.0.0.1:3000/'].map(parseOrigin)).toEqual(['https://app.example', 'http://127.0.0.1:3000']);
  const others = ['*', 'null', '', '/logout', 'https://a.example/logout', 'https://a.example?x', 'https://u:p@a.example', 'data:,', 'blob:https://a.example/'];
  expect(others.filter(parseOrigin)).toEqual([]);
});

test('only the parent window of the named origin supplies tokens, for this room', async () => {
  const [parent, offered, origin] = [{ postMessage: vi.fn() }, vi.fn(), 'https://app.example'];
  const page = Object.assign(new EventTarget(), { parent });
  const source = fromEmbedder(origin, 'live/c', offered, page as unknown as Window);
  const data = { type: RESPONSE, room: 'live/c', token: 'good' };
  const post = (other: object): boolean => page.dispatchEvent(Object.assign(new Event('message'), { source: parent, origin, data }, other));
  const token = source();
  expect(parent.postMessage.mock.calls).toEqual([[{ type: REQUEST, room: 'live/c' }, origin]]);
  const bad = { ...data, token: 'bad' };
  for (const other of [{ origin: `${origin}.net` }, { source: {} }, { data: { ...bad, room: 'live/d' } }, { data: { ...bad, token: 7 } }, { data: null }]) post({ data: bad, ...other });
  post({});
  expect([await token, offered.mock.calls]).toEqual(['good', []]);
  post({});
  expect(offered.mock.calls).toEqual([['good']]);
  await Promise.all([expect(source()).rejects.toThrow('did not respond'), vi.advanceTimersByTimeAsync(TIMEOUT_MS)]);
});
