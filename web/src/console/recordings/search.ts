/** The search for recordings: its query, and pages of a useful length. Pure. */
import { parseDay } from '../../page/days';
import type { Recording, Recordings } from '../api';

/** The server's limit. */
export const PAGE = 25;
/** Requests for one page. Without a catalog, the server responds with short and empty pages. */
export const MAX_REQUESTS = 8;

/** The query for the fields of the search form; null if its dates are in the wrong order. */
export function queryOf(form: Pick<FormData, 'get'>): URLSearchParams | null {
  const text = (name: string): string => String(form.get(name) ?? '').trim();
  const [since, until] = [parseDay(text('since'))?.fromMs, parseDay(text('until'))?.toMs];
  if ((since ?? 0) >= (until ?? Infinity)) return null;
  const time = (ms: number | undefined): string => (ms === undefined ? '' : new Date(ms).toISOString());
  const flag = (name: string): string => (text(name) === '' ? '' : 'true');
  const fields = { room: text('room'), title: text('title'), since: time(since), until: time(until), hold: flag('hold'), incomplete: flag('incomplete') };
  return new URLSearchParams(Object.entries(fields).filter(([, value]) => value !== ''));
}

/** The page after a cursor, joined from as many responses as it takes. */
export async function readPage(search: URLSearchParams, after: string | null, get: (query: URLSearchParams) => Promise<Recordings>): Promise<Recordings> {
  const recordings: Recording[] = [];
  let next = after;
  for (let request = 0; request < MAX_REQUESTS && recordings.length < PAGE; request += 1) {
    const query = new URLSearchParams(search);
    query.set('limit', String(PAGE - recordings.length));
    if (next !== null) query.set('after', next);
    const page = await get(query);
    recordings.push(...page.recordings);
    next = page.next;
    if (next === null) break;
  }
  return { recordings, next };
}
