/**
 * Playback over WebRTC (WHEP).
 *
 * The fault `unsupported` means that WebRTC cannot work here, with this stream, network or browser. The player then
 * falls back to LL-HLS.
 */
import { Refusal, Session } from '../rtc/session';
import { NO_FIGURES, type Engine, type EngineEvents, type Figures } from './engine';
import { faultOfStatus, type Fault } from './fault';
import { AUDIO } from './renditions';
import { withToken } from './room';
import type { Cause } from './stall';
import { Reception } from './webrtc-reception';

const POLL_MS = 250;
/** Time for ICE and DTLS. Where UDP is blocked, TCP connects within it. */
const CONNECT_LIMIT_MS = 4_000;
/** The same once a TURN server has responded: over TLS, the whole way takes ten round trips. */
const RELAYED_CONNECT_LIMIT_MS = 8_000;
/** Time for which video may arrive without a decoded frame. */
const DECODE_LIMIT_MS = 5_000;
/** Longer than a failover, during which the session stays open. */
const SILENCE_LIMIT_MS = 10_000;
/** Time without any packet after which this device may have another address, and the pause between ICE restarts. */
const LOST_PATH_MS = 700;
const RESTART_PAUSE_MS = 3_000;

/** A session, and what has arrived over it. */
interface Source {
  readonly session: Session;
  readonly reception: Reception;
  answeredMs: number | null;
  restartedMs: number;
}

export class WebRtcEngine implements Engine {
  readonly library = 'webrtc';
  private readonly stream = new MediaStream();
  private current: Source | null = null;
  /** The session with a newer token. It takes over once it has media. */
  private successor: Source | null = null;
  private timer: ReturnType<typeof setInterval> | undefined;

  constructor(
    private readonly video: HTMLVideoElement,
    private readonly url: string,
    private readonly isAudioOnly: boolean,
    private readonly events: EngineEvents,
  ) {}

  attach(): void {
    this.current = this.open(this.url);
    // Not `tick`, which stops in a hidden page, where audio goes on.
    this.timer = setInterval(() => void this.poll(), POLL_MS);
  }

  get isFrozen(): boolean {
    return this.current?.reception.isFrozen ?? false;
  }

  /** A session that receives nothing is ended by `check`, later than a failover takes. */
  cause(nowMs: number): Cause | undefined {
    const { lastPacketMs = -Infinity, lastContactMs = -Infinity } = this.current?.reception ?? {};
    if (!this.isFrozen || nowMs - lastPacketMs < 2 * POLL_MS) return undefined;
    return nowMs - lastContactMs < LOST_PATH_MS ? 'publisher' : 'link';
  }

  tick(): void {}

  stalled(): void {}

  goLive(): void {}

  setQuality(): boolean {
    return false;
  }

  setCeiling(): boolean {
    return false;
  }

  setToken(token: string): boolean {
    this.successor?.session.close();
    this.successor = this.open(withToken(this.url, token));
    return true;
  }

  figures(): Figures {
    const { bufferS = null, bitrateBps = null, codecs = null, isSoundOnly = false } = this.current?.reception ?? {};
    const rendition = isSoundOnly ? AUDIO : null;
    return { ...NO_FIGURES, rendition, latency: bufferS === null ? null : { seconds: bufferS, basis: 'buffer' }, edgeLatencyS: bufferS, bitrateBps, codecs };
  }

  destroy(): void {
    clearInterval(this.timer);
    for (const source of [this.current, this.successor]) source?.session.close();
    this.current = this.successor = null;
    this.video.srcObject = null;
  }

  private open(url: string): Source {
    const source: Source = { session: new Session(), reception: new Reception(), answeredMs: null, restartedMs: -Infinity };
    for (const kind of this.isAudioOnly ? ['audio'] : ['video', 'audio']) {
      const { track } = source.session.peer.addTransceiver(kind, { direction: 'recvonly' }).receiver;
      track.addEventListener('unmute', () => void this.poll());
    }
    source.session.open(url, () => this.fail(source, null)).then(
      () => (source.answeredMs = performance.now()),
      (error: unknown) => this.fail(source, faultOf(error)),
    );
    return source;
  }

  private async poll(): Promise<void> {
    for (const source of [this.current, this.successor]) {
      if (source === null || source.answeredMs === null) continue;
      const report = await source.session.peer.getStats().catch(() => null);
      const nowMs = performance.now();
      if (report !== null) source.reception.read(report, nowMs);
      if (source === this.successor && source.reception.isPlayable) this.promote();
      this.check(source, nowMs - source.answeredMs, nowMs);
    }
    this.showTracks();
  }

  private check(source: Source, ageMs: number, nowMs: number): void {
    const { session, reception } = source;
    const { connectionState, localDescription } = session.peer;
    const connectLimitMs = localDescription?.sdp.includes(' typ relay') ? RELAYED_CONNECT_LIMIT_MS : CONNECT_LIMIT_MS;
    if ((connectionState === 'new' || connectionState === 'connecting') && ageMs > connectLimitMs) {
      this.fail(source, { kind: 'unsupported', detail: "the server's WebRTC port cannot be reached" });
    } else if (reception.undecodedMs(nowMs) > DECODE_LIMIT_MS) {
      this.fail(source, { kind: 'unsupported', detail: 'video arrives, but no frame can be decoded' });
    } else if (reception.losesVideo && reception.isRelayedOverTcp) {
      this.fail(source, { kind: 'unsupported', detail: 'the TURN server does not carry the video' });
    } else if (Math.min(ageMs, nowMs - reception.lastPacketMs) > SILENCE_LIMIT_MS) {
      this.fail(source, null);
    } else if (reception.isPlayable && nowMs - reception.lastContactMs > LOST_PATH_MS && nowMs - source.restartedMs > RESTART_PAUSE_MS) {
      source.restartedMs = nowMs;
      // Without a response the path may still return. Any other refusal means that the session is gone.
      session.restartIce().catch((error: unknown) => error instanceof Refusal && error.status !== 0 && this.fail(source, null));
    }
  }

  /** An element waits for the first frame of every video track, so it gets only the tracks that have media. */
  private showTracks(): void {
    const { current, stream } = this;
    const has = (kind: string): boolean => current?.reception.has(kind) ?? false;
    // Browsers cache statistics, so those may lack audio that began just after the video.
    const hasMedia = ({ kind, muted }: MediaStreamTrack): boolean => has(kind) || (kind === 'audio' && !muted && has('video'));
    const tracks = current?.session.peer.getReceivers().map(({ track }) => track).filter(hasMedia) ?? [];
    for (const track of tracks) stream.addTrack(track);
    for (const track of stream.getTracks()) if (!tracks.includes(track)) stream.removeTrack(track);
    // Chromium never starts a stream that was empty and then got only audio.
    if (tracks.length > 0) this.video.srcObject ??= stream;
  }

  private promote(): void {
    const previous = this.current;
    [this.current, this.successor] = [this.successor, null];
    this.showTracks();
    previous?.session.close();
  }

  /** Without a fault, the session has ended, and the server is asked why. */
  private fail(source: Source, fault: Fault | null): void {
    if (source === this.successor) {
      source.session.close();
      this.successor = null;
    } else if (source !== this.current) return;
    else if (this.successor !== null) this.promote();
    else if (fault === null) this.events.ended(false);
    else this.events.fault(fault);
  }
}

function faultOf(error: unknown): Fault {
  if (!(error instanceof Refusal)) return { kind: 'unsupported', detail: String(error) };
  const { status, detail, message } = error;
  if (status === 409) return { kind: 'not-found', detail: message };
  const fault = faultOfStatus(status, `HTTP ${status}`, detail);
  // 404 and 405 come from an edge without WebRTC, 422 for a stream that it cannot carry.
  return fault.kind === 'not-found' || (fault.kind === 'server' && status < 500) ? { kind: 'unsupported', detail: message } : fault;
}
