/**
 * The last picture, kept while there is no player: a reconnect, another protocol. Before the first, the room's cover.
 *
 * In: the video element just before its player is dropped. Out: a canvas behind the message, so that a
 * short break looks like a pause and not like the end.
 */
import { byId } from '../page/element';

export class Still {
  private readonly canvas = byId('still', HTMLCanvasElement);
  private hasPlayed = false;

  /** Keeps what `video` shows now; if that is nothing, what was kept before stays. */
  capture(video: HTMLVideoElement): void {
    if (video.readyState < HTMLMediaElement.HAVE_CURRENT_DATA || video.videoWidth === 0) return;
    this.draw(video, video.videoWidth, video.videoHeight);
  }

  /** Shows the cover while `video` has had no frame. It needs the same token as the stream. */
  showPoster(roomUrl: string, token: string | null, video: HTMLVideoElement): void {
    const isBlank = (): boolean => !this.hasPlayed && video.readyState < HTMLMediaElement.HAVE_CURRENT_DATA;
    if (!isBlank()) return;
    const image = Object.assign(new Image(), { fetchPriority: 'low' });
    image.onload = () => isBlank() && this.draw(image, image.width, image.height);
    image.src = `${roomUrl}/cover.jpg${token === null ? '' : `?token=${encodeURIComponent(token)}`}`;
  }

  private draw(source: CanvasImageSource, width: number, height: number): void {
    Object.assign(this.canvas, { width, height, hidden: false });
    this.canvas.getContext('2d')?.drawImage(source, 0, 0);
  }

  clear(): void {
    this.hasPlayed = this.canvas.hidden = true;
  }
}
