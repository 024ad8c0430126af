/** The camera or screen and the microphone, as one stream whose tracks can be exchanged. */

const PICTURE = { width: { ideal: 1280 }, height: { ideal: 720 }, frameRate: { ideal: 30 } };
const SCREEN = { width: { max: 1920 }, height: { max: 1080 }, frameRate: { ideal: 30 } };

const REASONS: Readonly<Record<string, string>> = {
  NotAllowedError: "Permission was denied. Allow it in the browser's settings for this site.",
  NotFoundError: 'No such device was found.',
  NotReadableError: 'The device is in use by another program.',
};

/** What to tell the user about a failed capture. */
export function captureProblem(error: unknown): string {
  return REASONS[error instanceof Error ? error.name : ''] ?? String(error);
}

export class Capture {
  readonly stream = new MediaStream();
  source: 'camera' | 'screen' | null = null;
  isMuted = false;

  constructor(private readonly changed: () => void) {}

  /** The id of the device in use. */
  device(kind: 'video' | 'audio'): string | undefined {
    return this.track(kind)?.getSettings().deviceId;
  }

  async useCamera(deviceId?: string): Promise<void> {
    // Phones cannot open a second camera while one is open.
    if (this.source === 'camera') this.use('video', undefined);
    const captured = await navigator.mediaDevices.getUserMedia({ video: { ...PICTURE, ...exactly(deviceId) } });
    this.use('video', captured.getVideoTracks()[0], 'camera');
  }

  async useScreen(): Promise<void> {
    const captured = await navigator.mediaDevices.getDisplayMedia({ video: SCREEN });
    this.use('video', captured.getVideoTracks()[0], 'screen');
  }

  async useMicrophone(deviceId?: string): Promise<void> {
    const captured = await navigator.mediaDevices.getUserMedia({ audio: exactly(deviceId) });
    this.use('audio', captured.getAudioTracks()[0]);
  }

  setMuted(isMuted: boolean): void {
    this.isMuted = isMuted;
    for (const track of this.stream.getAudioTracks()) track.enabled = !isMuted;
    this.changed();
  }

  private track(kind: string): MediaStreamTrack | undefined {
    return this.stream.getTracks().find((track) => track.kind === kind);
  }

  private use(kind: 'video' | 'audio', track: MediaStreamTrack | undefined, source: Capture['source'] = null): void {
    const previous = this.track(kind);
    previous?.stop();
    if (previous !== undefined) this.stream.removeTrack(previous);
    if (track !== undefined) this.stream.addTrack(track);
    // The device was unplugged, or sharing was ended in the browser's own bar.
    track?.addEventListener('ended', () => this.use(kind, undefined));
    if (kind === 'video') this.source = source;
    this.setMuted(this.isMuted);
  }
}

function exactly(deviceId: string | undefined): MediaTrackConstraints {
  return deviceId === undefined ? {} : { deviceId: { exact: deviceId } };
}
