/** What the page's own downloads tell about the link. */
import { afterEach, expect, test, vi } from 'vitest';
import { recentDownloadBps, recentRoundTripS } from './probe';

const SERVER = 'https://e1';
const file = (transferSize: number, requestStart: number, responseStart: number, responseEnd: number, name = `${SERVER}/assets/a.js`) => ({
  name,
  transferSize,
  requestStart,
  responseStart,
  responseEnd,
});
const loaded = (nowMs: number, ...files: object[]) => vi.stubGlobal('performance', { now: () => nowMs, getEntriesByType: () => files });

afterEach(() => vi.unstubAllGlobals());

test('files that share the link count together, without the round trip', () => {
  loaded(2_000, file(50_000, 0, 100, 1_050), file(50_000, 0, 150, 1_100));
  expect([recentDownloadBps(SERVER), recentRoundTripS(SERVER)]).toEqual([800_000, 0.1]);
});

test('a file that arrives at once after waiting behind another is not fast', () => {
  loaded(2_000, file(80_000, 0, 100, 900), file(20_000, 0, 1_099, 1_100));
  expect(recentDownloadBps(SERVER)).toBe(800_000);
});

test('a pause between two files is not slowness', () => {
  loaded(9_000, file(50_000, 0, 100, 200), file(50_000, 8_000, 8_100, 8_200));
  expect(recentDownloadBps(SERVER)).toBe(4_000_000);
});

test('small, cached, old and foreign files say nothing', () => {
  const foreign = file(50_000, 39_000, 39_010, 39_020, 'https://cdn/assets/a.js');
  loaded(40_000, file(900, 39_000, 39_010, 39_011), file(0, 39_000, 39_000, 39_001), file(50_000, 0, 100, 200), foreign);
  expect(recentDownloadBps(SERVER)).toBeNull();
});
