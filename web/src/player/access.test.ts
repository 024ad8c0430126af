import { expect, test } from 'vitest';

import { takeRenewal, takeToken } from './access';
import { endpoints, withToken } from './room';

const room = { app: 'live', name: 'c' };

function page(href: string, kept = new Map<string, string>()) {
  const location = { href };
  return {
    location,
    history: { replaceState: (_: unknown, __: string, url?: string | URL | null) => void (location.href = String(url)) },
    sessionStorage: { getItem: (key: string) => kept.get(key) ?? null, setItem: (key: string, value: string) => void kept.set(key, value) },
  };
}

test('the token leaves the address and stays with the tab', () => {
  const kept = new Map<string, string>();
  const opened = page('https://e/watch/live/c?protocol=hls#token=a.b.c', kept);
  expect(takeToken(room, opened)).toBe('a.b.c');
  expect(opened.location.href).toBe('https://e/watch/live/c?protocol=hls');
  expect(takeToken(room, page('https://e/watch/live/c', kept))).toBe('a.b.c');
  expect(takeToken({ app: 'live', name: 'd' }, page('https://e/watch/live/d', kept))).toBeNull();
  expect(takeToken(room, page('https://e/watch/live/c?token=x', kept))).toBe('x');
  expect(['#token=', ''].map((hash) => takeToken(room, page(`https://e/watch/live/c${hash}`, kept)))).toEqual([null, null]);
});

test('the source of new tokens stays with the tab until another link brings a token', () => {
  const kept = new Map<string, string>();
  const opened = page('https://e/watch/live/c#token=a&renew=https://app.example', kept);
  expect([takeRenewal(room, opened).get('renew'), takeToken(room, opened)]).toEqual(['https://app.example', 'a']);
  expect(opened.location.href).toBe('https://e/watch/live/c');
  expect(takeRenewal(room, page('https://e/live/c/replay', kept)).get('renew')).toBe('https://app.example');
  expect(takeRenewal(room, page('https://e/watch/live/c#token=b', kept)).get('renew')).toBeNull();
  expect(takeRenewal(room, page('https://e/watch/live/c', kept)).get('renew')).toBeNull();
});

test('a newer token replaces one in a URL, and is never added', () => {
  expect(withToken('https://e/a.m3u8?token=old&_HLS_msn=4', '$1 b')).toBe('https://e/a.m3u8?token=%241%20b&_HLS_msn=4');
  expect(withToken('https://cdn/a.m4s?cdn_token=x', 'b')).toBe('https://cdn/a.m4s?cdn_token=x');
});

test('streams are asked for with the token', () => {
  expect(endpoints(room, 'https://e', 'a.b')).toEqual({
    hls: 'https://e/live/c.m3u8?token=a.b',
    flv: 'https://e/live/c.flv?token=a.b',
    wsflv: 'wss://e/live/c.flv?token=a.b',
    stream: 'wss://e/live/c/stream?token=a.b',
    whep: 'https://e/whep/live/c?token=a.b',
  });
});
