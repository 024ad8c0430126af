/** The change from one FLV connection to the next: every tag is delivered once, in order. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';

import type { ConnectionEvents } from './flv-connection';
import { CATCH_UP_MS, FlvSource, MAX_RETRIES, RETRY_MS } from './flv-source';

const HEADER = [0x46, 0x4c, 0x56, 1, 5, 0, 0, 0, 9, 0, 0, 0, 0];
const CONFIG = tag(0);

function tag(n: number): number[] {
  const data = Array.from({ length: 1 + ((n * 37) % 200) }, () => n);
  return [8 + (n % 2), 0, 0, data.length, 0, 0, n, 0, 0, 0, 0, ...data, 0, 0, 0, 11 + data.length];
}

const tags = (from: number, to: number): number[] => Array.from({ length: to - from + 1 }, (_, at) => tag(from + at)).flat();
const stream = (from: number, to: number): number[] => [...HEADER, ...CONFIG, ...tags(from, to)];

let connections: (ConnectionEvents & { url: string; isOpen: boolean })[];
let delivered: number[];
let ends: unknown[];
let source: FlvSource;

function open(): void {
  [connections, delivered, ends] = [[], [], []];
  source = new FlvSource('one', (fault) => ends.push(fault), (url, events) => {
    const connection = { ...events, url, isOpen: true };
    connections.push(connection);
    return () => (connection.isOpen = false);
  });
  source.open({ data: (bytes) => delivered.push(...new Uint8Array(bytes)), ended: () => ends.push('ended') });
}

const send = (at: number, bytes: number[]): unknown => connections[at]?.isOpen && connections[at].data(new Uint8Array(bytes));
const openUrls = (): string[] => connections.filter(({ isOpen }) => isOpen).map(({ url }) => url);

beforeEach(() => {
  vi.useFakeTimers();
  open();
});

afterEach(() => vi.useRealTimers());

test('any chunking and interleaving of two connections gives the same stream', () => {
  for (let seed = 1; seed <= 100; seed += 1) {
    let state = seed;
    const below = (limit: number): number => (state = (state * 48_271) % 2_147_483_647) % limit;
    open();
    send(0, stream(1, 10));
    source.moveTo('two');
    // The successor starts before or after the last delivered tag.
    const rests = [tags(11, 30), stream(1 + below(20), 40)];
    while (rests.some((rest) => rest.length > 0)) {
      const at = below(2);
      send(at, rests[at]!.splice(0, 1 + below(400)));
    }
    expect(delivered.join(), `seed ${seed}`).toBe(stream(1, 40).join());
    expect([openUrls(), vi.getTimerCount()]).toEqual([['two'], 0]);
  }
});

test('the old connection may end before its successor has caught up', () => {
  send(0, stream(1, 10));
  source.moveTo('two');
  connections[0]?.ended();
  send(1, stream(8, 12));
  expect([delivered, ends]).toEqual([stream(1, 12), []]);
});

test('a gap between the two ends the stream', () => {
  send(0, stream(1, 10));
  source.moveTo('two');
  connections[0]?.ended();
  send(1, stream(12, 14));
  vi.advanceTimersByTime(CATCH_UP_MS);
  expect([delivered, ends]).toEqual([stream(1, 10), ['ended']]);
});

test('a refused successor is retried a few times while the stream continues', () => {
  send(0, stream(1, 10));
  source.moveTo('two');
  for (let round = 0; round <= MAX_RETRIES; round += 1) {
    connections.at(-1)?.ended({ kind: 'busy', detail: '' });
    vi.advanceTimersByTime(RETRY_MS);
  }
  send(0, tags(11, 12));
  expect([connections.length, vi.getTimerCount(), openUrls()]).toEqual([MAX_RETRIES + 2, 0, ['one']]);
  expect([delivered, ends]).toEqual([stream(1, 12), []]);
});

test('close ends both connections', () => {
  send(0, stream(1, 10));
  source.moveTo('two');
  source.close();
  expect([openUrls(), vi.getTimerCount()]).toEqual([[], 0]);
});
