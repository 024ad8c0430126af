/** The acts that a moderator is offered beside a message. The server decides: it would refuse them to others. */
import type { Act, Item } from './frames';

/** How long a mute by one click lasts, in seconds. */
const MUTE_S = 600;

/** Acts by the labels of their buttons. */
export function actsOn(item: Item): Record<string, Act> {
  const [ids, uid] = [[item.message ?? item.id], item.u?.id ?? ''];
  if (item.t === 'wait') return { 'Let in': { a: 'approve', ids }, 'Throw out': { a: 'reject', ids } };
  const sanctions = { Delete: { a: 'delete', ids }, Silence: { a: 'mute', uid, s: MUTE_S }, Ban: { a: 'ban', uid } } as const;
  if (item.t !== 'report') return { ...sanctions, Pin: { a: 'pin', v: item.x ?? '' } };
  return item.u === undefined ? {} : sanctions;
}
