/**
 * A connection of the pushed stream that a page opens before its player has loaded, and the player takes over.
 *
 * The two are in different bundles, so they meet in a global.
 */
import { claimsOf } from '../base/claims';
import type { Choice } from './protocol';

/** Time after which a connection that no player has taken is closed. */
export const UNCLAIMED_MS = 10_000;
/** On a shorter round trip an early connection gains little, and the page's files tell which rendition to begin with. */
export const NEAR_ROUND_TRIP_S = 0.03;

export interface EarlySocket {
  readonly socket: WebSocket;
  readonly url: string;
  readonly beganMs: number;
  openedMs: number | null;
  readonly messages: (string | ArrayBuffer)[];
}

interface Meeting {
  /** The ID for the page's first player. */
  player?: string | undefined;
  choice?: Choice;
  /** Null once it is too late for one. */
  early?: EarlySocket | null;
}

const meeting = (): Meeting => ((globalThis as { tidewaterEarly?: Meeting }).tidewaterEarly ??= {});

/** An ID for a new player. */
export function playerId(): string {
  const { player = crypto.getRandomValues(new Uint32Array(2)).join('-') } = meeting();
  meeting().player = undefined;
  meeting().early ??= null;
  return player;
}

/** The protocol for which a connection was opened early. */
export const earlyChoice = (): Choice | null => meeting().choice ?? null;

export const hasSessionLimit = (token: string | null): boolean => 'tw_max_sessions' in claimsOf(token);

/** An ID makes the URLs of playlists unique, which defeats a CDN. So it is sent only where they are, or with `auto`. */
export const sendsId = (choice: Choice, token: string | null): boolean => (token === null ? choice === 'auto' : hasSessionLimit(token));

/** `url`, which has no query, with these parameters and the token. */
export function streamUrl(url: string, query: Readonly<Record<string, string | number>>, token: string | null): string {
  const parameters = Object.entries({ ...query, ...(token !== null && { token }) });
  return `${url}?${parameters.map(([name, value]) => `${name}=${encodeURIComponent(value)}`).join('&')}`;
}

/** Connects to the lowest rendition, since nothing is known of the link. Does nothing once there is a player. */
export function openEarly(stream: string, choice: Choice, token: string | null): void {
  if (meeting().early !== undefined) return;
  const player = playerId();
  const url = streamUrl(stream, { bps: 0, ...(sendsId(choice, token) && { tw_player: player }) }, token);
  const early: EarlySocket = { socket: new WebSocket(url), url, beganMs: performance.now(), openedMs: null, messages: [] };
  early.socket.binaryType = 'arraybuffer';
  early.socket.onopen = () => (early.openedMs = performance.now());
  early.socket.onmessage = ({ data }: MessageEvent<string | ArrayBuffer>) => early.messages.push(data);
  Object.assign(meeting(), { player, choice, early });
  setTimeout(closeEarly, UNCLAIMED_MS);
}

/** The early connection, if it can stand for one to `url`. */
export function takeEarly(url: string): EarlySocket | null {
  const { early } = meeting();
  if (!early || early.url !== url.replace(/\?bps=\d+/, '?bps=0') || early.socket.readyState > WebSocket.OPEN) return closeEarly();
  meeting().early = null;
  return early;
}

/** Closes it, unless it has been taken. */
export function closeEarly(): null {
  meeting().early?.socket.close();
  return (meeting().early = null);
}
