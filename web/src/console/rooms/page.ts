/** One page of the active rooms, however many the cluster has. The API lists them by name, so a search is for a prefix. */
import { DEFAULT_APP, parseRoom } from '../../player/room';
import { call, orNull, type Rooms } from '../api';

export const PAGE = 100;

/** `search` is the beginning of `app/name`, or of a name in the app `live`. */
export async function readRooms(search: string, after: string | null): Promise<Rooms> {
  if (search === '') return call('GET /rooms', { query: { limit: PAGE, after } });
  const prefix = search.includes('/') ? search : `${DEFAULT_APP}/${search}`;
  // No name sorts before `0`.
  const first = prefix.endsWith('/') ? `${prefix}0` : prefix;
  if (parseRoom(first) === null) return { rooms: [], next: null };
  const [exact, { rooms, next }] = await Promise.all([
    after === null ? call('GET /rooms/{room}', { room: first }).catch(orNull) : null,
    call('GET /rooms', { query: { limit: PAGE, after: after ?? first } }),
  ]);
  return { rooms: [exact ?? [], rooms.filter(({ room }) => room.startsWith(prefix))].flat(), next: next?.startsWith(prefix) ? next : null };
}
