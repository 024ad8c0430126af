/**
 * Joins what the connections of the pushed stream deliver into one sequence for the buffer. Pure.
 *
 * In: init segments and parts, which overlap after a reconnect or an urgent switch. Out: what to append. An init segment
 * makes a browser wait for the next key frame, so one that it already has is left out. Parts of another rendition that
 * cover buffered time are held until they reach beyond it, because appending the first would remove what follows it.
 */
import type { Media } from './stream-buffer';
import type { InitMessage, PartMessage } from './stream-socket';

/** A part that begins further before the end of the last is of another timeline. */
const MAX_OVERLAP_MS = 15_000;
/** So is one that overlaps the last, but is dated this much later than its end: a short broadcast was followed by another. */
const MAX_DATE_LEAD_MS = 1_000;
/** Times of parts are rounded. */
const ROUNDING_MS = 10;

interface Init extends Required<Media> {
  readonly rendition: string;
}

export interface Splice {
  readonly media: readonly Media[];
  /** Where the media begins, in seconds, if it replaces some that is buffered. */
  readonly replacesFromS: number | null;
}

export class Splicer {
  private appended: { readonly init: Init; readonly endMs: number; readonly endDate: number } | null = null;
  private init: Init | null = null;
  private held: { readonly startMs: number; readonly media: Media[] } | null = null;

  /** The rendition and the time from which a new connection continues. */
  get position(): { readonly q: string; readonly from: number } | null {
    return this.appended && { q: this.appended.init.rendition, from: this.appended.endMs };
  }

  takeInit({ q, type }: InitMessage, bytes: Uint8Array<ArrayBuffer>): void {
    const known = this.appended?.init;
    const isKnown = known?.rendition === q && known.bytes.length === bytes.length && known.bytes.every((byte, at) => byte === bytes[at]);
    [this.init, this.held] = [isKnown ? known : { rendition: q, type, bytes }, null];
  }

  /** Null if the buffer cannot continue with this part: the timeline has restarted, or there are other tracks. */
  takePart({ start, end, date }: PartMessage, bytes: Uint8Array<ArrayBuffer>): Splice | null {
    const { init, appended } = this;
    if (init === null) return null;
    if (appended !== null && (start < appended.endMs - MAX_OVERLAP_MS || tracksOf(init) !== tracksOf(appended.init))) return null;
    if (appended !== null && start < appended.endMs - ROUNDING_MS && date > appended.endDate + MAX_DATE_LEAD_MS) return null;
    const isCovered = appended !== null && end <= appended.endMs + ROUNDING_MS;
    if (init !== appended?.init) this.held ??= { startMs: start, media: [init] };
    const { startMs, media } = this.held ?? { startMs: start, media: [] };
    media.push({ bytes });
    if (isCovered) return { media: [], replacesFromS: null };
    [this.appended, this.held] = [{ init, endMs: end, endDate: date + end - start }, null];
    return { media, replacesFromS: appended !== null && startMs < appended.endMs - ROUNDING_MS ? startMs / 1000 : null };
  }
}

function tracksOf({ type }: Init): string {
  return `${type.split('/')[0]} ${type.split(',').length}`;
}
