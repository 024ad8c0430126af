/**
 * The API, typed by its OpenAPI document: `call('GET /rooms/{room}', { room })`.
 *
 * A failure is a {@link Problem}. The token is kept for as long as the tab.
 */
import type { Problem as ProblemDocument } from './openapi';
import { SCOPES, type Operations } from './operations';
import { t } from './text';

export type * from './openapi';
export type Operation = keyof Operations;
export type Request<Name extends Operation> = Operations[Name]['request'] & Options;
export type Result<Name extends Operation> = Operations[Name]['response'];

interface Options {
  /** An ETag: the request fails if its subject has changed. */
  readonly match?: string;
  readonly timeoutMs?: number;
}

/** Longer than the server waits for its leader or a room's home. */
const TIMEOUT_MS = 15_000;
const TOKEN = 'tidewater-token';

/** The status is 0 without a response. */
export class Problem extends Error {
  constructor(
    readonly status: number,
    detail: string,
    readonly code = '',
  ) {
    super(detail);
  }
}

let scopes: readonly string[] = [];

export const session = {
  hasToken: (): boolean => sessionStorage.getItem(TOKEN) !== null,
  setToken: (token: string): void => sessionStorage.setItem(TOKEN, token),
  clearToken: (): void => sessionStorage.removeItem(TOKEN),
  setScopes: (granted: readonly string[]): void => void (scopes = granted),
};

/** Whether the token allows all of these. */
export const can = (...operations: Operation[]): boolean => operations.every((operation) => scopes.includes(SCOPES[operation]));

export async function call<Name extends Operation>(operation: Name, request: Request<Name>): Promise<Result<Name>> {
  const { query = {}, body, match, timeoutMs = TIMEOUT_MS, ...parameters } = request as Options & { query?: object; body?: object };
  const [method = '', template = ''] = operation.split(' ');
  const path = template.replace(/\{(\w+)\}/g, (_, name: string) => encodeParameter(name, String(Reflect.get(parameters, name))));
  const search = new URLSearchParams(Object.entries(query).filter(([, value]) => (value ?? '') !== '')).toString();
  const token = sessionStorage.getItem(TOKEN);
  const headers = { ...(token && { authorization: `Bearer ${token}` }), ...(body && { 'content-type': 'application/json' }), ...(match && { 'if-match': match }) };
  try {
    const signal = AbortSignal.timeout(timeoutMs);
    const response = await fetch(`/api/v1${path}${search && `?${search}`}`, { method, headers, signal, body: body ? JSON.stringify(body) : null });
    const type = response.headers.get('content-type') ?? '';
    const content: unknown = type.includes('json') ? await response.json() : type.startsWith('image/') ? await response.blob() : undefined;
    if (response.ok) return content as Result<Name>;
    const { detail = `HTTP ${response.status}`, code } = (content ?? {}) as Partial<ProblemDocument>;
    throw new Problem(response.status, detail, code);
  } catch (error) {
    throw error instanceof Problem ? error : new Problem(0, t('This node does not respond.'));
  }
}

/** A room has two segments. A segment of dots would lead to another resource. */
function encodeParameter(name: string, value: string): string {
  const segments = name === 'room' ? value.split('/') : [value];
  if (segments.some((segment) => /^\.*$/.test(segment))) throw new Problem(400, t('“{name}” is not a valid name.', { name: value }));
  return segments.map(encodeURIComponent).join('/');
}

/** For `catch`: null for a resource that does not exist. */
export function orNull(error: unknown): null {
  if (error instanceof Problem && error.status === 404) return null;
  throw error;
}

/** The items of the first `maxPages` pages, and whether there are more. */
export async function readPages<Item, Cursor>(maxPages: number, get: (after: Cursor | null) => Promise<[Item[], Cursor | null]>): Promise<{ items: Item[]; hasMore: boolean }> {
  const items: Item[] = [];
  let after: Cursor | null = null;
  for (let page = 0; page === 0 || (after !== null && page < maxPages); page += 1) {
    const [found, next] = await get(after);
    items.push(...found);
    after = next;
  }
  return { items, hasMore: after !== null };
}
