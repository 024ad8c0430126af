/** The actions that a moderator is offered beside a message. The server decides: it would refuse them to others. */
import type { Act, Item } from './frames';

/** How long a mute by one click lasts, in seconds. */
const MUTE_S = 600;

const REFUSALS: Readonly<Record<string, string>> = {
  forbidden: 'Your rank does not allow that.',
  muted: 'You are muted.',
  rate_limited: 'Not so fast.',
  unavailable: 'The room cannot be reached now.',
};

/** Actions by the labels of their buttons. Each step of a button waits for the success of the one before. */
export function actsOn(item: Item): Record<string, readonly Act[]> {
  const [ids, uid] = [[item.message ?? item.id], item.u?.id ?? ''];
  if (item.t === 'wait') return { 'Let in': [{ a: 'approve', ids }], 'Throw out': [{ a: 'reject', ids }] };
  const clear = { a: 'clear', uid } as const;
  const sanctions = { Delete: [{ a: 'delete', ids }], 'Delete all': [clear], Silence: [{ a: 'mute', uid, s: MUTE_S }], Ban: [{ a: 'ban', uid }, clear] } as const;
  if (item.t !== 'report') return { ...sanctions, Pin: [{ a: 'pin', v: item.x ?? '' }] };
  return item.u === undefined ? {} : sanctions;
}

/** The explanation of a refused action, in English. */
export function refusalOf(code: string): string {
  return REFUSALS[code] ?? 'That was refused.';
}
