/** Recordings and their audit trail as people read them. Pure. */
import { count } from '../../page/figures';
import type { Recording, RecordingAuditEntry } from '../api';
import { t, word, type Text } from '../text';
import { duration, size, time } from '../words';

const ACTIONS: Readonly<Record<string, Text>> = { hold: 'Legal hold placed', release: 'Legal hold released', delete: 'Deleted', expire: 'Expired', trim: 'Oldest media expired', update: 'Changed' };
const CAUSES = [['lost', '{time} lost'], ['off', '{time} paused'], ['absent', '{time} without a stream']] as const;

export const idOf = ({ room, broadcast }: Pick<Recording, 'room' | 'broadcast'>): string => `${room}/${broadcast}`;
export const nameOf = ({ title, broadcast }: Pick<Recording, 'title' | 'broadcast'>): string => title ?? t('Broadcast {number}', { number: broadcast });

const length = (ms: number): string => duration(Math.ceil(ms / 1000));

/** The sum of the ranges without media; empty if there are none. A list has only the first ranges. */
export function missingSummary({ missing = [], gaps }: Pick<Recording, 'missing' | 'gaps'>): string {
  const sums = CAUSES.flatMap(([reason, text]) => {
    const ms = missing.filter((range) => range.reason === reason).reduce((sum, range) => sum + range.end_unix_ms - range.start_unix_ms, 0);
    return ms === 0 ? [] : t(text, { time: length(ms) });
  }).join(', ');
  return sums !== '' && gaps > missing.length ? t('{count} ranges; at least {sums}', { count: count(gaps), sums }) : sums;
}

/** Each range without media: its start, and its length and cause. */
export function missingRanges({ missing = [] }: Pick<Recording, 'missing'>): [string, string][] {
  const textOf = (reason: string): Text => CAUSES.find(([known]) => known === reason)?.[1] ?? '{time} lost';
  return missing.map(({ reason, start_unix_ms: start, end_unix_ms: end }) => [time(start), t(textOf(reason), { time: length(end - start) })]);
}

export function expiry({ hold, state, expires_unix_ms: expires }: Pick<Recording, 'hold' | 'state' | 'expires_unix_ms'>): string {
  if (hold) return t('not while on hold');
  return expires || state === 'unreadable' ? time(expires) : t('never');
}

/** What an entry of the audit trail did. */
export function auditAction({ action, detail }: Pick<RecordingAuditEntry, 'action' | 'detail'>): string {
  const { title, visibility, bytes } = (detail ?? {}) as { title?: string | null; visibility?: string | null; bytes?: number };
  const values = [];
  if (title !== undefined) values.push(title === null ? t('title removed') : t('title “{title}”', { title }));
  if (visibility !== undefined) values.push(t('visibility {value}', { value: word(visibility ?? 'as its room') }));
  if (bytes !== undefined) values.push(size(bytes));
  return `${word(ACTIONS[action] ?? action)}${values.length === 0 ? '' : `: ${values.join(', ')}`}`;
}
