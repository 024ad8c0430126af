/**
 * Asks the server how a room is doing.
 *
 * In: the room's multivariant playlist URL. Out: a {@link Verdict}. It reads the same playlists as the
 * players, so it needs nothing from the server that a viewer does not get, and tells apart what players
 * cannot: a room that is gone, one that ended, one whose publisher is silent, one whose player froze.
 */
import { readDetail } from '../base/problem';
import { faultKindOfStatus, faultOfStatus, type Fault } from './fault';
import { currentPool, otherPool, request, type Pool } from './pool';
import { asProbe } from './renditions';

/** The server may hold a request for a room that is just starting for 10 s. */
export const LOOKUP_TIMEOUT_MS = 15_000;
/** Time for which an edge is asked alone before the next one is, too. */
export const HEAD_START_MS = 700;
/** Retry-After beyond this is not waited for. */
export const MAX_RETRY_AFTER_MS = 30_000;

export type Verdict =
  /** On air. `head` changes whenever the server has something new. `multivariant` is that playlist's text. */
  | { readonly kind: 'live'; readonly head: string; readonly multivariant?: string }
  /** Over: the playlist is complete. */
  | { readonly kind: 'ended' }
  /** No such room. */
  | { readonly kind: 'absent' }
  /** Known, but not to be had right now. */
  | { readonly kind: 'busy'; readonly retryAfterMs: number }
  | { readonly kind: 'denied'; readonly fault: Fault }
  /** No answer, or one that makes no sense. */
  | { readonly kind: 'unreachable'; readonly detail: string };

type Fetch = (url: string, init: RequestInit) => Promise<Response>;

/** Looks the room up; never throws. */
export async function lookUp(multivariantUrl: string, fetcher: Fetch = request, signal?: AbortSignal): Promise<Verdict> {
  const abort = new AbortController();
  const cancel = (): void => abort.abort();
  const timer = setTimeout(cancel, LOOKUP_TIMEOUT_MS);
  signal?.addEventListener('abort', cancel);
  const init: RequestInit = { cache: 'no-store', signal: abort.signal };
  try {
    const multivariant = await fetcher(multivariantUrl, init);
    if (!multivariant.ok) return await verdictOfStatus(multivariant);
    const text = await multivariant.text();
    const mediaUrl = firstVariant(text, multivariantUrl);
    if (mediaUrl === null) return { kind: 'unreachable', detail: 'no stream in the multivariant playlist' };
    const media = await fetcher(asProbe(mediaUrl), init);
    if (!media.ok) return await verdictOfStatus(media);
    const verdict = readMediaPlaylist(await media.text());
    return verdict.kind === 'live' ? { ...verdict, multivariant: text } : verdict;
  } catch (error) {
    return { kind: 'unreachable', detail: error instanceof Error ? error.message : String(error) };
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener('abort', cancel);
  }
}

/** An edge's multivariant playlist, and the connections on which to ask for it. */
export interface Route {
  readonly url: string;
  readonly pool: Pool;
}

/** Each edge in the current pool, and then each in the other one. */
function routesTo(urls: readonly string[]): Route[] {
  const others = urls.flatMap((url) => {
    const pool = otherPool(url);
    return pool === null ? [] : [{ url, pool }];
  });
  return [...urls.map((url) => ({ url, pool: currentPool() })), ...others];
}

/**
 * Asks by one route after the other while there is no answer, each after {@link HEAD_START_MS}. The first answer counts.
 * `signal` cancels all requests; the verdict is then `unreachable`.
 */
export function lookUpAny(urls: readonly string[], ask = lookUp, signal?: AbortSignal): Promise<Route & { verdict: Verdict }> {
  return new Promise((resolve) => {
    const requests = new AbortController();
    const routes = routesTo(urls);
    const finish = (route: Route, verdict: Verdict): void => {
      for (const timer of timers) clearTimeout(timer);
      signal?.removeEventListener('abort', cancel);
      resolve({ ...route, verdict });
      requests.abort();
    };
    const first = routes[0] ?? { url: '', pool: currentPool() };
    const cancel = (): void => finish(first, { kind: 'unreachable', detail: 'cancelled' });
    let pending = routes.length;
    let failure: Verdict = { kind: 'unreachable', detail: 'no response' };
    const timers = routes.map(({ url, pool }, index) =>
      setTimeout(async () => {
        const verdict = await ask(url, (target, init) => request(target, init, pool), requests.signal);
        // A proxy in front of the edge may want the cookies.
        const lacksCookies = verdict.kind === 'denied' && pool === 'omit' && otherPool(url) !== null;
        if (verdict.kind !== 'unreachable' && !lacksCookies) return finish({ url, pool }, verdict);
        if (verdict.kind === 'unreachable') failure = verdict;
        if (--pending === 0) finish(first, failure);
      }, index * HEAD_START_MS),
    );
    signal?.addEventListener('abort', cancel);
  });
}

/** The text of a playlist; null if it cannot be had. */
export async function readPlaylist(url: string, signal: AbortSignal): Promise<string | null> {
  try {
    // While a request hangs on a dead connection, Chromium's cache makes all others for its URL wait.
    const response = await request(url, { signal, cache: 'no-store' });
    return response.ok ? await response.text() : null;
  } catch {
    return null;
  }
}

/** The first variant of a multivariant playlist, absolute; null if there is none. */
export function firstVariant(text: string, baseUrl: string): string | null {
  const lines = text.split(/\r?\n/);
  const tag = lines.findIndex((line) => line.startsWith('#EXT-X-STREAM-INF'));
  if (tag < 0) return null;
  const uri = lines.slice(tag + 1).find((line) => line.trim() !== '' && !line.startsWith('#'));
  return uri === undefined ? null : new URL(uri.trim(), baseUrl).href;
}

/** Reads a media playlist: over, or live with its newest part or segment as head. */
export function readMediaPlaylist(text: string): Verdict {
  if (!text.startsWith('#EXTM3U')) return { kind: 'unreachable', detail: 'not a playlist' };
  const lines = text.split(/\r?\n/);
  if (lines.includes('#EXT-X-ENDLIST')) return { kind: 'ended' };
  const newest = lines.filter((line) => line.startsWith('#EXT-X-PART:') || (line !== '' && !line.startsWith('#'))).at(-1);
  return { kind: 'live', head: newest ?? '' };
}

async function verdictOfStatus(response: Response): Promise<Verdict> {
  switch (faultKindOfStatus(response.status)) {
    case 'not-found':
      return { kind: 'absent' };
    case 'denied':
      return { kind: 'denied', fault: faultOfStatus(response.status, 'the server refused', await readDetail(response)) };
    case 'busy':
      return { kind: 'busy', retryAfterMs: retryAfterMs(response.headers.get('Retry-After')) };
    default:
      return { kind: 'unreachable', detail: `HTTP ${response.status}` };
  }
}

function retryAfterMs(header: string | null): number {
  const seconds = Number(header ?? '1');
  return Number.isFinite(seconds) && seconds > 0 ? Math.min(seconds * 1000, MAX_RETRY_AFTER_MS) : 1_000;
}
