/**
 * Items as a discriminated union: a check of `t` leaves the fields that this kind always has.
 *
 * `Item` itself stays one interface with optional fields, because programs extend it and construct values of it.
 */
import type { Item } from './frames';

/** The fields that the server always sends, by kind. */
interface RequiredFields {
  chat: 'x';
  wait: 'x';
  gift: 'g' | 'n';
  del: 'ids';
  clear: 'uid';
  set: 'k' | 'v';
  stream: 's';
  app: 'k';
  report: 'reason';
}

/** An item of one kind. */
export type ItemOf<Kind extends Item['t']> = Item & { readonly t: Kind } & (Kind extends keyof RequiredFields
    ? Required<Pick<Item, RequiredFields[Kind]>>
    : unknown);

/** Any item. `new RoomClient<RoomItem>(…)` gives this type to the items of events and of history. */
export type RoomItem = { [Kind in Item['t']]: ItemOf<Kind> }[Item['t']];
