/**
 * What the chaser has to know about single browsers. Reads the element and the navigator; changes nothing.
 */

type FirefoxVideo = HTMLVideoElement & { mozParsedFrames?: number; mozDecodedFrames?: number };

/**
 * False in WebKit's GStreamer ports (GTK, WPE). A change of rate there flushes the decoder and unmutes the element,
 * which the autoplay policy then pauses. No feature reveals that before it happens.
 */
export function canChangeRate(): boolean {
  const { vendor, platform } = globalThis.navigator ?? {};
  return !(vendor?.startsWith('Apple') && /Linux|BSD/.test(platform ?? ''));
}

/**
 * Frames that Firefox has read without decoding them; 0 in other browsers. When its decoder reaches the end of the
 * buffer in a stream with B-frames, it starts again at the last key frame and loses frames, but reports no drops.
 */
export function discardedFrames(video: FirefoxVideo): number {
  return (video.mozParsedFrames ?? 0) - (video.mozDecodedFrames ?? 0);
}
