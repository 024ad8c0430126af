/**
 * Which of the browser's two connection pools the player's requests use.
 *
 * With HTTP/2, all requests to a host share one connection. When a NAT forgets it, Chromium keeps sending on it for about
 * 25 s. It keeps requests without cookies on other connections, so changing the credentials mode opens a new one.
 * Requests to other origins have no cookies in either mode, and so no second pool. Firefox uses one connection for both.
 * Those cases take a detour (`detour.ts`).
 */

export type Pool = 'same-origin' | 'omit';

/** A connection belongs to the page, so all its players share the choice. */
let current: Pool = 'same-origin';

export const currentPool = (): Pool => current;

/** The pool to try if the current one does not respond for `url`; null if there is none. */
export function otherPool(url: string): Pool | null {
  if (!url.startsWith(`${globalThis.location?.origin}/`)) return null;
  return current === 'omit' ? 'same-origin' : 'omit';
}

export function usePool(pool: Pool): void {
  current = pool;
}

export const request = (url: string, init: RequestInit, pool = current): Promise<Response> => fetch(url, { ...init, credentials: pool });
