/** Data that a view loads: again at intervals while the tab is visible, and after every change that the console makes. */
import { useEffect, useState } from 'preact/hooks';
import { call, Problem, type Operation, type Request, type Result } from '../api';

/** An interval for data that only a change refreshes. */
export const ON_CHANGE = Infinity;
export const SLOW_MS = 15_000;
const USUAL_MS = 3_000;
/** Longest wait after a failure. */
const RETRY_MS = 5_000;

/** After a failure, `data` is still that of the last success. */
export interface Query<T> {
  readonly data?: T | undefined;
  readonly error?: Problem | undefined;
}

const changes = new EventTarget();

export function refreshAll(): void {
  changes.dispatchEvent(new Event('change'));
}

/** `key` names what `load` loads: data of another key is never shown. */
export function useQuery<T>(key: unknown, load: () => Promise<T>, everyMs = USUAL_MS): Query<T> {
  const name = JSON.stringify(key);
  const [state, setState] = useState<Query<T> & { name?: string }>({});
  useEffect(() => {
    const lifetime = new AbortController();
    let [timer, requests, isOverdue]: [ReturnType<typeof setTimeout> | undefined, number, boolean] = [undefined, 0, false];
    const run = async (): Promise<void> => {
      clearTimeout(timer);
      isOverdue = document.hidden && requests > 0;
      if (isOverdue) return;
      const request = (requests += 1);
      const result: Query<T> = await load().then((data) => ({ data }), (error: Error) => ({ error: error instanceof Problem ? error : new Problem(0, error.message) }));
      if (request !== requests || lifetime.signal.aborted) return;
      setState((before) => ({ name, data: before.name === name ? before.data : undefined, ...result }));
      const isTemporary = result.error !== undefined && (result.error.status === 0 || result.error.status >= 500);
      const waitMs = isTemporary ? Math.min(everyMs, RETRY_MS) : everyMs;
      if (waitMs !== ON_CHANGE) timer = setTimeout(() => void run(), waitMs);
    };
    changes.addEventListener('change', () => void run(), lifetime);
    document.addEventListener('visibilitychange', () => isOverdue && void run(), lifetime);
    void run();
    return () => {
      lifetime.abort();
      clearTimeout(timer);
    };
  }, [name, everyMs]);
  return state.name === name ? state : {};
}

export function useApi<Name extends Operation>(operation: Name, request: Request<Name>, everyMs?: number): Query<Result<Name>> {
  return useQuery([operation, request], () => call(operation, request), everyMs);
}
