/**
 * The two places from which a page gets new tokens: the page that embeds it, and the application's server.
 *
 * Both are named in a link, which anybody can write. So neither is ever sent a token, and a link chooses only an
 * origin: the path is fixed, and cookies follow only after that origin has allowed them in a CORS preflight.
 */
import type { TokenSource } from './token-keeper';

export const TOKEN_PATH = '/.well-known/tidewater-token';
export const REQUEST = 'tidewater:token-request';
export const RESPONSE = 'tidewater:token';
export const TIMEOUT_MS = 10_000;

/** `text` if it is the origin of a web site and nothing more; otherwise null. */
export function parseOrigin(text: string | null): string | null {
  try {
    const { origin, href, protocol } = new URL(text ?? '');
    return /^https?:$/.test(protocol) && href === `${origin}/` ? origin : null;
  } catch {
    return null;
  }
}

/** Requests tokens from the application at `origin`, which knows the viewer by its cookies. */
export function fromApplication(origin: string, room: string): TokenSource {
  return async () => {
    const abort = new AbortController();
    const timer = setTimeout(() => abort.abort(), TIMEOUT_MS);
    try {
      const response = await fetch(origin + TOKEN_PATH, {
        method: 'POST',
        // This content type is what makes the browser send a preflight.
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ room }),
        credentials: 'include',
        redirect: 'error',
        signal: abort.signal,
      });
      if (response.status === 401 || response.status === 403) return null;
      const { token } = (await response.json()) as { token?: unknown };
      if (response.ok && isToken(token)) return token;
      throw new Error(`${response.url} responded ${response.status} without a token`);
    } finally {
      clearTimeout(timer);
    }
  };
}

/** Requests tokens from the parent window, if it is of `origin`. Tokens that it sends unasked go to `offered`. */
export function fromEmbedder(origin: string, room: string, offered: (token: string) => void, page: Window = window): TokenSource {
  let respond: ((token: string | null) => void) | null = null;
  page.addEventListener('message', (event) => {
    if (event.source !== page.parent || event.origin !== origin) return;
    const { type, room: meant, token } = (event.data ?? {}) as Record<string, unknown>;
    if (type !== RESPONSE || meant !== room || !(token === null || isToken(token))) return;
    if (respond !== null) respond(token);
    else if (token !== null) offered(token);
  });
  return () =>
    new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        respond = null;
        reject(new Error(`${origin} did not respond to ${REQUEST}`));
      }, TIMEOUT_MS);
      respond = (token) => {
        respond = null;
        clearTimeout(timer);
        resolve(token);
      };
      page.parent.postMessage({ type: REQUEST, room }, origin);
    });
}

function isToken(value: unknown): value is string {
  return typeof value === 'string' && value !== '';
}
