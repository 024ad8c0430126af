/**
 * Playing over a WebSocket while HTTP requests get no response.
 *
 * A page cannot close an HTTP/2 connection that a NAT has forgotten. Where it has no second one (`pool.ts`), or has
 * lost both, its requests hang until the browser gives up: about 25 s in Chromium, and 66 s in Firefox. A WebSocket
 * always has a connection of its own. The player returns with the first response, since a CDN may be meant to carry the
 * video.
 */
import { preferred, type Abilities, type Playing } from './protocol';

/** Time without a response to a look-up after which the detour begins. */
export const DETOUR_AFTER_MS = 4_000;

/** The protocol that stands in for `protocol`; null if there is none. */
export function detourFor(protocol: Playing, abilities: Abilities): Playing | null {
  if (protocol === 'stream' || protocol === 'wsflv') return protocol;
  if (protocol === 'flv') return 'wsflv';
  return preferred('auto', abilities) === 'stream' ? 'stream' : null;
}
