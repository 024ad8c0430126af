/**
 * LL-HLS and classic HLS by hls.js.
 *
 * In: a multivariant playlist URL and a video element. Out: pictures, figures, one fault or end. hls.js
 * loads and buffers; the distance to the live edge is ours (`chaser.ts`), because its own catch-up needs a
 * second in the buffer and so holds LL-HLS a second behind. Where MediaSource is missing it uses
 * ManagedMediaSource (iOS 17.1 and later).
 */
import Hls, { ErrorDetails, ErrorTypes, Events, FetchLoader } from 'hls.js/light';
import type { ErrorData, HlsConfig, LevelDetails, Part, RetryConfig, SteeringManifest } from 'hls.js/light';
import { assumedBps, firstCeiling, type Transfer } from './adapter';
import { Chaser, follow, shouldJump, StartSkip, widened } from './chaser';
import { NO_FIGURES, latencyOf, type Engine, type EngineEvents, type Figures } from './engine';
import { faultOfStatus, type Fault } from './fault';
import { explained, HlsAccess } from './hls-access';
import { markLoaded } from './loaded-parts';
import { SpanMeter } from './meter';
import { bufferedAheadS, bufferedEndS } from './playhead';
import { currentPool } from './pool';
import { Prefetcher } from './prefetch';
import { prefetchLoader } from './prefetch-loader';
import { discardedFrames } from './quirks';
import { MAIN, multivariantUrl, renditionOf, type Quality, type Rendition } from './renditions';
import { roundTripReserveS } from './reserve';
import { withToken } from './room';

/** Seconds of media that the bitrate is averaged over. */
const BITRATE_WINDOW_S = 4;
/** Played media kept in the buffer; nobody rewinds here. */
const BACK_BUFFER_S = 10;
/** Classic HLS is not sped up, and skips no less than this. */
const CLASSIC_SKIP_FROM_S = 0.5;
/** Media buffered ahead at most. */
const AHEAD_BUFFER_S = 30;
/** Parts are loaded one after the other, so a round trip of more parts than this cannot keep up. */
const MAX_ROUND_TRIP_PARTS = 1.25;
/** Reserve from which whole segments serve better than parts: it has taken three stalls or more. */
const SEGMENTS_FROM_RESERVE_S = 2;
/**
 * A part takes a playlist and a request of its own, so its round trips need this much of their reserve again.
 * It also covers the second or two in which BBR underrates a lossy link that it has used in bursts.
 */
const REQUEST_RESERVE = 2.5;
/** With less buffered, an urgent switch begins anew rather than wait for the downloads that are under way. */
const RESTART_BELOW_S = 0.5;
/** Distance from the end of an ended playlist within which playback may stop. */
const LAST_PART_S = 0.5;

/**
 * Inside one playlist or segment request hls.js retries by itself, so that an edge replaced under the same
 * URL is not seen at all: a refused connection (status 0) and 5xx, but never a 4xx, which is an answer.
 * Where content steering offers another edge, a refused connection leads there at once.
 */
const requestRetry = (hasOtherEdge: () => boolean, onCut: () => void): RetryConfig => ({
  maxNumRetry: 4,
  retryDelayMs: 250,
  maxRetryDelayMs: 2_000,
  shouldRetry: (config, count, _isTimeout, response, retry) => {
    const isCut = (response?.code ?? 0) === 0;
    if (isCut) onCut();
    return retry || (count < (config?.maxNumRetry ?? 0) && isCut && !hasOtherEdge());
  },
});
const TIMEOUT_RETRY: RetryConfig = { maxNumRetry: 1, retryDelayMs: 0, maxRetryDelayMs: 0 };
/** A blocking playlist request is held for up to three target durations, which are at most 10 s. */
const PLAYLIST_FIRST_BYTE_MS = 32_000;
const SEGMENT_FIRST_BYTE_MS = 10_000;

const CODEC_ERRORS: ReadonlySet<string> = new Set([
  ErrorDetails.MANIFEST_INCOMPATIBLE_CODECS_ERROR,
  ErrorDetails.BUFFER_ADD_CODEC_ERROR,
  ErrorDetails.BUFFER_INCOMPATIBLE_CODECS_ERROR,
]);
const PLAYLIST_ERRORS: ReadonlySet<string> = new Set([
  ErrorDetails.MANIFEST_LOAD_ERROR,
  ErrorDetails.LEVEL_LOAD_ERROR,
]);

export interface HlsChoice {
  readonly quality: Quality;
  readonly ceiling: Quality;
  /** Whether it is to choose the first rendition, without either. */
  readonly isFresh: boolean;
  /** The highest mean bit rate to begin with then; null if nothing is known of the link. */
  readonly startBps: number | null;
  /** A first response that takes longer has waited in a queue. */
  readonly maxRoundTripS: number;
}

export class HlsEngine implements Engine {
  readonly library = 'hls.js';
  private readonly hls: Hls;
  private readonly chaser = new Chaser(() => discardedFrames(this.video));
  private readonly prefetcher = new Prefetcher((url) => withToken(url, this.access.token), () => (this.wasCut = true));
  private readonly bitrate = new SpanMeter(BITRATE_WINDOW_S);
  private readonly startSkip = new StartSkip();
  private readonly access = new HlsAccess();
  private playlistMs = -Infinity;
  private roundTripMs = Infinity;
  private reserveS = 0;
  /** The level to load from the next segment on. */
  private nextLevel: number | null = null;
  /** The last part of the newest segment that was loaded to its end. */
  private completed: Part | null = null;
  /** Where hls.js has begun to load parts. */
  private firstPartS: number | null = null;
  /** A request has lost its connection since the last media arrived. */
  private wasCut = false;
  private over = false;

  constructor(
    private readonly video: HTMLVideoElement,
    private readonly url: string,
    lowLatency: boolean,
    { quality, ceiling, isFresh, startBps, maxRoundTripS }: HlsChoice,
    private readonly events: EngineEvents,
  ) {
    const retry = requestRetry(() => this.hls.pathways.length > 1, () => (this.wasCut = true));
    const { xhrSetup, fetchSetup } = this.access;
    // XMLHttpRequest always sends the cookies of its own origin. The UMD build of hls.js does not export its other loader.
    const loader = currentPool() === 'omit' && FetchLoader !== undefined ? FetchLoader : Hls.DefaultConfig.loader;
    this.hls = new Hls({ ...config(lowLatency, retry), xhrSetup, fetchSetup, loader, fLoader: prefetchLoader(loader, this.prefetcher) });
    this.hls.on(Events.ERROR, (_event, data) => this.onError(data));
    for (const event of [Events.MANIFEST_LOADED, Events.LEVEL_LOADED]) this.hls.on(event, () => (this.playlistMs = performance.now()));
    let hasVideo = false;
    this.hls.on(Events.MANIFEST_LOADED, (_event, { levels }) => (hasVideo = levels.some(({ height }) => height)));
    this.hls.on(Events.MANIFEST_PARSED, (_event, { levels, stats }) => {
      this.roundTripMs = Math.min(maxRoundTripS * 1000, stats.loading.first - stats.loading.start);
      // hls.js drops the variants that it cannot decode, and would play the audio-only one that is left.
      if (hasVideo && !levels.some(({ height }) => height)) {
        this.fail({ kind: 'codec', detail: 'no video variant can be decoded' });
        return;
      }
      // Time 0 is the start of the first playlist loaded, and hls.js stalls on one that reaches further back. A young
      // rendition's playlist is shorter than that of the stream.
      this.hls.startLevel = Math.max(0, this.levelOf(MAIN));
      const choosesFirst = quality === null && ceiling === null && isFresh;
      const first = choosesFirst ? firstCeiling(this.ladder, startBps ?? assumedBps(this.roundTripMs)) : ceiling;
      if (choosesFirst) events.began?.(first);
      if (quality === null) this.setCeiling(first);
      else this.setQuality(quality);
    });
    this.hls.on(Events.STEERING_MANIFEST_LOADED, (_event, data) => this.onSteering(data.steeringManifest));
    this.hls.on(Events.FRAG_PARSING_USERDATA, (_event, { samples }) => events.captions?.(samples));
    this.hls.on(Events.LEVEL_UPDATED, (_event, { details, level }) => {
      markLoaded(details, this.completed);
      if (level === this.hls.loadLevel) this.prefetch(details);
    });
    this.hls.on(Events.FRAG_LOADING, (_event, { part }) => {
      if (part === undefined || this.firstPartS !== null) return;
      this.firstPartS = part.start;
      this.prefetcher.began(this.roundTripMs);
      if (this.hls.latestLevelDetails !== null) this.prefetch(this.hls.latestLevelDetails);
    });
    this.hls.on(Events.FRAG_LOADED, (_event, data) => {
      const { duration } = data.part ?? data.frag;
      this.bitrate.add(data.payload.byteLength * 8, duration);
      if (this.endsSegment(data.part)) {
        this.completed = data.part;
        if (this.nextLevel !== null) this.loadLevel(this.nextLevel);
      }
      if (this.wasCut) events.reconnected?.();
      this.wasCut = false;
    });
    this.hls.once(Events.LEVEL_LOADED, (_event, { stats, details }) => {
      // Either response may have waited for the room, and the first for its connection.
      this.roundTripMs = Math.min(this.roundTripMs, stats.loading.first - stats.loading.start);
      events.roundTrip?.(this.roundTripMs / 1000);
      if (this.roundTripMs > details.partTarget * 1000 * MAX_ROUND_TRIP_PARTS) this.hls.lowLatencyMode = false;
    });
    this.hls.on(Events.LEVEL_LOADED, (_event, data) => {
      // A list that was complete before we came has nothing live to show; one that completes is played out.
      if (!data.details.live && !this.started()) this.finish(true);
    });
    this.video.addEventListener('ended', this.onEnded);
  }

  get heardMs(): number {
    return Math.max(this.playlistMs, this.prefetcher.heardMs);
  }

  get transfer(): Transfer {
    return this.prefetcher.transfer;
  }

  attach(): void {
    this.hls.attachMedia(this.video);
    this.hls.loadSource(this.url);
  }

  tick(nowMs: number, reserveS: number): void {
    this.reserveS = reserveS + Math.min(reserveS, roundTripReserveS(this.roundTripMs / 1000)) * REQUEST_RESERVE;
    if (this.isPlayedOut()) return this.finish(true);
    if (reserveS >= SEGMENTS_FROM_RESERVE_S) this.hls.lowLatencyMode = false;
    const [edgeLatencyS, { targetS }] = [this.edgeLatencyS(), this];
    if (edgeLatencyS === null || targetS === null || !this.started() || this.video.seeking) return;
    if (shouldJump(edgeLatencyS, targetS)) return this.goLive();
    const aheadS = bufferedAheadS(this.video.buffered, this.video.currentTime);
    const chase = { latencyS: edgeLatencyS, targetS, aheadS };
    const { rate, skipS } = this.chaser.advise(nowMs, this.video.currentTime, chase);
    if (this.lowLatency) follow(this.video, widened({ rate, skipS: this.startSkip.skipS(nowMs, chase) || skipS }, this.video.playbackRate, chase));
    else if (skipS >= CLASSIC_SKIP_FROM_S) follow(this.video, { rate, skipS });
  }

  stalled(nowMs: number): void {
    this.chaser.stalled(nowMs);
  }

  goLive(): void {
    const edgeLatencyS = this.edgeLatencyS();
    const { liveSyncPosition } = this.hls;
    const position = liveSyncPosition === null ? null : liveSyncPosition - (this.lowLatency ? this.reserveS : 0);
    // Half a second is chased, not jumped: a seek is a visible hitch.
    if (position === null || edgeLatencyS === null || position < this.video.currentTime + 0.5) return;
    this.video.currentTime = position;
  }

  setQuality(quality: Quality, isUrgent = true): boolean {
    const { ladder } = this;
    const best = ladder.find(({ name }) => name === MAIN) ?? [...ladder].sort((a, b) => b.bitrateBps - a.bitrateBps)[0];
    const level = this.levelOf(quality ?? best?.name ?? null);
    if (quality !== null && level < 0) return false;
    // Within a segment, hls.js loads that again from its start, which takes longer than the buffer of LL-HLS lasts.
    if (isUrgent || !this.lowLatency || !this.started()) this.loadLevel(level);
    else this.nextLevel = level;
    return true;
  }

  setCeiling(ceiling: Quality, isUrgent = false): boolean {
    if (isUrgent && bufferedAheadS(this.video.buffered, this.video.currentTime) < RESTART_BELOW_S) return false;
    this.hls.autoLevelCapping = this.levelOf(ceiling);
    return this.setQuality(ceiling, isUrgent) || this.setQuality(null, isUrgent);
  }

  setToken(token: string): boolean {
    this.access.token = token;
    return true;
  }

  figures(): Figures {
    if (!this.started()) return NO_FIGURES;
    const edgeLatencyS = this.edgeLatencyS();
    const level = this.hls.levels[Math.max(0, this.hls.currentLevel)];
    const codecs = [level?.videoCodec, level?.audioCodec].filter((codec) => codec !== undefined).join(', ');
    return {
      latency: edgeLatencyS === null ? null : latencyOf(edgeLatencyS, this.hls.playingDate?.getTime()),
      edgeLatencyS,
      targetS: this.targetS,
      bitrateBps: this.bitrate.perSecond(),
      codecs: codecs === '' ? null : codecs,
      rendition: renditionOf(level?.uri ?? ''),
    };
  }

  destroy(): void {
    this.over = true;
    this.video.removeEventListener('ended', this.onEnded);
    this.hls.destroy();
    this.prefetcher.destroy();
    this.video.playbackRate = 1;
  }

  private readonly onEnded = (): void => this.finish(true);

  /** False once it has changed to whole segments. */
  private get lowLatency(): boolean {
    return this.hls.lowLatencyMode;
  }

  /** Whole segments are held back by more than any reserve. */
  private get targetS(): number | null {
    const { targetLatency } = this.hls;
    return targetLatency === null ? null : targetLatency + (this.lowLatency ? this.reserveS : 0);
  }

  private get ladder(): Rendition[] {
    return this.hls.levels.map(({ uri, height, bitrate, averageBitrate }) => {
      return { name: renditionOf(uri) ?? MAIN, height: height || null, bitrateBps: bitrate, averageBps: averageBitrate };
    });
  }

  /** What is buffered is played. hls.js chooses by itself only after an error. */
  private loadLevel(level: number): void {
    this.nextLevel = null;
    this.hls.loadLevel = level;
  }

  private endsSegment(part: Part | null): boolean {
    const details = this.hls.latestLevelDetails;
    if (part === null || details === null) return true;
    const { sn } = part.fragment;
    return sn <= details.endSN && !details.partList?.some(({ fragment, index }) => fragment.sn === sn && index > part.index);
  }

  private started(): boolean {
    return this.video.readyState >= HTMLMediaElement.HAVE_CURRENT_DATA;
  }

  /** hls.js never ends the video if its buffer has a small gap anywhere, or if it has skipped the last part. */
  private isPlayedOut(): boolean {
    const details = this.hls.latestLevelDetails;
    if (details === null || details.live || !this.started()) return false;
    const { buffered, currentTime } = this.video;
    return details.edge - currentTime < LAST_PART_S && bufferedAheadS(buffered, currentTime) < LAST_PART_S / 4;
  }

  /** Computed anew rather than taken from hls.js, which refreshes its figure four times a second. */
  private edgeLatencyS(): number | null {
    const details = this.hls.latestLevelDetails;
    if (!details?.live) return null;
    return details.edge + details.age - this.video.currentTime;
  }

  private prefetch({ partList, partTarget }: LevelDetails): void {
    const endS = bufferedEndS(this.video.buffered) ?? this.firstPartS ?? Infinity;
    // Further behind, hls.js loads whole segments.
    const usable = this.lowLatency && partList?.[0] && partList[0].start <= endS ? partList : [];
    const urls = usable.filter((part) => !part.loaded && part.start > endS - partTarget / 2).map((part) => part.url);
    this.prefetcher.listed(urls, partTarget * 1000);
  }

  private onSteering(manifest: SteeringManifest): void {
    const urlOf = (pathway: string): string => {
      const clone = manifest['PATHWAY-CLONES']?.find(({ ID }) => ID === pathway);
      const main = clone?.['URI-REPLACEMENT']['PER-VARIANT-URIS']?.[MAIN];
      return main === undefined ? this.url : multivariantUrl(main);
    };
    this.events.steered(manifest['PATHWAY-PRIORITY'].map(urlOf));
  }

  private levelOf(quality: Quality): number {
    return this.hls.levels.findIndex(({ uri }) => renditionOf(uri) === quality);
  }

  private onError(data: ErrorData): void {
    // hls.js would try the other renditions and edges first, which refuse the same viewer.
    const refusal = this.access.refusalOf(data);
    if (refusal !== null) void explained(refusal, data).then((fault) => this.fail(fault));
    else if (data.fatal) this.fail(faultOf(data, this.access.isStale(data)));
  }

  private fail(fault: Fault): void {
    if (this.over) return;
    this.over = true;
    this.events.fault(fault);
  }

  private finish(certain: boolean): void {
    if (this.over) return;
    this.over = true;
    this.events.ended(certain);
  }
}

function config(lowLatency: boolean, errorRetry: RetryConfig): Partial<HlsConfig> {
  return {
    lowLatencyMode: lowLatency,
    // fMP4 passes through untouched, so a worker would only cost a thread and a wider CSP.
    enableWorker: false,
    backBufferLength: BACK_BUFFER_S,
    maxBufferLength: AHEAD_BUFFER_S,
    maxLiveSyncPlaybackRate: 1,
    liveSyncOnStallIncrease: 0,
    manifestLoadPolicy: {
      default: { maxTimeToFirstByteMs: Infinity, maxLoadTimeMs: 20_000, timeoutRetry: null, errorRetry: null },
    },
    playlistLoadPolicy: {
      default: {
        maxTimeToFirstByteMs: PLAYLIST_FIRST_BYTE_MS,
        maxLoadTimeMs: PLAYLIST_FIRST_BYTE_MS + 8_000,
        timeoutRetry: TIMEOUT_RETRY,
        errorRetry,
      },
    },
    fragLoadPolicy: {
      default: {
        maxTimeToFirstByteMs: SEGMENT_FIRST_BYTE_MS,
        maxLoadTimeMs: 60_000,
        timeoutRetry: TIMEOUT_RETRY,
        errorRetry,
      },
    },
  };
}

function faultOf(data: ErrorData, hadOldToken: boolean): Fault {
  const status = data.response?.code;
  const detail = `${data.details}${status ? ` (HTTP ${status})` : ''}: ${data.error.message}`;
  if (CODEC_ERRORS.has(data.details)) return { kind: 'codec', detail };
  if (data.type === ErrorTypes.MEDIA_ERROR || data.type === ErrorTypes.MUX_ERROR) return { kind: 'decode', detail };
  // Only a playlist's 404 says that the room is gone; a segment's says that we were late.
  if (PLAYLIST_ERRORS.has(data.details) && !hadOldToken) return faultOfStatus(status ?? 0, detail);
  return { kind: 'network', detail };
}
