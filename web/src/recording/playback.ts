/** Plays a playlist of recorded segments, by hls.js or natively, and positions it by program time. */
import Hls from 'hls.js/light';
import { explain } from './api';

export class Playback {
  private readonly hls: Hls | null = null;

  /** Starts at the program time `startMs`, or at the beginning. */
  constructor(
    private readonly video: HTMLVideoElement & { getStartDate?(): Date },
    url: string,
    startMs: number | null,
    failed: (why: string) => void,
  ) {
    if (Hls.isSupported()) {
      const hls = new Hls({ enableWorker: false, lowLatencyMode: false, autoStartLoad: false, backBufferLength: 60 });
      this.hls = hls;
      hls.once(Hls.Events.MANIFEST_PARSED, () => hls.startLoad(0));
      hls.once(Hls.Events.LEVEL_UPDATED, () => startMs !== null && hls.startLoad(this.positionOf(startMs)));
      hls.on(Hls.Events.ERROR, (_, error) => error.fatal && failed(explain(error.response?.code)));
      hls.loadSource(url);
      hls.attachMedia(video);
    } else {
      video.src = url;
      video.onerror = () => failed(explain(undefined));
      video.onloadedmetadata = () => startMs !== null && this.seek(startMs);
    }
    // Where autoplay is not allowed, the viewer has the play button.
    video.play().catch(() => undefined);
  }

  /** Program time of the picture that is shown. */
  get timeMs(): number | null {
    if (this.video.readyState === this.video.HAVE_NOTHING) return null;
    const position = this.video.currentTime;
    const anchor = this.anchor((start) => start.position <= position);
    return anchor === undefined ? null : anchor.timeMs + (position - anchor.position) * 1000;
  }

  seek(timeMs: number): void {
    this.video.currentTime = this.positionOf(timeMs);
  }

  close(): void {
    this.hls?.destroy();
    this.video.removeAttribute('src');
    this.video.load();
  }

  private positionOf(timeMs: number): number {
    const anchor = this.anchor((start) => start.timeMs <= timeMs);
    return anchor === undefined ? 0 : anchor.position + Math.max(0, timeMs - anchor.timeMs) / 1000;
  }

  /** The last start of a segment that `isBefore` holds for, else the first. */
  private anchor(isBefore: (start: Anchor) => boolean): Anchor | undefined {
    const fragments = this.hls?.latestLevelDetails?.fragments ?? [{ start: 0, programDateTime: this.video.getStartDate?.().getTime() }];
    let found: Anchor | undefined;
    for (const { start, programDateTime } of fragments) {
      if (!programDateTime) continue;
      const anchor = { position: start, timeMs: programDateTime };
      if (found !== undefined && !isBefore(anchor)) break;
      found = anchor;
    }
    return found;
  }
}

/** A position in the video, in seconds, with its program time. */
interface Anchor {
  readonly position: number;
  readonly timeMs: number;
}
