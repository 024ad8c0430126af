import { expect, test } from 'vitest';

import type { Room } from '../api';
import { ORDERS, sorted } from './sort';

const room = (name: string, more: Partial<Room>): Room => ({ room: name, home: 'o1', ingest: null, epoch: 1, warnings: [], ...more });
const rooms = [room('d', {}), room('b', { viewers: 9 }), room('c', { viewers: 0, advice: 'more' }), room('a', { viewers: 9 })];

test.each([['name', 'abcd'], ['viewers', 'abcd'], ['warnings', 'cabd']])('by %s, rooms without a value come last', (order, expected) => {
  expect(sorted(rooms, ORDERS[order]!.value).map((it) => it.room).join('')).toBe(expected);
});
