/**
 * HTTP-FLV and WS-FLV by mpegts.js.
 *
 * In: an http(s) or ws(s) URL and a video element. Out: pictures, figures, one fault or end. The stream
 * carries no clock, so its latency is what is buffered and not yet shown; `chaser.ts` keeps that near its
 * target. Loaded on demand: most viewers never need it.
 */
import mpegts from 'mpegts.js';
import { Chaser, follow, widened } from './chaser';
import { NO_FIGURES, type Engine, type EngineEvents, type Figures } from './engine';
import type { Fault } from './fault';
import { loaderOf } from './flv-loader';
import { FlvSource } from './flv-source';
import { SpanMeter } from './meter';
import { bufferedAheadS, bufferedEndS, crossGap } from './playhead';
import { discardedFrames } from './quirks';
import { MAIN } from './renditions';
import { withToken } from './room';

/** Buffered and not yet shown: the target, and what still counts as live. */
const TARGET_LATENCY_S = 0.3;
const MAX_LATENCY_S = 0.6;
/** mpegts.js reports its network speed this often. */
const REPORT_MS = 500;
const BITRATE_WINDOW_S = 4;
/** A format complaint counts only if there is no picture so long after it: some are about a tag one can do without. */
const FORMAT_PATIENCE_MS = 3_000;

mpegts.LoggingControl.applyConfig({
  enableVerbose: false,
  enableDebug: false,
  enableInfo: false,
  enableWarn: false,
});

type Player = ReturnType<typeof mpegts.createPlayer>;

export class FlvEngine implements Engine {
  readonly library = 'mpegts.js';
  private readonly player: Player;
  private readonly source: FlvSource;
  private readonly bitrate = new SpanMeter(BITRATE_WINDOW_S);
  private readonly chaser = new Chaser(() => discardedFrames(this.video));
  private formatTimer: ReturnType<typeof setTimeout> | undefined;
  private reserveS = 0;
  private over = false;

  constructor(
    private readonly video: HTMLVideoElement,
    private readonly url: string,
    private readonly events: EngineEvents,
  ) {
    this.source = new FlvSource(url, (fault) => this.fail(fault));
    this.player = mpegts.createPlayer(
      { type: 'flv', isLive: true, url },
      {
        customLoader: loaderOf(this.source),
        enableStashBuffer: false,
        lazyLoad: false,
        statisticsInfoReportInterval: REPORT_MS,
        autoCleanupSourceBuffer: true,
        autoCleanupMaxBackwardDuration: 30,
        autoCleanupMinBackwardDuration: 10,
      },
    );
    this.player.on(mpegts.Events.ERROR, (_type: string, detail: string, info: { code?: number; msg?: string }) => this.onError(detail, info));
    this.player.on(mpegts.Events.LOADING_COMPLETE, () => this.finish());
    this.player.on(mpegts.Events.STATISTICS_INFO, (info: { speed?: number }) => {
      this.bitrate.add((info.speed ?? 0) * 1024 * 8 * (REPORT_MS / 1000), REPORT_MS / 1000);
    });
  }

  get heardMs(): number {
    return this.source.heardMs;
  }

  attach(): void {
    this.player.attachMediaElement(this.video);
    this.player.load();
  }

  tick(nowMs: number, reserveS: number): void {
    const { video } = this;
    this.reserveS = reserveS;
    // An edge skips ahead for a viewer that lags, and mpegts.js loses up to two frames at a change of resolution.
    crossGap(video);
    const endS = bufferedEndS(video.buffered);
    if (endS === null || video.seeking) return;
    const aheadS = endS - video.currentTime;
    const targetS = TARGET_LATENCY_S + reserveS;
    const advice = this.chaser.advise(nowMs, video.currentTime, { latencyS: aheadS, targetS, aheadS });
    follow(video, widened(advice, video.playbackRate, { latencyS: this.chaser.mostAheadS, targetS }));
  }

  stalled(nowMs: number): void {
    this.chaser.stalled(nowMs);
  }

  goLive(): void {
    const end = bufferedEndS(this.video.buffered);
    if (end === null) return;
    const liveS = end - this.chaser.extraS - this.reserveS;
    if (liveS - this.video.currentTime > MAX_LATENCY_S) this.video.currentTime = liveS - TARGET_LATENCY_S;
  }

  setQuality(): boolean {
    return false;
  }

  setCeiling(): boolean {
    return false;
  }

  setToken(token: string): boolean {
    this.source.moveTo(withToken(this.url, token));
    return true;
  }

  figures(): Figures {
    const behindS = this.behindS();
    if (behindS === null) return NO_FIGURES;
    const media = this.player.mediaInfo as { videoCodec?: string; audioCodec?: string };
    const codecs = [media.videoCodec, media.audioCodec].filter((codec) => codec !== undefined).join(', ');
    return {
      latency: { seconds: behindS, basis: 'buffer' },
      edgeLatencyS: behindS,
      targetS: TARGET_LATENCY_S + this.chaser.extraS + this.reserveS,
      bitrateBps: this.bitrate.perSecond(),
      codecs: codecs === '' ? null : codecs,
      rendition: new URL(this.url).searchParams.get('q') ?? MAIN,
    };
  }

  destroy(): void {
    this.over = true;
    clearTimeout(this.formatTimer);
    this.source.close();
    this.player.destroy();
    this.video.playbackRate = 1;
  }

  private behindS(): number | null {
    if (this.video.readyState < HTMLMediaElement.HAVE_CURRENT_DATA) return null;
    return bufferedAheadS(this.video.buffered, this.video.currentTime);
  }

  private onError(detail: string, info: { code?: number; msg?: string }): void {
    const text = `${detail}: ${info.msg ?? ''} ${info.code ?? ''}`.trim();
    if (detail === mpegts.ErrorDetails.MEDIA_MSE_ERROR) {
      this.fail({ kind: 'decode', detail: text });
    } else if (this.formatTimer === undefined) {
      this.formatTimer = setTimeout(() => {
        if (this.video.readyState < HTMLMediaElement.HAVE_CURRENT_DATA) this.fail({ kind: 'codec', detail: text });
      }, FORMAT_PATIENCE_MS);
    }
  }

  private fail(fault: Fault): void {
    if (this.over) return;
    this.over = true;
    this.events.fault(fault);
  }

  private finish(): void {
    if (this.over) return;
    this.over = true;
    this.events.ended(false);
  }
}
