/**
 * The player: one video element, one room, one supervisor, and an engine at a time.
 *
 * In: the viewer's wishes from the page, events of element, document and network. Out: pictures, a change
 * notice whenever there is something else to show, {@link Stats}. It is the shell around the pure
 * supervisor: it owns the timer, runs the actions and hands in what comes of them. It knows no page.
 */
import { callHandler } from '../base/handler';
import { reportQoe } from '../qoe/browser';
import { qoeUrl } from '../qoe/reporter';
import { Adapter, assumedBps, firstCeiling, startBps } from './adapter';
import { Captions } from './captions';
import { CHASE_PERIOD_MS } from './chaser';
import { blockingCodec, decodableQuality, missingCodec } from './codecs';
import { DETOUR_AFTER_MS, detourFor } from './detour';
import { NEAR_ROUND_TRIP_S, closeEarly, playerId, sendsId } from './early-socket';
import { NO_FIGURES, type Engine, type EngineEvents } from './engine';
import type { Fault } from './fault';
import { HEAD_START_MS, lookUp, lookUpAny, readPlaylist } from './lookup';
import { CounterMeter } from './meter';
import { NativeEngine } from './native-engine';
import { bufferedAheadS, bufferedEndS } from './playhead';
import { currentPool, usePool } from './pool';
import { probe, recentDownloadBps, recentRoundTripS } from './probe';
import { DEFAULT_PROTOCOL, engineFor, preferred, type Abilities, type Accepted, type Choice, type Library, type Playing, type Protocol } from './protocol';
import { AUDIO, asProbe, flvUrl, playlistUrl, readRenditions, type Quality, type Rendition } from './renditions';
import { Reserve } from './reserve';
import { endpoints, roomLabel, withPlayer, withToken, type Endpoints, type Room } from './room';
import type { Stats } from './stats';
import { StreamEngine } from './stream-engine';
import { NOT_RESPONDING, Supervisor, type Action, type State } from './supervisor';
import { WebRtcEngine } from './webrtc-engine';

const FPS_WINDOW_MS = 2_000;
/** Between checks that the rendition on which a browser without the stream's decoder depends is still there. */
const RENDITION_CHECK_MS = 3_000;

/** Handlers of the page. They may call the player, and may throw. */
export interface PlayerEvents {
  /** State, volume or muting changed. */
  changed(): void;
  /** The picture is about to go: the engine is being dropped. */
  leaving(): void;
  /** The video has replaced its connection, or given up a silent one. The page's other connections may be dead too. */
  reconnected?(): void;
}

/** `Player<Choice>` also takes `auto` and `stream`, and may report `stream`. */
export class Player<Chosen extends Choice = Protocol> {
  private readonly supervisor = new Supervisor();
  private readonly id = playerId();
  private chosen: Choice;
  private urls: Endpoints;
  /** The multivariant playlist at the server that the player was given. */
  private entryUrl: string;
  /** Those at the edges that content steering has offered. */
  private steered: readonly string[] = [];
  private readonly adapter = new Adapter(
    (name, isBrief) => this.probe(name, isBrief),
    (isUrgent) => this.applyCeiling(isUrgent),
  );
  private readonly reserve = new Reserve();
  private isSoundOnly = false;
  /** Why WebRTC or the pushed stream does not work with this broadcast. */
  private fallback: string | null = null;
  /** What plays instead while HTTP requests get no response. */
  private detour: Playing | null = null;
  /** What {@link decodable} was when the engine started. */
  private attachedQuality: Quality = null;
  private readonly fps = new CounterMeter(FPS_WINDOW_MS);
  /** From `start` to `destroy`. Outside of it, no call touches the element or the network. */
  private lifetime = aborted();
  private timer: ReturnType<typeof setInterval> | undefined;
  private engine: Engine | null = null;
  /** Tells an engine that is still being loaded that it is no longer wanted. */
  private attachment = 0;
  private lookUps = 0;
  private reportState: (() => void) | undefined;
  private attachedMs = 0;
  private startupMs: number | null = null;
  private soundWasBlocked = false;
  private resumeWhenShown = false;
  private offered: readonly Rendition[] = [];
  private readonly captions: Captions;
  private declaresCaptions = false;
  private renditionCheckMs = 0;
  private droppedBefore = { dropped: 0, frames: 0 };

  constructor(
    readonly video: HTMLVideoElement,
    readonly room: Room,
    private readonly origin: string,
    private readonly abilities: Abilities,
    chosen: Accepted<Chosen>,
    private readonly events: PlayerEvents,
    private token: string | null = null,
    private wanted: Quality = null,
  ) {
    this.chosen = chosen;
    this.urls = endpoints(room, origin, token, this.sentId);
    this.entryUrl = this.urls.hls;
    this.captions = new Captions(video);
  }

  get state(): State {
    return this.supervisor.state;
  }
  /** The protocol in use: LL-HLS after a fallback. */
  get protocol(): Playing<Chosen> {
    return this.inUse as Playing<Chosen>;
  }
  /** What the room offers, once that is known. */
  get renditions(): readonly Rendition[] {
    return this.offered;
  }
  get quality(): Quality {
    return this.wanted;
  }
  /** Whether the stream has CEA-608 captions, as far as is known. */
  get hasCaptions(): boolean {
    return this.declaresCaptions || this.captions.hasText;
  }
  /** Audio plays over a still frame: the only rendition that this browser can decode is interrupted. */
  get awaitsVideo(): boolean {
    return this.state.name === 'playing' && !this.isSoundOnly && blockingCodec(this.offered) !== undefined;
  }
  /** Playing muted only because the browser would not allow sound without a tap. */
  get soundBlocked(): boolean {
    return this.soundWasBlocked && this.video.muted;
  }

  /** Plays until `destroy`, after which it may be started again. */
  start({ qoe = true } = {}): void {
    this.destroy();
    this.lifetime = new AbortController();
    const url = (): string => withPlayer(qoeUrl(this.origin, roomLabel(this.room), this.token), this.sentId);
    this.reportState = qoe ? reportQoe(this, url, this.lifetime.signal) : undefined;
    this.listen();
    this.timer = setInterval(() => this.tick(), CHASE_PERIOD_MS);
    this.run(this.supervisor.start(performance.now()));
  }

  destroy(): void {
    clearInterval(this.timer);
    this.lifetime.abort();
    this.detour = null;
    this.detach();
  }

  /** Takes another token, and tries again if playback has failed. Only native HLS has to reload for it. */
  setToken(token: string): void {
    this.renewToken(token);
    if (this.state.name === 'failed') this.retry();
  }

  /** Like `setToken`, for a token with the same rights: of all failures, only that of an invalid token is retried. */
  renewToken(token: string): void {
    if (token === this.token) return;
    const hadToken = this.token !== null;
    this.token = token;
    const urls = endpoints(this.room, this.origin, token, this.sentId);
    this.entryUrl = urls.hls;
    // The edge that content steering has chosen stays.
    this.urls = hadToken ? { ...urls, hls: withToken(this.urls.hls, token) } : urls;
    this.steered = hadToken ? this.steered.map((url) => withToken(url, token)) : [];
    const { state, engine } = this;
    const needsReload = engine !== null && !(hadToken && engine.setToken(token));
    const wasInvalid = state.name === 'failed' && state.fault.status === 401;
    if (wasInvalid || (needsReload && state.name !== 'paused')) this.run(this.supervisor.start(performance.now()));
  }

  setProtocol(protocol: Accepted<Chosen>): void {
    const before = this.inUse;
    this.chosen = protocol;
    this.fallback = null;
    if (this.inUse === before) return;
    this.detour = null;
    this.startupMs = null;
    this.run(this.supervisor.start(performance.now()));
  }

  setQuality(quality: Quality): void {
    if (quality === this.wanted) return;
    // Sound alone has no place among the levels of hls.js.
    const isWhole = quality !== AUDIO && !this.isSoundOnly;
    this.wanted = quality;
    this.adapter.reset();
    const { engine } = this;
    if (isWhole && (engine?.library === 'stream' ? engine.setQuality(this.decodable) : engine?.setCeiling(null) && engine.setQuality(quality))) return;
    this.run(this.supervisor.start(performance.now()));
  }

  /** Tries at once whatever is being waited for, or starts over if nothing is. */
  retry(): void {
    const actions = this.supervisor.hurry();
    this.run(actions.length > 0 ? actions : this.supervisor.start(performance.now()));
  }

  togglePlay(): void {
    const name = this.state.name;
    if (name === 'paused') this.run(this.supervisor.resume(performance.now()));
    else if (name === 'failed') this.retry();
    else this.pause();
  }

  pause(): void {
    if (!this.isRunning) return;
    this.run(this.supervisor.pause(performance.now()));
    if (this.isRunning && this.state.name === 'paused') this.video.pause();
  }

  goLive(): void {
    if (this.state.name === 'paused') this.run(this.supervisor.resume(performance.now()));
    else this.engine?.goLive();
  }

  /** Captions are off at first, and are not shown with FLV or WebRTC. */
  showCaptions(isOn: boolean): void {
    this.captions.show(isOn);
  }

  setMuted(muted: boolean): void {
    this.video.muted = muted;
    if (!muted) {
      this.soundWasBlocked = false;
      if (this.video.volume === 0) this.video.volume = 0.5;
    }
  }

  /** `volume` from 0 to 1; sets and unsets muting as people expect it to. */
  setVolume(volume: number): void {
    this.video.volume = Math.min(1, Math.max(0, volume));
    this.setMuted(this.video.volume === 0);
  }

  stats(): Stats<Chosen> {
    const { video, supervisor } = this;
    const figures = this.engine?.figures() ?? NO_FIGURES;
    const state = supervisor.state;
    const fault = 'fault' in state ? state.fault : null;
    const quality = this.playback();
    return {
      room: roomLabel(this.room),
      protocol: this.protocol,
      ...(this.fallback === null ? {} : { fallback: this.fallback }),
      ...(this.isOnDetour && { detour: true }),
      // `Player<Protocol>` never reports the pushed stream.
      engine: (this.isOnDetour && this.detour === 'stream' ? null : (this.engine?.library ?? null)) as Library<Chosen> | null,
      state: state.name,
      fault: fault === null ? null : `${fault.kind}: ${fault.detail}`,
      currentTime: video.currentTime,
      latency_s: figures.latency?.seconds ?? null,
      latency_basis: figures.latency?.basis ?? null,
      edge_latency_s: figures.edgeLatencyS,
      target_latency_s: figures.targetS,
      playback_rate: video.playbackRate,
      buffer_s: bufferedAheadS(video.buffered, video.currentTime),
      bitrate_bps: figures.bitrateBps,
      width: video.videoWidth,
      height: video.videoHeight,
      fps: state.name === 'playing' ? this.fps.perSecond() : null,
      codecs: figures.codecs,
      rendition: figures.rendition,
      dropped: this.droppedBefore.dropped + quality.dropped,
      frames: this.droppedBefore.frames + quality.frames,
      stalls: supervisor.stalls,
      stalled_s: supervisor.stalledMs / 1000,
      reconnects: supervisor.reconnectCount,
      startup_ms: this.startupMs,
      muted: video.muted,
      volume: video.volume,
    };
  }

  private get sentId(): string | null {
    return sendsId(this.chosen, this.token) ? this.id : null;
  }

  private get inUse(): Playing {
    return this.fallback === null ? preferred(this.chosen, this.abilities) : DEFAULT_PROTOCOL;
  }

  private get isOnDetour(): boolean {
    return this.detour !== null && this.detour !== this.inUse;
  }

  private listen(): void {
    const { signal } = this.lifetime;
    const { video, supervisor } = this;
    const on = (target: EventTarget, name: string, listener: () => void): void =>
      target.addEventListener(name, listener, { signal });
    on(video, 'pause', () => this.onPause());
    on(video, 'play', () => {
      // The event is queued, so a pause may have come between.
      if (this.state.name === 'paused' && !video.paused) this.run(supervisor.resume(performance.now()));
    });
    on(video, 'timeupdate', () => this.advanceCaptions());
    on(video, 'volumechange', () => this.notify());
    on(video, 'error', () => this.onMediaError());
    on(document, 'visibilitychange', () => this.onVisibility());
    on(window, 'online', () => this.run(supervisor.hurry()));
  }

  /** A pause that nobody here asked for: media keys, picture-in-picture, a phone going to sleep. */
  private onPause(): void {
    if (!this.video.paused || this.video.ended || this.engine === null) return;
    if (this.state.name !== 'playing' && this.state.name !== 'waiting') return;
    this.resumeWhenShown = document.hidden;
    this.run(this.supervisor.pause(performance.now()));
  }

  private onMediaError(): void {
    const error = this.video.error;
    // The native engine reports by itself; an element being emptied reports an error that is gone by now.
    if (error === null || this.engine === null || this.engine.library === 'native') return;
    const kind = error.code === MediaError.MEDIA_ERR_NETWORK ? 'network' : 'decode';
    void this.onFault({ kind, detail: error.message || `media error ${error.code}` });
  }

  /** A decoder's failure is compared with the playlist first: another rendition may play. */
  private async onFault(fault: Fault): Promise<void> {
    const { attachment } = this;
    const isUnplayable = fault.kind === 'unsupported' || fault.kind === 'decode';
    // A detour that does not work says nothing about the room.
    if (this.detour !== null && isUnplayable) return this.run(this.supervisor.fault(performance.now(), NOT_RESPONDING));
    const hasFallback = this.inUse === 'webrtc' || this.inUse === 'stream';
    if (hasFallback && isUnplayable) {
      this.fallback = fault.detail;
      if (this.state.name !== 'paused') return this.run(this.supervisor.start(performance.now()));
    }
    if (fault.kind === 'codec' || fault.kind === 'decode') await this.learnRenditions();
    if (attachment === this.attachment) this.run(this.supervisor.fault(performance.now(), fault));
  }

  private advanceCaptions(): void {
    const hadCaptions = this.hasCaptions;
    this.captions.advance();
    if (this.hasCaptions !== hadCaptions) this.notify();
  }

  private onVisibility(): void {
    // A hidden page gets no ticks that would end a chase.
    this.video.playbackRate = 1;
    this.run(this.supervisor.visibility(performance.now(), !document.hidden));
    if (!document.hidden && this.resumeWhenShown) {
      this.resumeWhenShown = false;
      this.run(this.supervisor.resume(performance.now()));
    }
  }

  /** The playhead when the picture last moved. */
  private shownS = 0;

  private tick(): void {
    const now = performance.now();
    const { video, supervisor } = this;
    const before = supervisor.stalls;
    if (this.engine?.isFrozen !== true) this.shownS = video.currentTime;
    this.run(supervisor.tick(now, {
      timeS: this.shownS,
      expected: !video.paused && !video.ended,
      seeking: video.seeking,
      cause: this.engine?.cause?.(now),
      heardMs: this.engine?.heardMs,
    }));
    if (this.state.name === 'playing') this.fps.read(now, this.playback().frames);
    if (this.engine === null || document.hidden || video.paused) return;
    if (supervisor.stalls > before) {
      this.engine.stalled(now);
      this.reserve.stalled(now);
    }
    this.engine.tick(now, this.reserve.seconds(now));
    if (this.wanted === null) this.adapt(now, this.engine);
    if (now >= this.renditionCheckMs && this.offered[0]?.missingCodec !== undefined) void this.checkRendition();
  }

  /** The server fills an interrupted rendition with a still frame, so only the playlist shows the interruption. */
  private async checkRendition(): Promise<void> {
    this.renditionCheckMs = performance.now() + RENDITION_CHECK_MS;
    const { attachment } = this;
    const multivariant = await readPlaylist(this.urls.hls, this.lifetime.signal);
    if (multivariant === null || attachment !== this.attachment) return;
    const offered = readRenditions(multivariant, (codecs) => missingCodec(this.video, codecs));
    if (blockingCodec(offered) !== blockingCodec(this.offered)) this.learn(multivariant);
  }

  private adapt(nowMs: number, engine: Engine): void {
    const { buffered, currentTime } = this.video;
    const { rendition, targetS } = engine.figures();
    const endS = bufferedEndS(buffered);
    const [link, { roundTripS }, { ladder }] = [engine.link?.(nowMs), this.reserve, this];
    if (this.video.readyState < HTMLMediaElement.HAVE_CURRENT_DATA && this.video.played.length === 0) return this.adapter.starting(nowMs, ladder, endS, engine.transfer);
    if (endS === null || targetS === null) return;
    void this.adapter.observe(nowMs, { ladder, playing: rendition, endS, aheadS: endS - currentTime, targetS, link, roundTripS, heardMs: engine.heardMs });
  }

  /** What the adapter may choose. With the sound off, a picture that stalls is better than none. */
  private get ladder(): Rendition[] {
    return this.offered.filter(({ name, missingCodec }) => missingCodec === undefined && (name !== AUDIO || !this.video.muted || this.isSoundOnly));
  }

  private probe(rendition: string, isBrief = false): Promise<number | null> {
    return probe(asProbe(playlistUrl(this.urls.hls, rendition), true), { roundTripS: this.reserve.roundTripS, signal: this.lifetime.signal, isBrief });
  }

  private applyCeiling(isUrgent: boolean): void {
    const { ceiling } = this.adapter;
    const quality = this.engine?.library === 'stream' ? this.decodable : ceiling;
    if (ceiling !== AUDIO && !this.isSoundOnly && this.engine?.setCeiling(quality, isUrgent)) return;
    this.run(this.supervisor.start(performance.now()));
  }

  /** Runs what the supervisor decided and tells the page if that changed its state. */
  private run(actions: readonly Action[]): void {
    // A handler may destroy the player between two actions.
    for (const action of actions) if (this.isRunning) this.perform(action);
    if (this.isRunning) this.notice();
  }

  private get isRunning(): boolean {
    return !this.lifetime.signal.aborted;
  }

  private notify(): void {
    if (this.isRunning) callHandler(() => this.events.changed());
  }

  private shown: State | null = null;

  private notice(): void {
    const state = this.supervisor.state;
    if (state === this.shown) return;
    const wasCut = this.shown?.name === 'reconnecting' && ['network', 'frozen'].includes(this.shown.fault.kind);
    this.shown = state;
    // The pushed stream reports its new connections itself, and earlier.
    if (wasCut && state.name === 'playing' && this.inUse !== 'stream') callHandler(() => this.events.reconnected?.());
    // A new WebSocket may work long before the browser gives up a dead HTTP/2 connection.
    if (isSilent(state)) callHandler(() => this.events.reconnected?.());
    if (isSilent(state)) this.adapter.unanswered(performance.now(), this.ladder, this.inUse === 'llhls');
    this.reportState?.();
    if (state.name === 'paused') this.adapter.interrupt();
    if (state.name === 'ended' || state.name === 'offline') {
      // The next broadcast may have other renditions and codecs.
      this.adapter.reset();
      this.fallback = null;
    }
    if (state.name === 'playing') {
      this.startupMs ??= performance.now() - this.attachedMs;
      if (this.engine?.library !== 'stream') void this.learnRenditions();
    }
    this.notify();
  }

  /** Asks what else there is. Without an answer the stream itself is played as before. */
  private async learnRenditions(): Promise<void> {
    const { attachment } = this;
    const multivariant = await readPlaylist(this.urls.hls, this.lifetime.signal);
    if (multivariant === null) return;
    this.learn(multivariant);
    if (attachment === this.attachment) this.avoidMissingCodec();
  }

  private learn(multivariant: string): void {
    this.offered = readRenditions(multivariant, (codecs) => missingCodec(this.video, codecs));
    this.declaresCaptions = multivariant.includes('TYPE=CLOSED-CAPTIONS');
    this.notify();
  }

  /** The rendition to ask for; null for the stream itself or the engine's choice. */
  private get decodable(): Quality {
    return decodableQuality(this.offered, this.wanted ?? this.adapter.ceiling);
  }

  /** Replaces an engine that shows no video for lack of a decoder, or fails with the codec's name. */
  private avoidMissingCodec(): void {
    if (this.engine === null || this.isSoundOnly || this.video.videoWidth > 0) return;
    const codec = blockingCodec(this.offered);
    if (codec !== undefined) {
      this.run(this.supervisor.fault(performance.now(), { kind: 'codec', detail: `no decoder for ${codec}`, codec }));
    } else if (this.decodable !== this.attachedQuality) this.run(this.supervisor.start(performance.now()));
  }

  private perform(action: Action): void {
    switch (action) {
      case 'attach':
        void this.attach();
        break;
      case 'detach':
        this.detach();
        break;
      case 'look-up':
        void this.askServer();
        break;
      case 'go-live':
        this.engine?.goLive();
        break;
      case 'play':
        void this.play();
        break;
    }
  }

  private async attach(): Promise<void> {
    const attachment = ++this.attachment;
    if (this.startupMs === null) this.attachedMs = performance.now();
    const isCurrent = (): boolean => attachment === this.attachment;
    const events: EngineEvents = {
      // Engines may report from inside their constructor or attach(); the supervisor must be done first.
      fault: (fault) => queueMicrotask(() => isCurrent() && void this.onFault(fault)),
      ended: (certain) =>
        queueMicrotask(() => isCurrent() && this.run(this.supervisor.streamEnded(performance.now(), certain))),
      captions: (samples) => this.captions.add(samples),
      began: (ceiling) => this.adapter.began(ceiling),
      offered: (renditions) => {
        this.offered = renditions;
        this.notify();
      },
      // A handshake or a playlist may have waited for more than the link.
      roundTrip: (seconds) => (this.reserve.roundTripS = Math.min(seconds, recentRoundTripS(this.origin) ?? Infinity)),
      reconnected: () => callHandler(() => this.events.reconnected?.()),
      steered: (urls) => {
        this.steered = urls.map((url) => withToken(url, this.token));
        this.urls = { ...this.urls, hls: this.steered[0] ?? this.urls.hls };
      },
    };
    try {
      const create = await this.loadEngine();
      if (!isCurrent()) return;
      this.reserve.roundTripS = recentRoundTripS(this.origin) ?? this.reserve.roundTripS;
      this.engine = create(events);
      if (this.engine === null) return;
      this.engine.attach();
      if (this.state.name !== 'paused') await this.play();
    } catch (error) {
      if (isCurrent()) events.fault({ kind: 'network', detail: `the player could not be loaded: ${String(error)}` });
    }
  }

  /** Throws if the code of an engine that is loaded on demand cannot be had. The result reads the settings when called. */
  private async loadEngine(): Promise<(events: EngineEvents) => Engine | null> {
    const chosen = this.detour ?? this.inUse;
    const library = engineFor(chosen, this.abilities);
    if (library !== 'stream') closeEarly();
    const flv = library === 'mpegts.js' ? await this.loadFlv() : null;
    const hls = library === 'hls.js' ? await import('./hls-engine') : null;
    return (events) => {
      const { video, urls, wanted, adapter: { ceiling, isFresh } } = this;
      const quality = (this.attachedQuality = this.decodable);
      this.isSoundOnly = quality === AUDIO;
      const downloadBps = isFresh ? recentDownloadBps(this.origin) : null;
      if (library === 'stream') {
        // It measures the link within a second, so it can afford to begin low where little is known.
        const knownBps = (recentRoundTripS(this.origin) ?? Infinity) < NEAR_ROUND_TRIP_S ? downloadBps : null;
        const options = { url: urls.stream.replace(/\?.*/, ''), token: this.token, player: this.sentId, quality, startBps: isFresh ? startBps(knownBps ?? 0) : null };
        return new StreamEngine(video, options, events);
      }
      if (flv !== null) return new flv.FlvEngine(video, flvUrl(chosen === 'flv' ? urls.flv : urls.wsflv, quality), events);
      if (library === 'webrtc') return new WebRtcEngine(video, this.isSoundOnly ? urls.whep : flvUrl(urls.whep, quality), this.isSoundOnly, events);
      if (library === 'native') {
        const isAutomatic = quality === null || (wanted ?? ceiling) === null;
        return new NativeEngine(video, isAutomatic ? urls.hls : playlistUrl(urls.hls, quality), events);
      }
      if (hls !== null) {
        const maxRoundTripS = (this.adapter.hasJustFallen(performance.now()) && this.reserve.roundTripS) || Infinity;
        const choice = { quality: wanted, ceiling, isFresh, maxRoundTripS, startBps: downloadBps === null ? null : startBps(downloadBps) };
        return new hls.HlsEngine(video, quality === AUDIO ? playlistUrl(urls.hls, quality) : urls.hls, chosen === 'llhls', choice, events);
      }
      events.fault({ kind: 'unsupported', detail: `no player for ${chosen} in this browser` });
      return null;
    };
  }

  /** FLV knows no renditions, so they are read while its code loads, and that download tells which to begin with. */
  private async loadFlv(): Promise<typeof import('./flv-engine')> {
    const askedMs = performance.now();
    const read = async (): Promise<[string | null, number]> => [await readPlaylist(this.urls.hls, this.lifetime.signal), performance.now() - askedMs];
    const chooses = this.adapter.isFresh && this.wanted === null && this.detour === null;
    const [flv, [multivariant, responseMs]] = await Promise.all([import('./flv-engine'), chooses ? read() : ([null, 0] as const)]);
    if (multivariant === null || !this.isRunning) return flv;
    this.learn(multivariant);
    this.adapter.began(firstCeiling(this.offered, startBps(recentDownloadBps(this.origin) ?? assumedBps(responseMs))));
    return flv;
  }

  private detach(): void {
    this.attachment += 1;
    this.adapter.interrupt();
    const { engine } = this;
    if (engine === null) return;
    this.engine = null;
    const quality = this.playback();
    this.droppedBefore.dropped += quality.dropped;
    this.droppedBefore.frames += quality.frames;
    callHandler(() => this.events.leaving());
    engine.destroy();
    this.captions.reset();
  }

  private async askServer(): Promise<void> {
    const question = ++this.lookUps;
    const { urls, token, lifetime: { signal } } = this;
    const askedMs = performance.now();
    const patienceMs = this.detour !== null && this.engine === null ? 0 : isSilent(this.state) ? 2 * HEAD_START_MS : DETOUR_AFTER_MS;
    const silence = setTimeout(() => question === this.lookUps && this.beginDetour(), patienceMs);
    const { url, pool, verdict } = await lookUpAny([...new Set([urls.hls, ...this.steered, this.entryUrl])], lookUp, signal);
    clearTimeout(silence);
    if (signal.aborted || question !== this.lookUps) return;
    const wasSilent = verdict.kind === 'unreachable' && performance.now() - askedMs >= DETOUR_AFTER_MS;
    if (this.detour !== null && wasSilent) return this.askServer();
    if (verdict.kind === 'denied' && token !== this.token) return this.askServer();
    const isOtherConnection = pool !== currentPool();
    usePool(pool);
    if (isOtherConnection && verdict.kind === 'live') callHandler(() => this.events.reconnected?.());
    if (urls === this.urls) this.urls = { ...urls, hls: url };
    if (verdict.kind === 'live' && verdict.multivariant !== undefined) this.learn(verdict.multivariant);
    this.endDetour();
    const { state, supervisor } = this;
    const lackedCodec = state.name === 'failed' && state.fault.codec !== undefined;
    const hasRendition = lackedCodec && verdict.kind === 'live' && blockingCodec(this.offered) === undefined;
    this.run(hasRendition ? supervisor.start(performance.now()) : supervisor.verdict(performance.now(), verdict));
  }

  private beginDetour(): void {
    // After a fallback, WebSockets or their decoding may be what failed.
    const detour = this.fallback === null ? detourFor(this.inUse, this.abilities) : null;
    const actions = detour === null ? [] : this.supervisor.unanswered(performance.now());
    if (actions.length > 0) this.detour = detour;
    this.run(actions);
  }

  private endDetour(): void {
    const { isOnDetour } = this;
    this.detour = null;
    if (isOnDetour) this.run(this.supervisor.replace(performance.now()));
  }

  /** Plays; muted if the browser wants that, not at all if it wants a tap for that too. */
  private async play(): Promise<void> {
    const { attachment } = this;
    // By the time the browser decides, the element may belong to another engine or player.
    const isSettled = async (): Promise<boolean> => (await this.tryToPlay()) || attachment !== this.attachment;
    if (await isSettled()) return;
    if (!this.video.muted) {
      this.video.muted = true;
      this.soundWasBlocked = true;
      if (await isSettled()) return;
    }
    this.run(this.supervisor.pause(performance.now()));
  }

  /** False if the browser forbids it; any other failure shows by itself. */
  private async tryToPlay(): Promise<boolean> {
    try {
      await this.video.play();
      return true;
    } catch (error) {
      return !(error instanceof DOMException && error.name === 'NotAllowedError');
    }
  }

  private playback(): { dropped: number; frames: number } {
    const quality = this.video.getVideoPlaybackQuality?.();
    return { dropped: quality?.droppedVideoFrames ?? 0, frames: quality?.totalVideoFrames ?? 0 };
  }
}

const isSilent = (state: State): boolean => state.name === 'reconnecting' && state.fault === NOT_RESPONDING;

function aborted(): AbortController {
  const controller = new AbortController();
  controller.abort();
  return controller;
}
