/** Reports as cases: one for each reported message, and one for each reported room. Pure. */
import type { Event } from '../api';

/** The `detail` of a report, which the OpenAPI document leaves open. */
type Detail = Readonly<Record<'reason' | 'note' | 'message' | 'author' | 'text', string | null>>;

export interface Case extends Omit<Detail, 'reason' | 'note'> {
  /** Changes with a further report of a room, so that it returns to the queue. */
  readonly id: string;
  readonly room: string;
  readonly atMs: number;
  readonly reports: readonly (Pick<Detail, 'reason' | 'note'> & { readonly by: string | null })[];
}

/** `events` are in the API's order, the oldest first; the case with the newest report comes first. */
export function casesOf(events: readonly Event[]): Case[] {
  const cases = new Map<string, Case & { reports: Case['reports'][number][] }>();
  for (const { id, room, at_ms: atMs, user, detail } of events.toReversed()) {
    const { reason, note, message, author, text } = detail as unknown as Detail;
    const subject = `${room} ${message}`;
    const known = cases.get(subject) ?? { id: message === null ? id : subject, room: room ?? '', atMs, message, author, text, reports: [] };
    known.reports.push({ reason, note, by: user });
    // The home names the author only while it has the message, so an earlier report may know more.
    cases.set(subject, known.author === null ? { ...known, author, text } : known);
  }
  return [...cases.values()];
}
