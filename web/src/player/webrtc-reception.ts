/** What a WebRTC session has received, from the browser's statistics. */
import { CounterMeter } from './meter';

const WINDOW_MS = 2_000;
/** Time without a frame, while media arrives in vain or not at all, after which the picture is frozen. */
const FROZEN_MS = 500;
/** Time without a frame beside audio from which the edge has stopped the video: a still slide has one every 2 s. */
const STOPPED_MS = 3_000;
/** That counts as a stall for so long, and then as sound alone. */
const STOPPED_STALL_MS = 750;
/** Frozen time from which video counts as lost again and again, and the share of playing time that is taken off it. */
const DAMAGE_LIMIT_MS = 2_500;
const DAMAGE_DECAY = 0.05;
/** A freeze that ends so soon after a lost packet is blamed on it. No single one counts for more. */
const REPAIR_MS = 2_000;

/** What is read of other entries than those of tracks. */
interface Details {
  readonly mimeType?: string;
  readonly selectedCandidatePairId?: string;
  readonly localCandidateId?: string;
  readonly relayProtocol?: string;
}

export class Reception {
  lastPacketMs = -Infinity;
  /** The same for any packet: the server sends reports every 300 ms while the room has no media. */
  lastContactMs = -Infinity;
  /** Whether the picture stands although it should move. A media element's time runs on meanwhile. */
  isFrozen = false;
  /** Whether the edge has stopped the video for lack of bandwidth. */
  isSoundOnly = false;
  /** Whether the media comes over TCP from a TURN server, which drops what a stalled connection cannot take. */
  isRelayedOverTcp = false;
  /** Recent time in the jitter buffer. */
  bufferS: number | null = null;
  codecs: string | null = null;
  private readonly bytes = new CounterMeter(WINDOW_MS);
  private readonly tracks = new Map<string, RTCInboundRtpStreamStats>();
  private firstVideoMs: number | null = null;
  private lastFrameMs = 0;
  /** The first video after the last frame. */
  private awaitedMs: number | null = null;
  private contactBytes = 0;
  /** Recent time for which the picture stood because of lost packets. */
  private damageMs = 0;
  private lastLossMs = -Infinity;
  private readMs = 0;

  get bitrateBps(): number | null {
    const bytes = this.bytes.perSecond();
    return bytes === null ? null : bytes * 8;
  }

  /** Whether there is a picture, or audio and no video. */
  get isPlayable(): boolean {
    return this.has('video') ? this.hasFrame : this.has('audio');
  }

  /** Whether the video does not get through: it has been stopped, or keeps freezing. */
  get losesVideo(): boolean {
    return this.isSoundOnly || this.damageMs >= DAMAGE_LIMIT_MS;
  }

  has(kind: string): boolean {
    return this.tracks.has(kind);
  }

  /** Time for which video has arrived without a first frame. */
  undecodedMs(nowMs: number): number {
    return this.firstVideoMs === null || this.hasFrame ? 0 : nowMs - this.firstVideoMs;
  }

  read(report: RTCStatsReport, nowMs: number): void {
    const entries = new Map<string, RTCInboundRtpStreamStats & Details>();
    report.forEach((entry: RTCInboundRtpStreamStats) => entries.set(entry.id, entry));
    const tracks = [...entries.values()].filter(({ type, packetsReceived = 0 }) => type === 'inbound-rtp' && packetsReceived > 0);
    for (const track of tracks) {
      const before = this.tracks.get(track.kind);
      this.tracks.set(track.kind, track);
      if (track.packetsReceived !== before?.packetsReceived) this.lastPacketMs = nowMs;
      if (track.kind === 'video') this.readVideo(track, before, nowMs);
      const emitted = (track.jitterBufferEmittedCount ?? 0) - (before?.jitterBufferEmittedCount ?? 0);
      const delayS = (track.jitterBufferDelay ?? 0) - (before?.jitterBufferDelay ?? 0);
      if (emitted > 0 && (track.kind === 'video' || !this.has('video'))) this.bufferS = delayS / emitted;
    }
    const pairs = [...entries.values()].filter(({ type }) => type === 'candidate-pair');
    const contactBytes = pairs.reduce((sum, { bytesReceived = 0 }) => sum + bytesReceived, 0);
    this.lastContactMs = contactBytes === this.contactBytes ? Math.max(this.lastContactMs, this.lastPacketMs) : nowMs;
    this.contactBytes = contactBytes;
    const pairId = [...entries.values()].find(({ type }) => type === 'transport')?.selectedCandidatePairId ?? '';
    this.isRelayedOverTcp = (entries.get(entries.get(pairId)?.localCandidateId ?? '')?.relayProtocol ?? 'udp') !== 'udp';
    if (this.hasFrame) this.judge(nowMs);
    this.readMs = nowMs;
    this.bytes.read(nowMs, tracks.reduce((sum, { bytesReceived = 0 }) => sum + bytesReceived, 0));
    this.codecs = tracks.flatMap(({ codecId = '' }) => entries.get(codecId)?.mimeType?.split('/')[1] ?? []).join(', ') || null;
  }

  private readVideo(track: RTCInboundRtpStreamStats, before: RTCInboundRtpStreamStats | undefined, nowMs: number): void {
    this.firstVideoMs ??= nowMs;
    if (track.packetsReceived !== before?.packetsReceived) this.awaitedMs ??= nowMs;
    if (track.framesDecoded !== before?.framesDecoded) [this.lastFrameMs, this.awaitedMs] = [nowMs, null];
    if (track.nackCount !== before?.nackCount && before !== undefined) this.lastLossMs = nowMs;
    const frozenMs = 1_000 * ((track.totalFreezesDuration ?? 0) - (before?.totalFreezesDuration ?? 0));
    const addedMs = nowMs - this.lastLossMs < REPAIR_MS ? Math.min(frozenMs, REPAIR_MS) : 0;
    this.damageMs = Math.max(0, this.damageMs - DAMAGE_DECAY * (nowMs - this.readMs)) + addedMs;
  }

  private judge(nowMs: number): void {
    // Packets of video do not show that it goes on: the edge tests the link with them.
    const stillMs = nowMs - this.lastFrameMs;
    const isSilent = this.has('audio') && nowMs - this.lastPacketMs >= FROZEN_MS / 2;
    const isUndecoded = this.awaitedMs !== null && nowMs - this.awaitedMs >= FROZEN_MS / 2;
    this.isSoundOnly = this.has('audio') && !isSilent && stillMs >= STOPPED_MS + STOPPED_STALL_MS;
    this.isFrozen = !this.isSoundOnly && stillMs >= FROZEN_MS && (isSilent || isUndecoded || stillMs >= STOPPED_MS);
  }

  private get hasFrame(): boolean {
    return (this.tracks.get('video')?.framesDecoded ?? 0) > 0;
  }
}
