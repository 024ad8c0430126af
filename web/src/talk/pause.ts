/**
 * The words for a chat that is not connected: why, and for how long.
 *
 * In: what the client told when the connection was lost. Out: a sentence, and the time that is left. Pure.
 */
import type { Way } from './route';

export interface Pause {
  /** When it is tried again, on the clock of `Date.now`; null for never. */
  readonly until: number | null;
  readonly code: number;
  readonly way: Way;
  readonly isOffline: boolean;
  /** Whether the page has no token. */
  readonly isGuest?: boolean;
}

const FINAL: Readonly<Record<number, string>> = {
  4001: 'This page does not fit the server any more. Reload it to chat.',
  4002: 'This page does not fit the server any more. Reload it to chat.',
  4003: 'Your access to this chat has ended. Open the room again from where you came.',
  4005: 'You were removed from this chat.',
  4014: 'The chat went on in another window. Reload this page to chat here.',
};

const WHY: Readonly<Record<number, string>> = {
  4003: 'Your access is being renewed.',
  4004: 'The chat of this room is not open yet.',
  4008: 'Your connection is too slow for this chat.',
  4010: 'There are too many connections from your network.',
  4012: 'The server is restarting.',
  4013: 'The server is busy.',
};

/** Why there is no chat. */
export function reasonOf({ until, code, way, isOffline, isGuest = false }: Pause): string {
  if (until === null && code === 4003 && isGuest) return 'This chat admits no guests. Open it with a token.';
  if (until === null) return FINAL[code] ?? 'This chat is closed to you.';
  if (isOffline) return 'You are offline.';
  if (way === 'http' && WHY[code] === undefined) return 'The chat connection does not get through. Trying another way.';
  return WHY[code] ?? 'The chat connection was lost.';
}

/** What comes next, and when. */
export function outlookOf({ until, isOffline }: Pause, now: number): string {
  if (until === null) return '';
  if (isOffline) return 'What you write is sent when you are back.';
  const seconds = Math.ceil((until - now) / 1000);
  return seconds > 0 ? `Next try in ${seconds} s.` : 'Connecting…';
}

/** How long something that was refused must wait; empty where that is a blink, or unknown. */
export function waitOf(retryMs: number | undefined): string {
  const seconds = Math.ceil((retryMs ?? 0) / 1000);
  if (seconds <= 1) return '';
  return seconds < 120 ? ` Try again in ${seconds} s.` : ` Try again in ${Math.ceil(seconds / 60)} minutes.`;
}
