/** Recordings, their audit trail and their errors as people read them. Pure. */
import { Problem, type Recording, type RecordingAuditEntry } from '../api';
import { count, duration, size } from '../words';

const ACTIONS: Readonly<Record<string, string>> = {
  hold: 'Legal hold placed',
  release: 'Legal hold released',
  delete: 'Deleted',
  expire: 'Expired',
  trim: 'Oldest media expired',
  update: 'Changed',
};

export const idOf = ({ room, broadcast }: Pick<Recording, 'room' | 'broadcast'>): string => `${room}/${broadcast}`;
export const pathOf = ({ room, broadcast }: Pick<Recording, 'room' | 'broadcast'>): string => `rooms/${room}/recordings/${broadcast}`;
export const nameOf = ({ title, broadcast }: Pick<Recording, 'title' | 'broadcast'>): string => title ?? `Broadcast ${broadcast}`;

/** A local time, as `2026-03-01 20:00:05`. An unreadable recording has 0 for its times. */
export function time(unixMs: number | null | undefined): string {
  if (!unixMs) return '–';
  const local = new Date(unixMs - new Date(unixMs).getTimezoneOffset() * 60_000);
  return Number.isNaN(local.getTime()) ? '–' : local.toISOString().replace('T', ' ').slice(0, -5);
}

/** The sum of the ranges without media; empty if there are none. A list has only the first ranges. */
export function missingSummary({ missing = [], gaps }: Pick<Recording, 'missing' | 'gaps'>): string {
  const sums = ([['lost', 'lost'], ['off', 'paused'], ['absent', 'without a stream']] as const).flatMap(([reason, word]) => {
    const ms = missing.filter((range) => range.reason === reason).reduce((sum, range) => sum + range.end_unix_ms - range.start_unix_ms, 0);
    return ms === 0 ? [] : `${length(ms)} ${word}`;
  });
  return sums.length > 0 && gaps > missing.length ? `${count(gaps)} ranges; at least ${sums.join(', ')}` : sums.join(', ');
}

/** Each range without media: its cause, and its time. */
export function missingRanges({ missing = [] }: Pick<Recording, 'missing'>): [string, string][] {
  return missing.map(({ reason, start_unix_ms: start, end_unix_ms: end }) => [{ off: 'Paused', absent: 'No stream' }[reason] ?? 'Lost', `${time(start)}, for ${length(end - start)}`]);
}

function length(ms: number): string {
  return duration(Math.ceil(ms / 1000));
}

export function expiry({ hold, state, expires_unix_ms: expires }: Pick<Recording, 'hold' | 'state' | 'expires_unix_ms'>): string {
  if (hold) return 'not while on hold';
  return expires || state === 'unreadable' ? time(expires) : 'never';
}

/** What an entry of the audit trail did. */
export function auditAction({ action, detail }: Pick<RecordingAuditEntry, 'action' | 'detail'>): string {
  const { title, visibility, bytes } = (detail ?? {}) as { title?: string | null; visibility?: string | null; bytes?: number };
  const values = [];
  if (title !== undefined) values.push(title === null ? 'title removed' : `title “${title}”`);
  if (visibility !== undefined) values.push(`visibility ${visibility ?? 'as its room'}`);
  if (bytes !== undefined) values.push(size(bytes));
  return `${ACTIONS[action] ?? action}${values.length === 0 ? '' : `: ${values.join(', ')}`}`;
}

/** A failed request, with the remedy. */
export function explain(error: unknown): string {
  if (!(error instanceof Problem)) return 'This node does not respond.';
  if (error.status === 401) return 'Enter an API token to see recordings.';
  if (error.code === 'not_configured') return 'This node has no recording store. Set record.store, or open the console of a node that has one.';
  const sentence = `${error.message.replace(/\.$/, '')}.`;
  return error.code === 'scope_missing' ? `Not permitted: ${sentence} Use “Change token” to enter one that has it.` : sentence;
}
