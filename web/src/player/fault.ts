/**
 * What can go wrong while playing, in one closed set, and what to tell the viewer.
 *
 * In: whatever an engine or an HTTP status says. Out: a {@link Fault}; the supervisor decides by its
 * kind, the page shows its sentence. Wording only; no decisions are made here.
 */

export type FaultKind =
  | 'not-found' // nobody streams under this name
  | 'busy' // the server knows the room and has nothing to send yet, or asks to come back later
  | 'denied' // not allowed to watch
  | 'network' // connection refused, broken, or timed out
  | 'server' // an answer that is not what was asked for
  | 'frozen' // time stood still without any error
  | 'decode' // the browser's decoder or buffer gave up
  | 'codec' // this browser has no decoder for it
  | 'unsupported'; // this browser can play nothing of what we offer

export interface Fault {
  readonly kind: FaultKind;
  /** For the overlay and bug reports: what the library or the server said. */
  readonly detail: string;
  /** Of `denied`: 401 if another token may help, otherwise 403. */
  readonly status?: number;
  /** Of `denied`: the server's explanation, if it gave one. */
  readonly reason?: string;
  /** Of `codec`: the video codec that has no decoder, as `H.265`. The player then waits for a rendition in another. */
  readonly codec?: string;
}

const SENTENCES: Record<FaultKind, string> = {
  'not-found': 'Nobody is streaming here right now.',
  busy: 'The server is not ready to send this stream yet.',
  denied: 'You are not allowed to watch this stream. Ask whoever sent you the link for a new one.',
  network: 'The connection to the server was lost.',
  server: 'The server sent an invalid response.',
  frozen: 'The video froze.',
  decode: 'Your browser could not decode the stream. Another protocol may work better.',
  codec: 'Your browser cannot play the video or audio format of this stream.',
  unsupported: 'Your browser cannot play live streams on this page. Try the links below in VLC or another browser.',
};

/** A human sentence for `fault`. */
export function faultSentence(fault: Fault): string {
  // The reason of a 401 is about the token's form, which is of no use to a viewer.
  if (fault.status === 403 && fault.reason !== undefined) return `The server refused playback. ${sentenceOf(fault.reason)}`;
  return fault.codec === undefined ? SENTENCES[fault.kind] : codecSentence(fault.codec);
}

export function codecSentence(codec: string): string {
  return `Your browser cannot decode ${codec} video.`;
}

/** Problem details are lowercase fragments. */
export function sentenceOf(reason: string): string {
  return reason.charAt(0).toUpperCase() + reason.slice(1) + (reason.endsWith('.') ? '' : '.');
}

/** The fault that a failed response stands for. */
export function faultOfStatus(status: number, detail: string, reason?: string): Fault {
  const kind = faultKindOfStatus(status);
  if (kind !== 'denied') return { kind, detail };
  return reason === undefined ? { kind, detail, status } : { kind, detail: `${detail}: ${reason}`, status, reason };
}

/** The kind that an HTTP status stands for; status 0 is a request that got no answer. */
export function faultKindOfStatus(status: number): FaultKind {
  if (status === 404 || status === 410) return 'not-found';
  if (status === 401 || status === 403) return 'denied';
  if (status === 429 || status === 503) return 'busy';
  if (status === 0) return 'network';
  return 'server';
}
