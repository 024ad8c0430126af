import { expect, test } from 'vitest';
import { clipId, clock, Recordings } from './api';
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
