// @vitest-environment jsdom
/** What the room list makes of a server's answer. */
import { describe, expect, test } from 'vitest';
import { Cards, hueOf, viewersText } from './cards';
import { MAX_SHOWN, readPush, readRooms } from './directory';

describe('the list', () => {
  test('is read, most watched first', () => {
    const entries = readRooms({
      rooms: [
        { room: 'live/b', state: 'grace', viewers: 1 },
        { room: 'live/a', state: 'live', viewers: 1 },
        { room: 'live/c', state: 'live', viewers: 9 },
      ],
    });
    expect(entries.map((entry) => entry.label)).toEqual(['live/c', 'live/a', 'live/b']);
    expect(entries[2]).toMatchObject({ state: 'grace', viewers: 1, url: 'watch/live/b' });
  });

  test('links nowhere else, whatever the answer says', () => {
    const entries = readRooms({ rooms: [{ room: 'live/a', url: 'javascript:alert(1)' }, { room: 'live/b', url: '//evil.example' }] });
    expect(entries.map((entry) => entry.url)).toEqual(['watch/live/a', 'watch/live/b']);
  });

  test('leaves out what makes no sense', () => {
    expect(readRooms({ rooms: [null, 1, {}, { room: '../x' }, { room: 'live/ok', viewers: 'many', state: 7 }] })).toEqual([
      { room: { app: 'live', name: 'ok' }, label: 'live/ok', state: 'live', viewers: null, url: 'watch/live/ok' },
    ]);
    for (const answer of [null, [], {}, { rooms: 'x' }]) expect(() => readRooms(answer)).toThrow(/no list of rooms/);
  });

  test('is bounded', () => {
    const rooms = Array.from({ length: MAX_SHOWN + 10 }, (_, i) => ({ room: `live/r${i}` }));
    expect(readRooms({ rooms })).toHaveLength(MAX_SHOWN);
  });
});

test('a card shows the current title as text, or the name', () => {
  const list = document.createElement('ul');
  const cards = new Cards(list);
  const headings = ['<i>Algebra</i>', ' ', undefined].map((title) => {
    cards.show(readRooms({ rooms: [{ room: 'live/a', title }] }));
    return list.querySelector('b')?.textContent;
  });
  expect(headings).toEqual(['<i>Algebra</i>', 'a', 'a']);
});

test('the RTMP server is told as it is', () => {
  expect(readPush({ push: 'rtmp://h:1936/live' })).toBe('rtmp://h:1936/live');
  expect(readPush({ push: 'rtmp://h/live', open_publishing: false })).toBeNull();
  expect([{}, { push: 1 }, { push: 'javascript:alert(1)' }, { push: 'rtmp://h/a b' }, null].map(readPush)).toEqual(Array(5).fill(null));
});

test('viewers are counted in words', () => {
  expect([null, 0, 1, 1_234].map((viewers) => viewersText(viewers, 'en'))).toEqual(['', '0 viewers', '1 viewer', '1.2K viewers']);
});

test('a room keeps its colour', () => {
  expect(hueOf('live/demo')).toBe(hueOf('live/demo'));
  expect(hueOf('live/demo')).not.toBe(hueOf('live/other'));
});
