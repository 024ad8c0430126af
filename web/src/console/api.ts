/**
 * The API as the console uses it. In: paths of `/api/v1`. Out: its JSON, or a {@link Problem} with the sentence
 * that the server has for people. A token is kept for as long as the tab.
 */
import type { Warning } from '../page/facts';

export interface Node {
  readonly id: string;
  readonly roles: readonly string[];
  readonly region: string;
  readonly state: 'up' | 'draining' | 'down';
  readonly rooms: number;
  readonly viewers: number | null;
  readonly cpu_permille: number | null;
  readonly egress_bps: number | null;
}

export interface Cluster {
  readonly leader: string | null;
  readonly members: readonly { readonly id: string; readonly part: string }[];
  readonly nodes: readonly Node[];
  readonly rooms: number;
}

/** One direction between two nodes, as the sender measures it. */
export interface Link {
  readonly from: string;
  readonly from_region: string;
  readonly to: string;
  readonly to_region: string;
  readonly rtt_us: number;
  readonly queue_delay_us: number;
  readonly loss_ppm: number;
  readonly send_bps: number;
  readonly rooms: number;
  readonly suspended_rooms: number;
  readonly skipped_ms: number;
}

export interface Links {
  /** The worst first. */
  readonly links: readonly Link[];
  readonly total: number;
  readonly missing: readonly { readonly node: string; readonly reason: string }[];
}

export interface Video {
  readonly codec: string;
  readonly profile: string;
  readonly width: number;
  readonly height: number;
  readonly fps_milli?: number;
  readonly bitrate_bps?: number;
  readonly key_interval_ms?: number;
}

export interface Audio {
  readonly codec: string;
  readonly sample_rate: number;
  readonly channels: number;
  readonly bitrate_bps?: number;
}

export interface Room {
  readonly room: string;
  readonly home: string;
  readonly ingest: string | null;
  readonly epoch: number;
  readonly state?: 'live' | 'grace' | 'idle';
  readonly viewers?: number;
  /** Age of the newest media at the home while the room is live. */
  readonly lag_ms?: number;
  readonly source?: string;
  readonly encoder?: string;
  readonly uptime_s?: number;
  readonly stream?: { readonly video?: Video; readonly audio?: Audio; readonly warnings: readonly string[] };
  /** The text of the first warning; all that older nodes tell. */
  readonly advice?: string;
  readonly warnings?: readonly Warning[];
  readonly health?: 'offline' | 'good' | 'degraded' | 'bad';
}

export interface Viewers {
  readonly viewers: number;
  readonly by_protocol: Readonly<Record<string, number>>;
  readonly by_region: Readonly<Record<string, number>>;
  readonly by_client: Readonly<Record<string, number>>;
  readonly peak_viewers: number;
  readonly watched_minutes: number;
}

/** A server that a room's stream is pushed to. */
export interface Target {
  readonly id: string;
  readonly url: string;
  /** Absent when the room's home does not answer. */
  readonly state?: 'idle' | 'connecting' | 'live' | 'failed';
  readonly reason?: string;
  readonly bytes?: number;
  readonly since_unix_ms?: number;
}

/** Pages of rooms that are fetched; of larger clusters the first rooms by name are shown. */
const MAX_PAGES = 8;
const PAGE = 500;
const TIMEOUT_MS = 10_000;
const TOKEN = 'tidewater-token';

/** What went wrong, in the server's words. */
export class Problem extends Error {
  constructor(
    readonly status: number,
    detail: string,
  ) {
    super(detail);
  }
}

export function keepToken(token: string): void {
  sessionStorage.setItem(TOKEN, token);
}

/** Asks the node that serves this page. */
export async function ask<T>(method: string, path: string, body?: object, match?: string): Promise<T> {
  const headers: Record<string, string> = {};
  const token = sessionStorage.getItem(TOKEN);
  if (token !== null) headers['authorization'] = `Bearer ${token}`;
  if (body !== undefined) headers['content-type'] = 'application/json';
  if (match !== undefined) headers['if-match'] = match;
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const answer = await fetch(`/api/v1/${path}`, { method, headers, signal, ...(body === undefined ? {} : { body: JSON.stringify(body) }) });
  if (answer.status === 204) return undefined as T;
  const json: unknown = await answer.json().catch(() => ({}));
  if (!answer.ok) throw new Problem(answer.status, (json as { detail?: string }).detail ?? answer.statusText);
  return json as T;
}

export const cluster = (): Promise<Cluster> => ask('GET', 'cluster');
export const links = (limit: number): Promise<Links> => ask('GET', `cluster/links?limit=${limit}`);
export const viewers = (room: string): Promise<Viewers> => ask('GET', `rooms/${room}/viewers`);

export const targets = async (room: string): Promise<readonly Target[]> => (await ask<{ targets: Target[] }>('GET', `rooms/${room}/targets`)).targets;

/** The active rooms, and whether there are more than these. */
export async function rooms(): Promise<{ rooms: Room[]; more: boolean }> {
  const all: Room[] = [];
  let after = '';
  for (let page = 0; page < MAX_PAGES; page += 1) {
    const { rooms, next } = await ask<{ rooms: Room[]; next: string | null }>('GET', `rooms?limit=${PAGE}${after}`);
    all.push(...rooms);
    if (next === null) return { rooms: all, more: false };
    after = `&after=${encodeURIComponent(next)}`;
  }
  return { rooms: all, more: true };
}
