/**
 * The seek bar of the watch page, shown while the room is recorded.
 *
 * The past plays in a video of its own over the paused live player, which stays tuned for the live edge alone. Commands
 * to play, pause and go live pass through here to the video that is shown.
 */
import './dvr.css';
import { byId, make } from '../page/element';
import { t } from '../page/language';
import type { TokenKeeper } from '../page/token-keeper';
import { clipId, clock, Recordings, type Dvr } from './api';
import type { Playback } from './playback';

const STATUS_INTERVAL_MS = 5_000;
const DRAW_INTERVAL_MS = 500;
/** A position this near to the end is live. */
const LIVE_MS = 3_000;
/** Length of a clip, back from the picture that is shown. */
const CLIP_MS = 30_000;

interface LivePlayer {
  readonly video: HTMLVideoElement;
  pause(): void;
  togglePlay(): void;
  goLive(): void;
}

export class SeekBar {
  private readonly bar = byId('dvr', HTMLElement);
  private readonly range = byId('dvr-range', HTMLInputElement);
  private readonly offset = byId('dvr-offset', HTMLElement);
  private readonly clip = byId('dvr-clip', HTMLAnchorElement);
  private readonly video = Object.assign(make('video', 'dvr-video'), { playsInline: true });
  private readonly recordings: Recordings;
  private dvr: (Dvr & { readonly receivedAt: number }) | null = null;
  private playback: Playback | null = null;
  /** Where the viewer wants to be, while the code that plays the past is loading. */
  private wantedMs: number | null = null;
  private isDragging = false;
  private failure = '';

  /** `roomUrl` is `{server}/{app}/{name}`. `changed` is called when the past opens, closes, plays or pauses. */
  constructor(
    private readonly player: LivePlayer,
    roomUrl: string,
    access: TokenKeeper,
    private readonly changed: () => void,
  ) {
    this.recordings = new Recordings(roomUrl, access.token);
    access.subscribe((token) => this.setToken(token));
    byId('dvr-replays', HTMLAnchorElement).href = this.recordings.page();
    this.range.oninput = () => {
      this.isDragging = true;
      this.draw();
    };
    this.range.onchange = () => this.seek(-Number(this.range.value));
    this.video.onplay = this.video.onpause = changed;
    player.video.addEventListener('volumechange', () => this.copySound());
    // A reconnect plays the live video too: before the past has opened, or with an event that follows the pause.
    player.video.addEventListener('play', () => {
      if (this.playback !== null && !player.video.paused) this.close();
    });
    setInterval(() => this.draw(), DRAW_INTERVAL_MS);
    void this.poll();
  }

  /** The video of the past, while the viewer watches it. */
  get past(): HTMLVideoElement | null {
    return this.playback === null ? null : this.video;
  }

  togglePlay(): void {
    if (this.past === null) this.player.togglePlay();
    else if (this.past.paused) this.past.play().catch(() => undefined);
    else this.past.pause();
  }

  goLive(): void {
    this.seek(0);
  }

  private setToken(token: string): void {
    this.recordings.setToken(token);
    this.playback?.setToken(token);
  }

  private async poll(): Promise<void> {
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
    } else if (this.playback === null) void this.open(timeMs);
    else this.playback.seek(timeMs);
    this.draw();
  }

  private async open(timeMs: number): Promise<void> {
    this.wantedMs = timeMs;
    const loaded = await import('./playback').catch(() => null);
    if (this.wantedMs !== timeMs) return;
    const fail = (why: string): void => {
      this.seek(0);
      this.failure = t(why);
    };
    if (loaded === null) return fail('The player could not be loaded');
    this.wantedMs = null;
    this.player.pause();
    this.copySound();
    this.player.video.after(this.video);
    this.playback = new loaded.Playback(this.video, this.recordings.url('dvr.m3u8'), timeMs, fail);
    document.body.classList.add('time-shifted');
    this.draw();
    this.changed();
  }

  private close(): void {
    this.wantedMs = null;
    if (this.playback === null) return;
    this.playback.close();
    this.playback = null;
    this.video.remove();
    document.body.classList.remove('time-shifted');
    this.changed();
  }

  private copySound(): void {
    Object.assign(this.video, { muted: this.player.video.muted, volume: this.player.video.volume });
  }

  private draw(): void {
    const { dvr, endMs, playback, range } = this;
    for (const part of [range, this.offset, this.clip]) part.hidden = dvr === null;
    if (dvr === null) return;
    const shownMs = playback === null ? (this.wantedMs ?? endMs) : playback.timeMs;
    range.min = String(Math.floor((dvr.start_ms - endMs) / 1000) * 1000);
    if (!this.isDragging && shownMs !== null) range.value = String(shownMs - endMs);
    const behind = range.value === '0' ? '' : `−${clock(-Number(range.value))}`;
    this.offset.textContent = this.failure || behind;
    range.setAttribute('aria-valuetext', behind || t('Live'));
    if (shownMs !== null) this.clip.href = this.recordings.page(`?clip=${clipId(dvr.broadcast, shownMs - CLIP_MS, shownMs)}`);
  }
}
