/**
 * The first script of the watch page: opens the pushed stream while the others load. Its handshake takes three round
 * trips.
 *
 * It leaves every unusual case to the page, and changes neither the address nor the storage.
 */
import { takeRenewal, takeToken } from '../player/access';
import { NEAR_ROUND_TRIP_S, openEarly } from '../player/early-socket';
import { parseProtocol, type Choice } from '../player/protocol';
import { endpoints, roomFromPath, serverBase } from '../player/room';

async function operatorsChoice(server: string): Promise<Choice | null> {
  const { protocol } = (await (await fetch(`${server}/assets/site.json`)).json()) as { protocol?: string };
  return parseProtocol(protocol ?? null);
}

async function open(): Promise<void> {
  const [room, server, query] = [roomFromPath(location.pathname), serverBase(location), new URLSearchParams(location.search)];
  const [page] = performance.getEntriesByType('navigation') as PerformanceNavigationTiming[];
  if (room === null || query.has('q') || !page || page.responseStart - page.requestStart < NEAR_ROUND_TRIP_S * 1000) return;
  const ignore = (): void => {};
  const readOnly = { location, history: { replaceState: ignore }, sessionStorage: { getItem: (key: string) => sessionStorage.getItem(key), setItem: ignore } };
  const [isRenewed, token] = [takeRenewal(room, readOnly).toString() !== '', takeToken(room, readOnly)];
  if (isRenewed || typeof MediaSource !== 'function' || navigator.vendor.startsWith('Apple')) return;
  const choice = parseProtocol(query.get('protocol')) ?? (await operatorsChoice(server));
  if (choice === 'auto' || choice === 'stream') openEarly(endpoints(room, server).stream, choice, token);
}

open().catch(() => {
  // The page connects by itself, and reports what fails.
});
