/**
 * The pushed stream: fMP4 parts over one WebSocket, into MediaSource.
 *
 * In: a room's URL and a video element. Out: pictures, figures, what it knows of the link, one fault or end. It continues
 * by itself after a lost connection (`stream-socket.ts`). Which rendition it asks for is decided by `adapter.ts`.
 */
import type { Link } from './adapter';
import { Chaser, follow, widened } from './chaser';
import { missingCodec } from './codecs';
import { NO_FIGURES, latencyOf, type Engine, type EngineEvents, type Figures } from './engine';
import type { Fault } from './fault';
import { SpanMeter } from './meter';
import { PaddingProbe } from './padding-probe';
import { bufferedEndS, crossGap, DRY_S } from './playhead';
import { discardedFrames } from './quirks';
import { MAIN, type Quality, type Rendition } from './renditions';
import type { Cause } from './stall';
import { StreamBuffer } from './stream-buffer';
import { StreamSocket, type InitMessage, type ListedRendition, type PartMessage } from './stream-socket';
import { Splicer } from './stream-splicer';

/** Behind the end of a part that has just arrived: a part, and the buffer that a decoder needs. */
const TARGET_S = 0.5;
/** Time over which the earliest arrival of a part is taken for the live edge. */
const EDGE_WINDOW_MS = 5_000;
/** Delay above the least from which a part has waited for the link. */
const QUEUED_MS = 250;
/** Time without a part after which the stream counts as interrupted. */
const INTERRUPTED_MS = 1_000;
/** A stream that is later than this gets its lower rendition sooner on a new connection. */
const RESTART_FROM = { seconds: 0.5, roundTrips: 4 };
/**
 * A connection is replaced if its parts are this late, so much of that is its own doing, and it has had its chance. A proxy
 * hides the backlog from the edge, and its TCP may keep a low rate for long after the link has recovered.
 */
const BACKLOG = { lateMs: 4_000, ownMs: 1_000, afterMs: 5_000 };
const BITRATE_WINDOW_S = 4;

export interface StreamOptions {
  /** Without a query. */
  readonly url: string;
  readonly token: string | null;
  /** The player's ID, if it sends one. */
  readonly player: string | null;
  readonly quality: Quality;
  /** Without a quality: the highest bit rate to begin with; null for the stream itself. */
  readonly startBps: number | null;
}

export class StreamEngine implements Engine {
  readonly library = 'stream';
  private readonly socket: StreamSocket;
  private readonly buffer: StreamBuffer;
  private readonly splicer = new Splicer();
  private readonly chaser = new Chaser(() => discardedFrames(this.video));
  private readonly bitrate = new SpanMeter(BITRATE_WINDOW_S);
  private listed: readonly ListedRendition[] = [];
  /** The rendition that was asked for last; null while the edge's choice stands. */
  private asked: Quality;
  private newest: { readonly part: PartMessage; readonly arrivedMs: number } | null = null;
  /** For recent parts, their end minus their arrival. */
  private leads: { nowMs: number; leadS: number }[] = [];
  /** The least difference between a part's arrival and the edge's clock, on this connection. */
  private leastDelayMs = Infinity;
  /** The same on any connection. */
  private bestDelayMs = Infinity;
  private openedMs = 0;
  private replacedFromS: number | null = null;
  private reserveS = 0;
  private probing: { readonly probe: PaddingProbe; readonly resolve: (bps: number | null) => void } | null = null;
  private over = false;

  constructor(
    private readonly video: HTMLVideoElement,
    { url, token, player, quality, startBps }: StreamOptions,
    private readonly events: EngineEvents,
  ) {
    this.asked = quality;
    this.buffer = new StreamBuffer(video, () => this.onAppended(), (fault) => this.fail(fault));
    this.socket = new StreamSocket(url, token, {
      query: () => ({
        ...(this.resumption ?? (this.asked === null && startBps !== null ? { bps: startBps } : { q: this.asked ?? MAIN })),
        ...(player !== null && { tw_player: player }),
      }),
      opened: (wasSilent) => this.onOpened(wasSilent),
      renditions: (all) => this.onRenditions(all),
      media: (message, bytes) => (message.t === 'init' ? this.onInit(message, bytes) : this.onPart(message, bytes)),
      progress: () => this.stepProbe(performance.now()),
      ended: () => (this.newest === null ? this.onEnded() : this.buffer.end()),
      fault: (fault) => this.fail(fault),
    });
  }

  attach(): void {
    this.video.addEventListener('ended', this.onEnded);
    this.buffer.attach();
    this.socket.open();
  }

  tick(nowMs: number, reserveS: number): void {
    this.reserveS = reserveS;
    this.stepProbe(nowMs);
    crossGap(this.video);
    const { video, targetS } = this;
    const latencyS = this.edgeLatencyS(nowMs);
    if (latencyS === null || video.seeking) return;
    const aheadS = (bufferedEndS(video.buffered) ?? 0) - video.currentTime;
    const advice = this.chaser.advise(nowMs, video.currentTime, { latencyS, targetS, aheadS });
    follow(video, widened(advice, video.playbackRate, { latencyS, targetS }));
  }

  link(nowMs: number): Link {
    const { newest, socket } = this;
    const wasQueued = newest !== null && newest.arrivedMs - newest.part.sent - this.leastDelayMs > QUEUED_MS;
    const isBehind = socket.isReceiving || (wasQueued && nowMs - newest.arrivedMs < INTERRUPTED_MS);
    return { bytes: socket.bytes, isBehind, roundTripMs: socket.roundTripMs, probe: (goalBps, neededBps) => this.probe(goalBps, neededBps) };
  }

  cause(nowMs: number): Cause | undefined {
    const { newest, socket, video } = this;
    if (newest === null || (bufferedEndS(video.buffered) ?? 0) - video.currentTime > TARGET_S) return undefined;
    if (!socket.isAlive(nowMs) || this.link(nowMs).isBehind) return 'link';
    return nowMs - newest.arrivedMs >= INTERRUPTED_MS ? 'publisher' : undefined;
  }

  stalled(nowMs: number): void {
    this.chaser.stalled(nowMs);
  }

  goLive(): void {
    const liveS = (bufferedEndS(this.video.buffered) ?? 0) - this.targetS;
    if (liveS > this.video.currentTime + TARGET_S) this.video.currentTime = liveS;
  }

  setQuality(quality: Quality): boolean {
    return this.setCeiling(quality);
  }

  setCeiling(ceiling: Quality, isUrgent = false): boolean {
    this.asked = ceiling ?? MAIN;
    const { socket } = this;
    // What TCP has accepted cannot be taken back, and needs seconds on a link that has narrowed.
    if (isUrgent && this.lateS(performance.now()) > RESTART_FROM.seconds + (RESTART_FROM.roundTrips * socket.roundTripMs) / 1000) socket.restart();
    else socket.send({ t: 'switch', q: this.asked, now: isUrgent });
    return true;
  }

  setToken(token: string): boolean {
    this.socket.setToken(token);
    return true;
  }

  figures(): Figures {
    const { newest, video } = this;
    const edgeLatencyS = this.edgeLatencyS(performance.now());
    if (newest === null || edgeLatencyS === null) return NO_FIGURES;
    const rendition = this.splicer.position?.q ?? null;
    return {
      latency: latencyOf(edgeLatencyS, newest.part.date + video.currentTime * 1000 - newest.part.start),
      edgeLatencyS,
      targetS: this.targetS,
      bitrateBps: this.bitrate.perSecond(),
      codecs: this.listed.find(({ q }) => q === rendition)?.codecs.replace(',', ', ') ?? null,
      rendition,
    };
  }

  destroy(): void {
    this.over = true;
    this.endProbe(null);
    this.video.removeEventListener('ended', this.onEnded);
    this.socket.close();
    this.buffer.close();
    this.video.playbackRate = 1;
  }

  private get targetS(): number {
    return TARGET_S + this.reserveS + this.chaser.extraS;
  }

  /** Where a new connection continues, unless another rendition is wanted. */
  private get resumption(): Splicer['position'] {
    const { asked, splicer: { position } } = this;
    return position !== null && (asked ?? position.q) === position.q ? position : null;
  }

  /** Seconds by which what has arrived is behind the live edge. */
  private lateS(nowMs: number): number {
    return Math.max(...this.leads.map(({ leadS }) => leadS)) + (nowMs - (this.newest?.part.end ?? 0)) / 1000;
  }

  private edgeLatencyS(nowMs: number): number | null {
    if (this.leads.length === 0 || this.video.readyState < HTMLMediaElement.HAVE_CURRENT_DATA) return null;
    return Math.max(...this.leads.map(({ leadS }) => leadS)) + nowMs / 1000 - this.video.currentTime;
  }

  private onOpened(wasSilent: boolean): void {
    [this.leastDelayMs, this.openedMs] = [Infinity, performance.now()];
    this.endProbe(null);
    this.events.roundTrip?.(this.socket.roundTripMs / 1000);
    // The wish may have changed during the handshake.
    if (this.newest !== null && this.resumption === null) this.socket.send({ t: 'switch', q: this.asked, now: true });
    if (wasSilent) this.events.reconnected?.();
  }

  private onRenditions(all: readonly ListedRendition[]): void {
    this.listed = all;
    const read = ({ q, bps, peak_bps, codecs, height }: ListedRendition): Rendition => {
      const missing = missingCodec(this.video, codecs);
      return { name: q, height: height ?? null, bitrateBps: peak_bps, averageBps: bps, ...(missing !== undefined && { missingCodec: missing }) };
    };
    // The stream itself comes first, as in a playlist.
    this.events.offered?.(all.map(read).sort((a, b) => Number(b.name === MAIN) - Number(a.name === MAIN)));
  }

  private onInit(message: InitMessage, bytes: Uint8Array<ArrayBuffer>): void {
    // hls.js and the player know what to do without a decoder: other spellings, another rendition, or waiting for one.
    if (!MediaSource.isTypeSupported(message.type)) return this.fail({ kind: 'unsupported', detail: `no decoder for ${message.type}` });
    if (this.newest === null && this.asked === null) this.events.began?.(message.q === MAIN ? null : message.q);
    this.splicer.takeInit(message, bytes);
  }

  private onPart(part: PartMessage, bytes: Uint8Array<ArrayBuffer>): void {
    const nowMs = performance.now();
    const splice = this.splicer.takePart(part, bytes);
    if (splice === null) return this.fail({ kind: 'network', detail: 'the stream began anew' });
    this.newest = { part, arrivedMs: nowMs };
    this.leastDelayMs = Math.min(this.leastDelayMs, nowMs - part.sent);
    this.leads = [...this.leads.filter((lead) => nowMs - lead.nowMs < EDGE_WINDOW_MS), { nowMs, leadS: (part.end - nowMs) / 1000 }];
    this.bitrate.add(bytes.length * 8, (part.end - part.start) / 1000);
    if (part.cc !== undefined) this.events.captions?.(part.cc.map(([ms, pairs]) => ({ pts: ms / 1000, bytes: captionData(pairs) })));
    this.replacedFromS = splice.replacesFromS ?? this.replacedFromS;
    this.buffer.add(splice.media);
    this.leaveBacklog(nowMs, nowMs - part.sent);
  }

  private leaveBacklog(nowMs: number, delayMs: number): void {
    this.bestDelayMs = Math.min(this.bestDelayMs, delayMs);
    const isLate = delayMs - this.bestDelayMs >= BACKLOG.lateMs && delayMs - this.leastDelayMs >= BACKLOG.ownMs;
    if (isLate && nowMs - this.openedMs >= BACKLOG.afterMs) this.socket.restart();
  }

  private onAppended(): void {
    const { replacedFromS, video } = this;
    this.replacedFromS = null;
    // Without a seek, Chromium shows no picture of the new rendition before its next key frame.
    if (replacedFromS !== null && replacedFromS < video.currentTime + DRY_S) video.currentTime += 0.001;
    crossGap(this.video);
  }

  private probe(goalBps: number, neededBps?: number): Promise<number | null> {
    this.endProbe(null);
    const { bytes, padBytes, roundTripMs } = this.socket;
    return new Promise((resolve) => (this.probing = { probe: new PaddingProbe(goalBps, roundTripMs, performance.now(), bytes, padBytes, neededBps), resolve }));
  }

  private stepProbe(nowMs: number): void {
    const step = this.probing?.probe.step(nowMs, this.socket.bytes, this.socket.padBytes);
    if (step === undefined) return;
    if ('bps' in step) this.endProbe(step.bps);
    else if (step.request > 0) this.socket.send({ t: 'pad', bytes: step.request });
  }

  private endProbe(bps: number | null): void {
    this.socket.roundTripMs = Math.min(this.socket.roundTripMs, this.probing?.probe.roundTripMs ?? Infinity);
    this.probing?.resolve(bps);
    this.probing = null;
  }

  private readonly onEnded = (): void => {
    if (!this.over) this.events.ended(true);
    this.over = true;
  };

  private fail(fault: Fault): void {
    this.socket.close();
    if (!this.over) this.events.fault(fault);
    this.over = true;
  }
}

/** The `cc_data` with these pairs of the first field. */
function captionData(pairs: readonly number[]): Uint8Array {
  return Uint8Array.from([0x40 | pairs.length, 0xff, ...pairs.flatMap((pair) => [0xfc, pair >> 8, pair & 0xff])]);
}
