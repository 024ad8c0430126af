/**
 * The API as the console uses it. In: paths of `/api/v1`. Out: its JSON, or a {@link Problem} with the sentence
 * that the server has for people. A token is kept for as long as the tab.
 */
import type { Cluster, Links, Problem as ProblemDocument, Room, Rooms, Target, Targets, Viewers } from './openapi';

export type * from './openapi';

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
    readonly code = '',
  ) {
    super(detail);
  }
}

export function keepToken(token: string): void {
  sessionStorage.setItem(TOKEN, token);
}

export const hasToken = (): boolean => sessionStorage.getItem(TOKEN) !== null;
export const forgetToken = (): void => sessionStorage.removeItem(TOKEN);

/** Asks the node that serves this page. */
export async function ask<T>(method: string, path: string, body?: object, match?: string): Promise<T> {
  const answer = await send(method, path, { body, match });
  return (answer.status === 204 ? undefined : await answer.json().catch(() => ({}))) as T;
}

interface Sending {
  readonly body?: object | undefined;
  readonly match?: string | undefined;
  readonly timeoutMs?: number;
}

/** The successful response to a request, with its body unread. */
export async function send(method: string, path: string, { body, match, timeoutMs = TIMEOUT_MS }: Sending = {}): Promise<Response> {
  const headers: Record<string, string> = {};
  const token = sessionStorage.getItem(TOKEN);
  if (token !== null) headers['authorization'] = `Bearer ${token}`;
  if (body !== undefined) headers['content-type'] = 'application/json';
  if (match !== undefined) headers['if-match'] = match;
  const signal = AbortSignal.timeout(timeoutMs);
  const answer = await fetch(`/api/v1/${path}`, { method, headers, signal, ...(body === undefined ? {} : { body: JSON.stringify(body) }) });
  if (answer.ok) return answer;
  const { detail, code } = (await answer.json().catch(() => ({}))) as Partial<ProblemDocument>;
  throw new Problem(answer.status, detail ?? answer.statusText, code);
}

export const cluster = (): Promise<Cluster> => ask('GET', 'cluster');
export const links = (limit: number): Promise<Links> => ask('GET', `cluster/links?limit=${limit}`);
export const viewers = (room: string): Promise<Viewers> => ask('GET', `rooms/${room}/viewers`);

export const targets = async (room: string): Promise<readonly Target[]> => (await ask<Targets>('GET', `rooms/${room}/targets`)).targets;

/** The active rooms, and whether there are more than these. */
export async function rooms(): Promise<{ rooms: Room[]; more: boolean }> {
  const all: Room[] = [];
  let after = '';
  for (let page = 0; page < MAX_PAGES; page += 1) {
    const { rooms, next } = await ask<Rooms>('GET', `rooms?limit=${PAGE}${after}`);
    all.push(...rooms);
    if (next === null) return { rooms: all, more: false };
    after = `&after=${encodeURIComponent(next)}`;
  }
  return { rooms: all, more: true };
}
