/** The order of a page of rooms. Those without a value come last, and equal ones are in order of their names. Pure. */
import { bitrate } from '../../page/figures';
import type { Room } from '../api';
import type { Text } from '../text';
import { notes } from '../words';

export const ORDERS: Readonly<Record<string, { name: Text; value: (room: Room) => number | undefined }>> = {
  name: { name: 'By name', value: () => undefined },
  viewers: { name: 'Most viewers', value: (room) => room.viewers },
  warnings: { name: 'Most warnings', value: (room) => notes(room).length },
  bitrate: { name: 'Highest bit rate', value: bitrate },
  lag: { name: 'Longest lag', value: (room) => room.lag_ms },
  uptime: { name: 'Longest live', value: (room) => room.uptime_s },
};

export function sorted(rooms: readonly Room[], value: (room: Room) => number | undefined): Room[] {
  return rooms.toSorted((one, other) => (value(other) ?? -1) - (value(one) ?? -1) || one.room.localeCompare(other.room));
}
