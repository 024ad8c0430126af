// @vitest-environment jsdom
/** When the element loads its frame, and whose messages it responds to. */
import { afterEach, expect, test, vi } from 'vitest';
import { REQUEST, RESPONSE } from '../page/token-sources';
import { TidewaterRoom } from './index';

const EDGE = 'https://e1.example';
const tokenOf = (sub: string, exp: number): string => `h.${btoa(JSON.stringify({ sub, exp }))}.s`;

async function mount(attributes: Record<string, string>) {
  const element = new TidewaterRoom();
  for (const [name, value] of Object.entries({ edge: EDGE, room: 'live/a', ...attributes })) element.setAttribute(name, value);
  document.body.append(element);
  await Promise.resolve();
  const frame = element.shadowRoot!.querySelector('iframe')!;
  // jsdom gives a frame in a shadow root no window.
  const postMessage = vi.fn();
  Object.defineProperty(frame, 'contentWindow', { value: Object.assign(new MessageChannel().port1, { postMessage }) });
  const send = (data: object, origin = EDGE): boolean => dispatchEvent(Object.assign(new Event('message'), { data, origin, source: frame.contentWindow }));
  return { element, frame, postMessage, send };
}

afterEach(() => document.body.replaceChildren());

test("the token is in the frame's fragment, which no server sees", async () => {
  const url = new URL((await mount({ token: 'secret', lang: 'zh' })).frame.src);
  expect([url.pathname, url.search.includes('secret'), url.searchParams.get('lang')]).toEqual(['/watch/live/a', false, 'zh']);
  expect(new URLSearchParams(url.hash.slice(1)).get('token')).toBe('secret');
});

test("a newer token keeps the frame, and another user's replaces it", async () => {
  const { element, frame, postMessage } = await mount({ token: tokenOf('ann', 1) });
  element.setAttribute('token', tokenOf('ann', 2));
  expect([frame.isConnected, postMessage.mock.lastCall]).toEqual([true, [{ type: RESPONSE, token: tokenOf('ann', 2), room: 'live/a' }, EDGE]]);
  element.setAttribute('token', tokenOf('bob', 2));
  await Promise.resolve();
  expect([frame.isConnected, element.shadowRoot!.querySelectorAll('iframe').length]).toEqual([false, 1]);
});

test('only the edge gets a token or starts a payment', async () => {
  const { element, postMessage, send } = await mount({});
  const [renew, order] = [vi.fn(() => 'newer'), vi.fn(() => Promise.reject(new Error('No coins')))];
  element.handlers = { renew, order };
  const requests = [{ type: REQUEST }, { type: 'tidewater:call', id: 1, handler: 'order', argument: {} }];
  for (const request of requests) send(request, 'https://other.example');
  expect([renew.mock.calls, order.mock.calls]).toEqual([[], []]);
  for (const request of requests) send(request);
  await vi.waitFor(() => expect(postMessage.mock.calls.slice(1).map(([message]) => message as unknown)).toMatchObject([{ token: 'newer' }, { id: 1, error: 'No coins' }]));
});
