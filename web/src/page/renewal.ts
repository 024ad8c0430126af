/** Sets up the renewal of a page's token from its address: `#embedder=ORIGIN` or `#renew=ORIGIN` (docs/play/watch-page.md). */
import { keepToken, takeRenewal, takeToken } from '../player/access';
import { roomLabel, type Room } from '../player/room';
import { TokenKeeper, type TokenSource } from './token-keeper';
import { fromApplication, fromEmbedder, parseOrigin, TIMEOUT_MS } from './token-sources';

export interface Access {
  readonly keeper: TokenKeeper;
  /** The origin of the page around this one, if the address names it. */
  readonly embedder: string | null;
}

/** Resolves when the page should connect. `server` is the edge's base URL. */
export async function keepAccess(room: Room, server: string): Promise<Access> {
  const renewal = takeRenewal(room);
  const token = takeToken(room);
  const [embedder, application] = [window.parent === window ? null : originOf(renewal, 'embedder'), originOf(renewal, 'renew')];
  let source: TokenSource | null = null;
  if (embedder !== null) source = fromEmbedder(embedder, roomLabel(room), (offered) => keeper.offer(offered));
  else if (application !== null) source = fromApplication(application, roomLabel(room));
  let aheadMs = 0;
  const keeper = new TokenKeeper(token, source, () => Date.now() + aheadMs);
  keeper.subscribe((newer) => keepToken(room, newer));
  if (source !== null) aheadMs = await serverAheadMs(server);
  await keeper.start();
  return { keeper, embedder };
}

function originOf(renewal: URLSearchParams, name: string): string | null {
  const text = renewal.get(name);
  const origin = parseOrigin(text);
  if (text !== null && origin === null) console.error(`#${name}=${text} is ignored: pass an origin without a path, such as https://app.example.org`);
  return origin;
}

/** Tokens expire by the server's clock, and a viewer's may be hours off. */
async function serverAheadMs(server: string): Promise<number> {
  const abort = new AbortController();
  const timer = setTimeout(() => abort.abort(), TIMEOUT_MS);
  const response = await fetch(`${server}/healthz`, { cache: 'no-store', signal: abort.signal }).catch(() => null);
  clearTimeout(timer);
  // The header has whole seconds; rounding up errs towards renewing early.
  return Date.parse(response?.headers.get('date') ?? '') + 1000 - Date.now() || 0;
}
