import { expect, test, vi } from 'vitest';
import { clipId, clock, Recordings, type AppEvent, type ChatPage } from './api';
import { ChatReplay } from './chat';

test('chat follows the playhead through pages and seeks', async () => {
  const all = [100, 101, 102, 500].map((s) => ({ at_ms: s * 1000, user: 'u' }));
  const chat = new ChatReplay(async (fromMs) => {
    const rest = all.filter((message) => message.at_ms >= fromMs);
    return { messages: rest.slice(0, 2), next: rest[2]?.at_ms ?? null };
  });
  const at = async (s: number): Promise<number[]> => (await chat.at(s * 1000)).map((message) => message.at_ms / 1000);
  expect(await at(99)).toEqual([]);
  expect(await at(102)).toEqual([100, 101, 102]);
  expect(await at(510)).toEqual([500]);
  expect(await at(100)).toEqual([100]);
});

test('clips have a span that the server takes', () => {
  expect(clipId(7, 1000.4, 3000.4)).toBe('7-1000-2000');
  expect(clipId(7, 3000, 1000)).toBeNull();
  expect(clipId(7, 0, 3_600_001)).toBeNull();
});

test('requests carry the token, links do not', () => {
  const recordings = new Recordings('https://example.org/tv/live/a', 't');
  expect(recordings.url('replays.json?after=3')).toBe('https://example.org/tv/live/a/replays.json?after=3&token=t');
  expect(recordings.page('?broadcast=3')).toBe('https://example.org/tv/live/a/replay?broadcast=3');
});

test('durations read as on a clock', () => {
  expect([0, 65_000, 7_265_000].map(clock)).toEqual(['0:00', '1:05', '2:01:05']);
});

test('a page of chat that a seek has overtaken is dropped', async () => {
  const pages: ((page: ChatPage) => void)[] = [];
  const chat = new ChatReplay(() => new Promise((resolve) => pages.push(resolve)));
  const calls = [chat.at(100_000), chat.at(500_000), chat.at(500_100)];
  const [early, late] = [{ at_ms: 90_000, user: 'a' }, { at_ms: 490_000, user: 'b' }];
  expect(pages).toHaveLength(2);
  pages[1]?.({ messages: [late], next: null });
  pages[0]?.({ messages: [early], next: 95_000 });
  await Promise.all(calls);
  expect(await chat.at(500_200)).toEqual([late]);
});

test('chat follows next across empty pages within one call', async () => {
  const message = { at_ms: 95_000, user: 'u' };
  const chat = new ChatReplay(async (fromMs) => (fromMs < 90_000 ? { messages: [], next: fromMs + 10_000 } : { messages: [message], next: null }));
  expect(await chat.at(100_000)).toEqual([message]);
});

test('application events arrive once at their time, and again after a seek', async () => {
  const all = [90, 101, 102, 500].map((s): AppEvent => ({ t: 'app', id: String(s), k: 'product', ts: s * 1000 }));
  const calls: string[] = [];
  const log = (name: string) => (items: readonly AppEvent[]) => void calls.push(`${name} ${items.map(({ id }) => id).join()}`);
  const fetchPage = async (fromMs: number): Promise<ChatPage> => {
    const rest = all.filter(({ ts }) => ts >= fromMs);
    return { messages: [], events: rest.slice(0, 2), next: rest[2]?.ts ?? null };
  };
  const chat = new ChatReplay(fetchPage, { items: log('items'), seeked: log('seeked') });
  for (const s of [100, 100.5, 102, 101.5, 103, 499, 500, 100, 101]) expect(await chat.at(s * 1000)).toEqual([]);
  expect(calls).toEqual(['seeked 90', 'items 101,102', 'seeked ', 'items 500', 'seeked 90', 'items 101']);
});

test('a search and a download name their span and their files', async () => {
  const [base, requests] = ['https://example.org/live/a', [] as string[]];
  const responses = [Response.json({}), new Response(null, { headers: { 'Tidewater-Files': '2' } }), new Response(null, { status: 403 })];
  vi.stubGlobal('fetch', async (url: string, init?: RequestInit) => (requests.push(`${init?.method ?? 'GET'} ${url}`), responses.shift()));
  try {
    const recordings = new Recordings(base, null);
    await recordings.replays(9, { fromMs: 0, toMs: 5.5 });
    expect(await recordings.files({ broadcast: 7, toMs: 5 })).toEqual([`${base}/replay/7.mp4?to=5`, `${base}/replay/7.mp4?to=5&file=2`]);
    await expect(recordings.files({ clip: '7-1-2' })).rejects.toMatchObject({ status: 403 });
    expect(requests).toEqual([`GET ${base}/replays.json?after=9&from=0&to=5`, `HEAD ${base}/replay/7.mp4?to=5`, `HEAD ${base}/clips/7-1-2.mp4`]);
  } finally {
    vi.unstubAllGlobals();
  }
});
