/**
 * Room names and the URLs of a room's streams.
 *
 * In: a page's address or what somebody typed. Out: a checked {@link Room} and its endpoints. The rules
 * are those of the server (a name it would refuse never reaches it); nothing here touches the network.
 */

/** A room: `app/name`, as in every RTMP server. */
export interface Room {
  readonly app: string;
  readonly name: string;
}

/** Where the streams of a room are, absolute. */
export interface Endpoints {
  /** Multivariant playlist; LL-HLS and classic HLS alike. */
  readonly hls: string;
  /** HTTP-FLV. */
  readonly flv: string;
  /** The same path over WebSocket. */
  readonly wsflv: string;
  /** The pushed stream. */
  readonly stream: string;
  /** The WHEP endpoint. */
  readonly whep: string;
}

/** The app of a name typed without one. */
export const DEFAULT_APP = 'live';

/** First path parts that the server keeps for itself. */
export const RESERVED_APPS: ReadonlySet<string> = new Set([
  'api',
  'assets',
  'console',
  'healthz',
  'metrics',
  'readyz',
  'route',
  'sse',
  'watch',
  'ws',
]);

const WATCH_PATH = /\/watch\/([^/]+)\/([^/]+)\/?$/;
const PART = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;
const RESERVED_ENDING = /\.(m3u8|flv)$/;

/** Reads `app/name` or a bare `name`; null if the server would not take it. */
export function parseRoom(text: string): Room | null {
  const parts = text.trim().split('/');
  const [app, name] = parts.length === 1 ? [DEFAULT_APP, parts[0]] : [parts[0], parts[1]];
  if (parts.length > 2 || !isPart(app) || !isPart(name) || RESERVED_APPS.has(app)) return null;
  return { app, name };
}

/** Reads the room out of `…/watch/{app}/{name}`; null if there is none. */
export function roomFromPath(pathname: string): Room | null {
  const match = WATCH_PATH.exec(pathname);
  if (!match?.[1] || !match[2]) return null;
  try {
    return parseRoom(`${decodeURIComponent(match[1])}/${decodeURIComponent(match[2])}`);
  } catch {
    return null; // a stray '%'
  }
}

/**
 * The server's base URL as this page's address shows it, without a slash at its end: a proxy may serve
 * everything below a path of its own.
 */
export function serverBase({ origin, pathname }: Pick<Location, 'origin' | 'pathname'>): string {
  return origin + pathname.replace(WATCH_PATH, '').replace(/\/+$/, '');
}

/** `app/name`. */
export function roomLabel(room: Room): string {
  return `${room.app}/${room.name}`;
}

/** The way to the room's player page from the room list. */
export function watchPath(room: Room): string {
  return `watch/${room.app}/${room.name}`;
}

/** The room's streams on the server with this base URL, for the holder of a token, and a player that has an ID. */
export function endpoints(room: Room, server: string, token: string | null = null, player: string | null = null): Endpoints {
  const path = `/${room.app}/${room.name}`;
  const socketServer = server.replace(/^http/, 'ws');
  const query = withPlayer(token === null ? '' : `?token=${encodeURIComponent(token)}`, player);
  return {
    hls: `${server}${path}.m3u8${query}`,
    flv: `${server}${path}.flv${query}`,
    wsflv: `${socketServer}${path}.flv${query}`,
    stream: `${socketServer}${path}/stream${query}`,
    whep: `${server}/whep${path}${query}`,
  };
}

/** `url` with another token. A URL without one stays as it is, so the token reaches no further hosts. */
export function withToken(url: string, token: string | null): string {
  return token === null ? url : url.replace(/([?&]token=)[^&#]*/, `$1${encodeURIComponent(token)}`);
}

/** `url` with the ID by which edges know a player at any address. */
export function withPlayer(url: string, player: string | null): string {
  return player === null ? url : `${url}${url.includes('?') ? '&' : '?'}tw_player=${player}`;
}

function isPart(part: string | undefined): part is string {
  return part !== undefined && PART.test(part) && !RESERVED_ENDING.test(part);
}
