/** Corrects which parts hls.js 1.7 counts as loaded. It loads the first one that follows a loaded one. */
import type { LevelDetails, Part } from 'hls.js/light';

/**
 * Marks the parts of a playlist that are not needed. `completed` is the last part of the newest segment that was loaded
 * to its end, of any rendition.
 *
 * Of parts that hls.js loads in a row, some do not count as loaded. It then waits at the end of their segment until the
 * playlist drops its parts, two segments later.
 *
 * After a change of rendition, it looks up the end of the buffer without tolerance. If audio ends a moment before its
 * segment, it loads that segment again, over the playhead.
 */
export function markLoaded({ partList }: LevelDetails, completed: Part | null): void {
  let later: Part | undefined;
  for (const part of [...(partList ?? [])].reverse()) {
    if (part.loaded) later = part;
    else if (part.fragment === later?.fragment) part.elementaryStreams = later.elementaryStreams;
    else if (completed !== null && part.fragment.sn <= completed.fragment.sn) part.elementaryStreams = completed.elementaryStreams;
  }
}
