/** Reports the shape of a video to the style sheets, as classes of the root element. */

/** From this ratio of height to width on, filling a phone crops little. */
const TALL = 1.5;

/** Sets `portrait` for a video that is higher than wide, and `tall` for one that may be cropped to fill a phone. */
export function followShape(video: HTMLVideoElement): void {
  video.addEventListener('resize', () => {
    // A player that reconnects has no size for a moment.
    if (video.videoWidth === 0) return;
    const ratio = video.videoHeight / video.videoWidth;
    document.documentElement.classList.toggle('portrait', ratio > 1);
    document.documentElement.classList.toggle('tall', ratio >= TALL);
  });
}
