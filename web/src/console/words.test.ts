import { expect, test } from 'vitest';

import { picture, rate } from '../page/figures';
import type { Node, Room } from './api';
import { duration, health, linkNotes, milliseconds, notes, taskState } from './words';

const node = (id: string, state: Node['state']): Node => ({
  id, state, roles: [], region: 'eu', rooms: 0, viewers: null, cpu_permille: null, egress_bps: null, address: '', log: 1, render: 1,
});
const room = (more: Partial<Room>): Room => ({ room: 'live/a', home: 'o1', ingest: null, epoch: 1, warnings: [], ...more });

test('figures are short', () => {
  expect([rate(2_480_000), rate(950_000_000), rate(900), rate(null)]).toEqual(['2.5 Mbit/s', '950 Mbit/s', '900 bit/s', '–']);
  expect([duration(5), duration(3_720), duration(200_000), duration(86_460), duration(undefined)]).toEqual(['5 s', '1 h 2 min', '2 d 7 h', '1 d', '–']);
});

test('the worst is said first', () => {
  const say = (leader: string | null, ...nodes: Node[]): string => health({ leader, nodes }).text;
  expect(say('o1', node('o1', 'up'), node('o2', 'down'), node('o3', 'draining'))).toBe('Down: o2');
  expect(say('o1', node('o1', 'up'), node('o3', 'draining'))).toBe('Draining: o3');
  const stopped = (role: string): Node => ({ ...node('n2', 'down'), roles: [role], stopped: true });
  expect([say('o1', node('o1', 'up'), stopped('edge')), say('o1', stopped('control'))]).toEqual(['The node is up', 'Down: n2']);
  expect(say(null, node('o1', 'up'))).toContain('No leader');
  expect(say('o1', node('o1', 'up'), node('o2', 'up'))).toBe('All 2 nodes are up');
});

test('a target says why it fails', () => {
  const target = { id: 'a', url: 'rtmp://h/live', bytes: 2_500_000, since_unix_ms: 1_000 };
  expect(taskState({ ...target, state: 'live' }, 61_000)).toBe('live for 1 min, 2.5 MB');
  expect(taskState({ ...target, state: 'failed', reason: 'refused: no' }, 61_000)).toBe('failed: refused: no');
  expect(taskState(target, 61_000)).toBe('home is not responding');
});

test('a room says what its stream is and lacks', () => {
  const video = { codec: 'h264', profile: '', width: 1280, height: 720, fps_milli: 29_970 };
  const warned = room({ stream: { video, warnings: ['slow keys'] }, advice: 'more' });
  expect([picture(warned), picture(room({}))]).toEqual(['1280×720 30 fps', '–']);
  expect(notes(warned)).toEqual(['slow keys', 'more']);
  const warnings = ['more', 'less'].map((text) => ({ code: text, text, severity: 'warning' as const }));
  expect(notes({ ...warned, warnings })).toEqual(['more', 'less', 'slow keys']);
});

test('notes on links name what the table leaves out', () => {
  expect([milliseconds(420), milliseconds(182_400)]).toEqual(['0.4 ms', '182 ms']);
  expect(linkNotes({ links: [], total: 0, missing: [] })).toBe('');
  const older = ['e1', 'e2', 'e3', 'e4'].map((id) => ({ node: id, reason: 'older_release' as const }));
  expect(linkNotes({ links: [], total: 2000, missing: [...older, { node: 'o2', reason: 'down' }] })).toBe(
    'The worst 0 of 2,000. No report from 4 nodes: older release. No report from o2: down.',
  );
});
