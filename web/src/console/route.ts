/** The view that the address names, as in `#rooms/live/tea/settings?after=…`, so that each can be linked and reloaded. */
import { useEffect, useState } from 'preact/hooks';

export interface Route {
  readonly path: readonly string[];
  readonly query: URLSearchParams;
}

export type Changes = Readonly<Record<string, string | number | null | undefined>>;

function current(): Route {
  const [, path = '', query = ''] = /^#?\/?([^?]*)\??(.*)$/.exec(location.hash) ?? [];
  return { path: path.split('/').filter((segment) => segment !== ''), query: new URLSearchParams(query) };
}

export function useRoute(): Route {
  const [, setHash] = useState(location.hash);
  useEffect(() => {
    const follow = (): void => setHash(location.hash);
    addEventListener('hashchange', follow);
    return () => removeEventListener('hashchange', follow);
  }, []);
  return current();
}

export function href(path: string, parameters: Changes = {}): string {
  const given = Object.entries(parameters).flatMap(([name, value]) => ((value ?? '') === '' ? [] : [[name, String(value)]]));
  return `#${path}${given.length > 0 ? `?${new URLSearchParams(given)}` : ''}`;
}

/** The address of this view with other parameters. It begins at the first page, unless they name another. */
export function hrefWith(changes: Changes): string {
  const { path, query } = current();
  return href(path.join('/'), { ...Object.fromEntries(query), after: null, ...changes });
}

export function navigate(address: string): void {
  location.hash = address;
}
