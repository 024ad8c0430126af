/**
 * The seek bar of the watch page, shown while the room is recorded.
 *
 * The past plays in a video of its own over the paused live player, which stays tuned for the live edge alone.
 */
import './dvr.css';
import { make } from '../page/element';
import type { TokenKeeper } from '../page/token-keeper';
import { clipId, clock, Recordings, type Dvr } from './api';
import { Playback } from './playback';

const STATUS_INTERVAL_MS = 5_000;
const DRAW_INTERVAL_MS = 500;
/** A position this near to the end is live. */
const LIVE_MS = 3_000;
/** Length of a clip, back from the picture that is shown. */
const CLIP_MS = 30_000;

interface LivePlayer {
  readonly video: HTMLVideoElement;
  pause(): void;
  goLive(): void;
}

/** Adds the bar below `stage`, for the room at `{server}/{app}/{name}`. */
export function addSeekBar(stage: HTMLElement, player: LivePlayer, roomUrl: string, access: TokenKeeper): void {
  const bar = new SeekBar(stage, player, new Recordings(roomUrl, access.token));
  access.subscribe((token) => bar.setToken(token));
  void bar.poll();
}

class SeekBar {
  private readonly bar = make('div', 'dvr');
  private readonly range = Object.assign(make('input'), { type: 'range', step: '1000', max: '0' });
  private readonly offset = make('output');
  private readonly live = make('button', 'small', 'Live');
  private readonly clip = make('a', '', 'Clip');
  private readonly video = Object.assign(make('video', 'dvr-video'), { controls: true, playsInline: true });
  private dvr: (Dvr & { readonly receivedAt: number }) | null = null;
  private playback: Playback | null = null;
  private isDragging = false;
  private failure = '';

  constructor(
    private readonly stage: HTMLElement,
    private readonly player: LivePlayer,
    private readonly recordings: Recordings,
  ) {
    const replays = Object.assign(make('a', '', 'Replays'), { href: recordings.page() });
    this.bar.append(this.range, this.offset, this.live, this.clip, replays);
    this.bar.hidden = true;
    stage.after(this.bar);
    this.clip.title = 'Clip the last 30 seconds';
    this.range.setAttribute('aria-label', 'Position in the broadcast');
    this.range.oninput = () => {
      this.isDragging = true;
      this.draw();
    };
    this.range.onchange = () => this.seek(-Number(this.range.value));
    this.live.onclick = () => this.seek(0);
    // Keys on this video are its own, not the live player's.
    this.video.onkeydown = (event) => event.key.toLowerCase() === 'l' || event.stopPropagation();
    player.video.addEventListener('play', () => this.close());
    setInterval(() => this.draw(), DRAW_INTERVAL_MS);
  }

  setToken(token: string): void {
    this.recordings.setToken(token);
    this.playback?.setToken(token);
  }

  async poll(): Promise<void> {
    const status = await this.recordings.status().catch(() => null);
    if (status?.enabled === false) return;
    if (status !== null) {
      this.bar.hidden = !status.replays;
      this.dvr = status.dvr && { ...status.dvr, receivedAt: performance.now() };
      this.draw();
    }
    setTimeout(() => void this.poll(), STATUS_INTERVAL_MS * (status === null ? 6 : 1));
  }

  /** Program time of the live edge; the viewer's own clock may be wrong. */
  private get endMs(): number {
    return this.dvr === null ? 0 : this.dvr.end_ms + performance.now() - this.dvr.receivedAt;
  }

  private seek(behindMs: number): void {
    this.isDragging = false;
    this.failure = '';
    // A step of the arrow keys leaves the live edge, too.
    const timeMs = this.endMs - Math.max(behindMs, 2 * LIVE_MS);
    if (behindMs === 0 || (behindMs < LIVE_MS && this.playback !== null)) {
      this.close();
      this.player.goLive();
    } else if (this.playback === null) this.open(timeMs);
    else this.playback.seek(timeMs);
    this.draw();
  }

  private open(timeMs: number): void {
    this.player.pause();
    Object.assign(this.video, { muted: this.player.video.muted, volume: this.player.video.volume });
    this.stage.append(this.video);
    this.playback = new Playback(this.video, this.recordings.url('dvr.m3u8'), timeMs, (why) => {
      this.seek(0);
      this.failure = why;
    });
    document.body.classList.add('time-shifted');
  }

  private close(): void {
    this.playback?.close();
    this.playback = null;
    this.video.remove();
    document.body.classList.remove('time-shifted');
  }

  private draw(): void {
    const { dvr, endMs, playback, range } = this;
    for (const part of [range, this.offset, this.clip]) part.hidden = dvr === null;
    this.live.hidden = dvr === null && playback === null;
    this.live.classList.toggle('quiet', playback === null);
    if (dvr === null) return;
    const shownMs = playback === null ? endMs : playback.timeMs;
    range.min = String(Math.floor((dvr.start_ms - endMs) / 1000) * 1000);
    if (!this.isDragging && shownMs !== null) range.value = String(shownMs - endMs);
    const behind = range.value === '0' ? '' : `−${clock(-Number(range.value))}`;
    this.offset.textContent = this.failure || behind;
    range.setAttribute('aria-valuetext', behind || 'Live');
    if (shownMs !== null) this.clip.href = this.recordings.page(`?clip=${clipId(dvr.broadcast, shownMs - CLIP_MS, shownMs)}`);
  }
}
