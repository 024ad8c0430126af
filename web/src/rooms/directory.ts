/**
 * The list of rooms as the server tells it: fetched, checked, put in order.
 *
 * In: `GET /` with `Accept: application/json`, answered by
 * `{"rooms":[{"room":"live/demo","state":"live","viewers":3}],"push":"rtmp://host:1935/live"}`. Out: entries
 * that are safe to show and to link to, and where publishers push. Entries that make no sense are left out.
 */
import { parseRoom, roomLabel, watchPath, type Room } from '../player/room';

/** More rooms than this are not shown; the form below the list still reaches them. */
export const MAX_SHOWN = 500;

export interface Entry {
  readonly room: Room;
  readonly label: string;
  /** Absent if the room has none. */
  readonly title?: string;
  readonly state: 'live' | 'grace' | 'idle';
  /** Viewers in the whole cluster; null if the server does not say. */
  readonly viewers: number | null;
  /** The way to the player page, relative to the list. */
  readonly url: string;
}

export interface Directory {
  readonly entries: readonly Entry[];
  /** The RTMP server, as an encoder wants it; null if the server does not know one. */
  readonly push: string | null;
}

/** Asks the server; throws if there is no sensible answer. */
export async function fetchRooms(signal: AbortSignal): Promise<Directory> {
  const response = await fetch('./', { headers: { Accept: 'application/json' }, cache: 'no-store', signal });
  if (!response.ok) throw new Error(`HTTP ${response.status}`);
  const answer: unknown = await response.json();
  return { entries: readRooms(answer), push: readPush(answer) };
}

/** The RTMP server in an answer, unless a push needs a credential: the list's visitors have none. */
export function readPush(answer: unknown): string | null {
  const push = isRecord(answer) && answer['open_publishing'] !== false ? answer['push'] : undefined;
  return typeof push === 'string' && /^rtmps?:\/\/[^\s/]+\/\w+$/.test(push) ? push : null;
}

/** Checks and orders an answer: most watched first, then by name. Throws if it is no list of rooms. */
export function readRooms(answer: unknown): Entry[] {
  if (!isRecord(answer) || !Array.isArray(answer['rooms'])) throw new Error('no list of rooms in the response');
  const entries = answer['rooms'].map(readEntry).filter((entry) => entry !== null);
  entries.sort((a, b) => (b.viewers ?? 0) - (a.viewers ?? 0) || a.label.localeCompare(b.label));
  return entries.slice(0, MAX_SHOWN);
}

function readEntry(value: unknown): Entry | null {
  if (!isRecord(value) || typeof value['room'] !== 'string') return null;
  const room = parseRoom(value['room']);
  if (room === null) return null;
  const { state, title, viewers } = value;
  return {
    room,
    label: roomLabel(room),
    ...(typeof title === 'string' && title.trim() !== '' ? { title } : {}),
    state: state === 'grace' || state === 'idle' ? state : 'live',
    viewers: typeof viewers === 'number' && Number.isFinite(viewers) && viewers >= 0 ? Math.floor(viewers) : null,
    url: watchPath(room),
  };
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}
