/** What a WebRTC session has received, from the browser's statistics. */
import { CounterMeter } from './meter';

const WINDOW_MS = 2_000;

export class Reception {
  lastPacketMs = -Infinity;
  /** Recent time in the jitter buffer. */
  bufferS: number | null = null;
  codecs: string | null = null;
  private readonly bytes = new CounterMeter(WINDOW_MS);
  private readonly tracks = new Map<string, RTCInboundRtpStreamStats>();
  private firstVideoMs: number | null = null;

  get bitrateBps(): number | null {
    const bytes = this.bytes.perSecond();
    return bytes === null ? null : bytes * 8;
  }

  /** Whether there is a picture, or audio and no video. */
  get isPlayable(): boolean {
    return this.has('video') ? this.hasFrame : this.has('audio');
  }

  has(kind: string): boolean {
    return this.tracks.has(kind);
  }

  /** Time for which video has arrived without a first frame. */
  undecodedMs(nowMs: number): number {
    return this.firstVideoMs === null || this.hasFrame ? 0 : nowMs - this.firstVideoMs;
  }

  read(report: RTCStatsReport, nowMs: number): void {
    const entries = new Map<string, RTCInboundRtpStreamStats & { mimeType?: string }>();
    report.forEach((entry: RTCInboundRtpStreamStats) => entries.set(entry.id, entry));
    const tracks = [...entries.values()].filter(({ type, packetsReceived = 0 }) => type === 'inbound-rtp' && packetsReceived > 0);
    for (const track of tracks) {
      const before = this.tracks.get(track.kind);
      this.tracks.set(track.kind, track);
      if (track.packetsReceived !== before?.packetsReceived) this.lastPacketMs = nowMs;
      if (track.kind === 'video') this.firstVideoMs ??= nowMs;
      const emitted = (track.jitterBufferEmittedCount ?? 0) - (before?.jitterBufferEmittedCount ?? 0);
      const delayS = (track.jitterBufferDelay ?? 0) - (before?.jitterBufferDelay ?? 0);
      if (emitted > 0 && (track.kind === 'video' || !this.has('video'))) this.bufferS = delayS / emitted;
    }
    this.bytes.read(nowMs, tracks.reduce((sum, { bytesReceived = 0 }) => sum + bytesReceived, 0));
    this.codecs = tracks.flatMap(({ codecId = '' }) => entries.get(codecId)?.mimeType?.split('/')[1] ?? []).join(', ') || null;
  }

  private get hasFrame(): boolean {
    return (this.tracks.get('video')?.framesDecoded ?? 0) > 0;
  }
}
