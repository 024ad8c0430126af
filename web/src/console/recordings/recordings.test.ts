import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type { Recording, Recordings } from '../api';
import { staffLinks } from './links';
import { MAX_REQUESTS, queryOf, readPage } from './search';
import { auditAction, expiry, missingRanges, missingSummary } from './words';

beforeEach(() => void vi.stubEnv('TZ', 'Asia/Shanghai'));
afterEach(() => void vi.unstubAllEnvs());

test('a search has the fields that are filled in, and includes its last day', () => {
  const query = (fields: Record<string, string>): object | null => {
    const found = queryOf(new URLSearchParams(fields));
    return found && Object.fromEntries(found);
  };
  expect(query({ room: ' ', title: '', since: '' })).toEqual({});
  expect(query({ room: ' shop/r9', title: 'a&b', hold: 'on' })).toEqual({ room: 'shop/r9', title: 'a&b', hold: 'true' });
  expect(query({ since: '2026-03-01', until: '2026-03-01' })).toEqual({ since: '2026-02-28T16:00:00.000Z', until: '2026-03-01T16:00:00.000Z' });
  expect(query({ since: '2026-03-02', until: '2026-03-01' })).toBeNull();
});

test('a page is joined from short and empty responses', async () => {
  const [lengths, queries] = [[0, 20, 5], [] as string[]];
  const page = await readPage(new URLSearchParams('hold=true'), null, async (query) => {
    queries.push(query.toString());
    return { recordings: Array.from({ length: lengths.shift() ?? 0 }, () => ({}) as Recording), next: `c${queries.length}` };
  });
  expect(queries).toEqual(['hold=true&limit=25', 'hold=true&limit=25&after=c1', 'hold=true&limit=5&after=c2']);
  expect([page.recordings.length, page.next]).toEqual([25, 'c3']);
});

test('a long run of empty responses ends with a cursor', async () => {
  const get = vi.fn(async (): Promise<Recordings> => ({ recordings: [], next: 'more' }));
  expect(await readPage(new URLSearchParams(), 'first', get)).toEqual({ recordings: [], next: 'more' });
  expect(get).toHaveBeenCalledTimes(MAX_REQUESTS);
});

test('missing ranges are summed by cause', () => {
  const start = Date.parse('2026-03-01T12:00Z');
  const missing = ([['lost', 400], ['off', 120_000], ['lost', 4_000]] as const).map(([reason, ms]) => ({ reason, start_unix_ms: start, end_unix_ms: start + ms }));
  expect(missingSummary({ missing: [], gaps: 0 })).toBe('');
  expect(missingSummary({ missing, gaps: 3 })).toBe('5 s lost, 2 min paused');
  expect(missingSummary({ missing, gaps: 30 })).toBe('30 ranges; at least 5 s lost, 2 min paused');
  expect(missingRanges({ missing })[0]).toEqual(['2026-03-01 20:00:00', '1 s lost']);
});

test('a recording without an expiry is held, kept or unknown', () => {
  const cases = [{ hold: true, state: 'ready' }, { hold: false, state: 'ready' }, { hold: false, state: 'unreadable' }] as const;
  expect(cases.map((one) => expiry({ ...one, expires_unix_ms: null }))).toEqual(['not while on hold', 'never', '–']);
});

test('audit entries name the values that were set', () => {
  expect(auditAction({ action: 'update', detail: { title: 'Sale', visibility: null } })).toBe('Changed: title “Sale”, visibility as its room');
  expect(auditAction({ action: 'expire', detail: { bytes: 2_500_000_000 } })).toBe('Expired: 2.5 GB');
  expect(auditAction({ action: 'newer', detail: {} })).toBe('newer');
});

test('links for staff keep the prefix of the edge, and need a token for a private recording', () => {
  const recording = { room: 'shop/r9', broadcast: 42, visibility: 'private' } as const;
  const play = { hls: 'https://example.org/tv/shop/r9.m3u8', flv: '', wsflv: '' };
  const base = 'https://example.org/tv/shop/r9/replay';
  expect(staffLinks(recording, { play: { ...play, hls: `${play.hls}?token=t` }, token: 't' })).toEqual({ page: `${base}?broadcast=42#token=t`, mp4: `${base}/42.mp4?token=t` });
  expect(staffLinks({ ...recording, visibility: 'public' }, { play })).toEqual({ page: `${base}?broadcast=42`, mp4: `${base}/42.mp4` });
  expect(staffLinks(recording, { play })).toContain('auth.token_secret');
});
