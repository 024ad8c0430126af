/**
 * The frames of the room protocol, as far as the client reads them (docs/chat/rooms.md).
 *
 * In: the text of a frame. Out: its fields. A field that is null is absent: older servers write both.
 */
import type { Since02 } from '../base/release';

/** A user as others see them. */
export interface User {
  readonly id: string;
  readonly n?: string;
  readonly r?: 'guest' | 'member' | 'mod' | 'host';
  readonly lv?: number;
  readonly follows?: boolean;
  /** The `profile` of its token. */
  readonly p?: unknown;
}

/** Something that happened in the room; `t` says what. */
export interface Item {
  readonly t: 'chat' | 'gift' | 'join' | 'del' | 'clear' | 'set' | 'stream' | 'wait' | 'app' | 'report';
  readonly id: string;
  readonly o?: number;
  readonly ts: number;
  readonly u?: User;
  readonly x?: string;
  readonly n?: number;
  readonly pts?: number;
  readonly g?: string;
  readonly combo?: string;
  /** Of a gift, for hosts: the price paid for its combo so far. */
  readonly value?: number;
  /** Of a `clear`: the user is erased, so its gifts are removed too. */
  readonly erased?: boolean;
  readonly ids?: readonly string[];
  readonly uid?: string;
  readonly k?: string;
  readonly v?: string;
  readonly s?: string;
  /** Of a message: the id of the one it replies to. */
  readonly re?: string;
  /** Of an application event: its data, its only recipient, and its end on the server's clock. */
  readonly d?: unknown;
  readonly to?: string;
  readonly until?: number;
  /** Of a report: its reason, the reporter's words, and the id of the message, whose author and text are `u` and `x`. */
  readonly reason?: string;
  readonly note?: string;
  readonly message?: string;
}

/** Named counters: the sum of each, and its sums by option. */
export type NamedCounters = Readonly<Record<string, { readonly v: number; readonly by?: Readonly<Record<string, number>> }>>;

/** A room as a new member is shown it. */
export interface RoomState<I extends Item = Item> {
  readonly live: boolean;
  readonly mode?: Mode;
  readonly pin?: string;
  readonly kv?: Readonly<Record<string, { readonly v: string; readonly ver: number }>>;
  readonly chat: readonly I[];
  readonly paid: readonly I[];
  readonly app?: readonly I[];
}

export interface Counters {
  readonly on: number;
  readonly like: number;
  readonly lps: number;
  readonly v: number;
}

export interface Position {
  readonly e: string;
  readonly o: number;
}

export interface Welcome<I extends Item = Item> {
  readonly sid?: string;
  readonly uid: string;
  /** What this member may do. */
  readonly may?: readonly ('chat' | 'gift' | 'moderate')[];
  /** When its token ends, in milliseconds since 1970. */
  readonly until?: number;
  readonly recovered: boolean;
  readonly lim?: { readonly chat_ms: number; readonly len: number; readonly rate: number };
  /** The room anew; absent when all that was missed comes as items. */
  readonly state?: RoomState<I>;
  readonly gifts?: GiftTotals;
}

/** The fields of a welcome that only the client needs. */
export interface WelcomeFrame extends Welcome {
  readonly pos?: Position;
  readonly hb?: number;
  readonly now?: number;
  readonly m?: readonly Item[];
  readonly d?: Readonly<Record<string, number>>;
  readonly edges?: readonly string[];
  readonly s?: Counters;
  readonly n?: NamedCounters;
}

export interface Batch {
  readonly o: number;
  readonly e?: string;
  readonly m?: readonly Item[];
  readonly d?: Readonly<Record<string, number>>;
  readonly s?: Counters;
  readonly n?: NamedCounters;
  readonly gifts?: GiftTotals;
}

/** For hosts: number and value of the room's gifts, by kind. A batch has the kinds that changed. */
export type GiftTotals = Readonly<Record<string, { readonly n: number; readonly value: number }>>;

/** Restrictions on messages; each holds when it is set. */
export interface Mode {
  readonly slow_s?: number;
  readonly followers?: boolean;
  readonly members?: boolean;
  readonly emotes?: boolean;
  readonly links?: boolean;
}

/** A ban or mute of a user; `until` is its end in milliseconds since 1970. */
export interface ListedSanction {
  readonly uid: string;
  readonly a: 'ban' | 'mute';
  readonly until?: number;
  readonly by?: 'mod' | 'host' | 'api';
}

/** What a moderator does. */
export type Act =
  | { readonly a: 'delete' | 'approve' | 'reject'; readonly ids: readonly string[] }
  | { readonly a: 'clear' | 'pardon' | Since02<'unban' | 'unmute'> | 'kick'; readonly uid: string }
  /** A page of bans and mutes; `uid` is the `next` of the previous page. */
  | Since02<{ readonly a: 'list'; readonly uid?: string }>
  /** For `s` seconds, or until a pardon; with `net` the address the user spoke from, too. */
  | { readonly a: 'mute' | 'ban'; readonly uid: string; readonly s?: number; readonly net?: boolean }
  | { readonly a: 'mode'; readonly mode: Mode }
  /** An empty text unpins. */
  | { readonly a: 'pin'; readonly v: string; readonly ttl?: number }
  | { readonly a: 'set'; readonly k: string; readonly v: string; readonly ttl?: number };

/** A frame of the server: `t` says of which kind. */
export interface Frame {
  readonly t: string;
  readonly [key: string]: unknown;
}

/** Reads a frame; null if the text is none. */
export function readFrame(text: string): Frame | null {
  try {
    const frame: unknown = JSON.parse(text);
    dropNulls(frame);
    return typeof frame === 'object' && frame !== null && 't' in frame && typeof frame.t === 'string' ? (frame as Frame) : null;
  } catch {
    return null;
  }
}

/** Data and profiles of applications stay as they are. */
function dropNulls(value: unknown): void {
  if (typeof value !== 'object' || value === null) return;
  for (const [key, field] of Object.entries(value)) {
    if (field === null) Reflect.deleteProperty(value, key);
    else if (key !== 'd' && key !== 'p') dropNulls(field);
  }
}
