// @vitest-environment jsdom
import { expect, test } from 'vitest';

import type { Room } from './api';
import { SortedColumns, sorted } from './sort';

const room = (name: string, more: Partial<Room>): Room => ({ room: name, home: 'o1', ingest: null, epoch: 1, warnings: [], ...more });
const audio = (bitrate_bps: number): Partial<Room> => ({
  stream: { audio: { codec: 'aac', profile: '', sample_rate: 48_000, channels: 2, bitrate_bps }, warnings: [] },
});
const rooms = [
  room('b', { viewers: 9 }),
  room('a', { viewers: 9, lag_ms: 300, advice: 'shorter key intervals', ...audio(64_000) }),
  room('c', { viewers: 10, lag_ms: 4_000, ...audio(128_000) }),
];
const names = (list: readonly Room[]): string => list.map(({ room }) => room).join('');

test('rooms without a value come last in both directions', () => {
  expect(names(sorted(rooms, 'lag', false))).toBe('cab');
  expect(names(sorted(rooms, 'lag', true))).toBe('acb');
  expect(names(sorted(rooms, 'bitrate', false))).toBe('cab');
});

test('equal rooms stay in order of their names', () => {
  expect(names(sorted(rooms, 'viewers', false))).toBe('cab');
  expect(names(sorted(rooms, 'warnings', false))).toBe('abc');
});

test('a second click on a column reverses it', () => {
  const columns = document.createElement('tr');
  columns.innerHTML = '<th data-sort="room"><button></button></th><th data-sort="viewers"><button></button></th>';
  let changes = 0;
  const order = new SortedColumns(columns, () => (changes += 1));
  const [name, viewers] = columns.querySelectorAll('button');
  expect(names(order.sort(rooms))).toBe('cab');
  viewers?.click();
  expect(names(order.sort(rooms))).toBe('abc');
  name?.click();
  name?.click();
  expect(names(order.sort(rooms))).toBe('cba');
  expect(columns.querySelector('[data-sort=room]')?.getAttribute('aria-sort')).toBe('descending');
  expect(changes).toBe(3);
});
