/**
 * The ways to receive a room, and which of them this browser can take.
 *
 * In: a query parameter, the browser's abilities. Out: a {@link Protocol} and the words for it.
 */
import type { Since02 } from '../base/release';

export const PROTOCOLS = ['stream', 'llhls', 'hls', 'flv', 'wsflv', 'webrtc'] as const;
export type Protocol = 'llhls' | 'hls' | 'flv' | 'wsflv' | Since02<'webrtc'>;
/** The pushed stream, and the choice of it where it works. They have a type of their own, because `Protocol` is released. */
export type Pushed = 'stream' | 'auto';
export type Choice = Protocol | Pushed;
/** `Chosen` in a form from which it is not inferred, so that a player of `'hls'` has the type of any other. */
export type Accepted<Chosen extends Choice> = Protocol | (Chosen extends Pushed ? Pushed : never);
/** The protocols that may play for a player that was given `Chosen`. */
export type Playing<Chosen extends Choice = Choice> = Protocol | (Chosen extends Pushed ? 'stream' : never);

export const DEFAULT_PROTOCOL: Protocol = 'llhls';

/** What plays a protocol. */
export type Library<Chosen extends Choice = Choice> = 'hls.js' | 'mpegts.js' | 'native' | Since02<'webrtc'> | (Chosen extends Pushed ? 'stream' : never);

/** What the browser brings along. */
export interface Abilities {
  /** hls.js can run: MediaSource, or ManagedMediaSource (iOS 17.1 and later). */
  readonly hlsJs: boolean;
  /** The browser plays HLS by itself. */
  readonly nativeHls: boolean;
  /** mpegts.js can run: MediaSource and streaming fetch. */
  readonly mpegtsJs: boolean;
  /** The browser receives H.264 over WebRTC. */
  readonly webrtc?: boolean;
  /** The pushed stream can play: MediaSource and WebSocket. */
  readonly stream?: boolean;
  /** It is one of Apple's, where `auto` stays on HLS. */
  readonly isApple?: boolean;
}

interface Wording {
  readonly label: string;
  readonly detail: string;
}

const WORDING: Record<Playing, Wording> = {
  stream: { label: 'WebSocket', detail: 'Low latency, and steady on mobile networks' },
  llhls: { label: 'LL-HLS', detail: 'Low latency: under a second behind' },
  hls: { label: 'HLS', detail: 'Classic: steady, seconds behind' },
  flv: { label: 'HTTP-FLV', detail: 'Lowest latency: one long download, in up to five tabs' },
  wsflv: { label: 'WS-FLV', detail: 'Lowest latency: over a WebSocket' },
  webrtc: { label: 'WebRTC', detail: 'Real time: falls back to LL-HLS where it cannot play' },
};

const ALIASES: ReadonlyMap<string, Choice> = new Map([
  ['auto', 'auto'],
  ['ll-hls', 'llhls'],
  ['httpflv', 'flv'],
  ['http-flv', 'flv'],
  ['ws-flv', 'wsflv'],
  ['whep', 'webrtc'],
]);

/** The protocol that `text` names, null if none. */
export function parseProtocol(text: string | null): Choice | null {
  const wanted = text?.toLowerCase() ?? '';
  return PROTOCOLS.find((protocol) => protocol === wanted) ?? ALIASES.get(wanted) ?? null;
}

/** The protocol to try first for a choice. */
export function preferred(choice: Choice, { stream, isApple }: Abilities): Playing {
  if (choice !== 'auto') return choice;
  return stream === true && isApple !== true ? 'stream' : DEFAULT_PROTOCOL;
}

export function protocolLabel(protocol: Playing): string {
  return WORDING[protocol].label;
}

export function protocolDetail(protocol: Playing): string {
  return WORDING[protocol].detail;
}

/** Why `protocol` cannot be played here; null if it can. */
export function unavailable(protocol: Playing, abilities: Abilities): string | null {
  if (protocol === 'webrtc') return abilities.webrtc === true ? null : 'This browser cannot play WebRTC';
  if (protocol === 'stream') return abilities.stream === true ? null : 'This browser cannot play this protocol';
  const isFlv = protocol === 'flv' || protocol === 'wsflv';
  if (isFlv) return abilities.mpegtsJs ? null : 'This browser cannot play FLV';
  return abilities.hlsJs || abilities.nativeHls ? null : 'This browser cannot play HLS';
}

/**
 * Which player takes a protocol. hls.js goes first wherever it runs: Chromium also claims HLS for
 * itself and then plays it seven seconds behind. Native HLS is for iPhones without ManagedMediaSource.
 */
export function engineFor(protocol: Playing, abilities: Abilities): Library | null {
  if (unavailable(protocol, abilities) !== null) return null;
  if (protocol === 'webrtc' || protocol === 'stream') return protocol;
  if (protocol === 'flv' || protocol === 'wsflv') return 'mpegts.js';
  return abilities.hlsJs ? 'hls.js' : 'native';
}
