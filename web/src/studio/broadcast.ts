/** Publishes a media stream over WHIP until it is stopped, and reconnects when the session is lost. */
import { retryDelayMs } from '../player/backoff';
import { Refusal, Session } from '../rtc/session';

/** Time for ICE and DTLS, over UDP or TCP. */
const CONNECT_LIMIT_MS = 8_000;
const MAX_BITRATE_BPS = 2_500_000;
/** A session that lasts so long resets the back-off. The server may refuse a room only after the connection. */
const STABLE_MS = 10_000;
const LOST = 'The connection to the server was lost.';
const UNREACHABLE = "The server's WebRTC port cannot be reached. Check the firewall and webrtc.advertise.";

export type Status =
  | { readonly name: 'stopped' | 'connecting' | 'live' }
  | { readonly name: 'reconnecting' | 'failed'; readonly reason: string };

export class Broadcast {
  status: Status = { name: 'stopped' };
  private session: Session | null = null;
  private timer: ReturnType<typeof setTimeout> | undefined;
  private attempt = 0;

  constructor(
    private readonly endpoint: string,
    private readonly stream: MediaStream,
    private readonly changed: () => void,
  ) {}

  get isOn(): boolean {
    return this.status.name !== 'stopped' && this.status.name !== 'failed';
  }

  get sessionId(): string | null {
    return this.session?.id ?? null;
  }

  start(): void {
    this.attempt = 0;
    this.enter({ name: 'connecting' });
    void this.connect();
  }

  stop(): void {
    this.drop();
    this.enter({ name: 'stopped' });
  }

  /** Sends the tracks that the stream has now, in the same session. */
  async followTracks(): Promise<void> {
    for (const { sender, receiver } of this.session?.peer.getTransceivers() ?? []) {
      await sender.replaceTrack(this.stream.getTracks().find(({ kind }) => kind === receiver.track.kind) ?? null);
    }
  }

  private async connect(): Promise<void> {
    const session = (this.session = new Session());
    const { peer } = session;
    const lose = (reason: string, isFinal = false): void => {
      if (session === this.session) this.lose(reason, isFinal);
    };
    peer.addEventListener('connectionstatechange', () => this.follow(session));
    try {
      const { sender } = peer.addTransceiver('video', { direction: 'sendonly', streams: [this.stream], sendEncodings: [{ maxBitrate: MAX_BITRATE_BPS }] });
      peer.addTransceiver('audio', { direction: 'sendonly', streams: [this.stream] });
      await this.followTracks();
      await session.open(this.endpoint, () => lose(LOST));
      if (session !== this.session) return;
      if (peer.connectionState !== 'connected') this.timer = setTimeout(() => lose(UNREACHABLE, this.status.name === 'connecting'), CONNECT_LIMIT_MS);
      // Every change of resolution is a discontinuity for HLS and FLV viewers.
      await sender.setParameters({ ...sender.getParameters(), degradationPreference: 'maintain-resolution' }).catch(() => undefined);
    } catch (error) {
      const isTemporary = error instanceof Refusal && (error.status === 0 || error.status === 429 || error.status >= 500);
      // The server may still have the lost session, and refuse the room as taken.
      const isOwn = error instanceof Refusal && error.status === 409 && this.status.name === 'reconnecting';
      lose(error instanceof Error ? error.message : String(error), !isTemporary && !isOwn);
    }
  }

  private follow(session: Session): void {
    if (session !== this.session) return;
    if (session.peer.connectionState === 'connected') {
      clearTimeout(this.timer);
      this.timer = setTimeout(() => (this.attempt = 0), STABLE_MS);
      this.enter({ name: 'live' });
    } else if (session.peer.connectionState === 'disconnected') {
      this.enter({ name: 'reconnecting', reason: LOST });
      session.restartIce().catch((error: unknown) => {
        // The server has lost the session. Without a response, ICE may still recover or will fail.
        if (session === this.session && error instanceof Refusal && error.status !== 0) this.lose(LOST, false);
      });
    }
  }

  private lose(reason: string, isFinal: boolean): void {
    this.drop();
    this.enter({ name: isFinal ? 'failed' : 'reconnecting', reason });
    if (!isFinal) this.timer = setTimeout(() => void this.connect(), retryDelayMs(++this.attempt, Math.random()));
  }

  private drop(): void {
    clearTimeout(this.timer);
    this.session?.close();
    this.session = null;
  }

  private enter(status: Status): void {
    this.status = status;
    this.changed();
  }
}
