import { expect, test } from 'vitest';
import type { Event } from '../api';
import { casesOf } from './queue';

const report = (at: number, room: string, message: string | null, author: string | null = null) =>
  ({ id: `e${at}`, at_ms: at, room, user: `u${at}`, detail: { reason: 'spam', note: null, message, author, text: author && 'hi' } }) as unknown as Event;

test('reports of one message are one case, and the newest is first', () => {
  const cases = casesOf([report(1, 'a/a', 'm', 'bob'), report(2, 'a/b', 'm', 'eve'), report(3, 'a/a', 'm')]);
  expect(cases.map(({ room, author, atMs, reports }) => [room, author, atMs, reports.length])).toEqual([['a/a', 'bob', 3, 2], ['a/b', 'eve', 2, 1]]);
});

test('a further report reopens the case of a room, but not that of a message', () => {
  const idAfter = (count: number, message: string | null) => casesOf([report(1, 'a/a', message), report(2, 'a/a', message)].slice(0, count))[0]!.id;
  expect([idAfter(1, null) === idAfter(2, null), idAfter(1, 'm') === idAfter(2, 'm')]).toEqual([false, true]);
});
