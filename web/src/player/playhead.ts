/**
 * Where the playhead is in what is buffered, and how it gets over gaps.
 */

/** Ranges closer than this are one to a player, which steps over the gap. */
const GAP_S = 0.1;
/** With less buffered, the playhead has reached a gap. */
export const DRY_S = 0.15;

/** A seek into a shorter rest before a gap may never complete. */
const SEEKABLE_S = 1;

type Ranges = Pick<TimeRanges, 'length' | 'start' | 'end'>;

/** Seconds buffered without a gap from `timeS` on. */
export function bufferedAheadS(ranges: Ranges, timeS: number): number {
  let endS: number | null = null;
  for (let i = 0; i < ranges.length; i++) {
    const reached: number = endS ?? timeS;
    if (ranges.start(i) <= reached + GAP_S && ranges.end(i) > reached) endS = ranges.end(i);
  }
  return endS === null ? 0 : endS - timeS;
}

/** The end of everything buffered; null if nothing is. */
export function bufferedEndS(ranges: Ranges): number | null {
  return ranges.length === 0 ? null : ranges.end(ranges.length - 1);
}

/**
 * Moves the playhead to the first media, and over a gap that it has reached. After a gap in the video alone, Chromium
 * would play the audio for three seconds without a picture.
 */
export function crossGap(video: Pick<HTMLMediaElement, 'buffered' | 'currentTime' | 'readyState' | 'seeking' | 'HAVE_FUTURE_DATA'>): void {
  const { buffered, currentTime } = video;
  const starts = Array.from({ length: buffered.length }, (_, at) => buffered.start(at));
  const at = starts.findIndex((startS) => startS > currentTime);
  const restS = at > 0 ? buffered.end(at - 1) - currentTime : 0;
  // A browser that has run dry waits for more than the rest before a gap.
  const isStarved = video.readyState < video.HAVE_FUTURE_DATA && (!video.seeking || restS < SEEKABLE_S);
  if (at >= 0 && (isStarved || restS < DRY_S)) video.currentTime = buffered.start(at) + 0.001;
}
