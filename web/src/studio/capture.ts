/** The camera, the screen with its sound, and the microphone, as one stream whose tracks can be exchanged. */
import { mixAudio, mixVideo, type Mix } from './mix';

const PICTURE = { width: { ideal: 1280 }, height: { ideal: 720 }, frameRate: { ideal: 30 } };
const SCREEN = { width: { max: 1920 }, height: { max: 1080 }, frameRate: { ideal: 30 } };
/** The filters for speech would damage a tab's music. */
const SCREEN_SOUND = { echoCancellation: false, noiseSuppression: false, autoGainControl: false };

type Input = 'screen' | 'camera' | 'screenSound' | 'microphone';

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
  /** Whether the microphone is muted. */
  isMuted = false;
  private readonly inputs: { [input in Input]?: MediaStreamTrack | undefined } = {};
  private readonly mixes: { video?: Mix | undefined; audio?: Mix | undefined } = {};

  /** `microphoneEnded` is called when that is unplugged. */
  constructor(
    private readonly changed: () => void,
    private readonly microphoneEnded: () => void,
  ) {}

  /** What fills the picture. */
  get source(): 'camera' | 'screen' | null {
    return (['screen', 'camera'] as const).find((input) => this.has(input)) ?? null;
  }

  has(input: Input): boolean {
    return this.inputs[input] !== undefined;
  }

  /** The id of the device in use. */
  device(kind: 'video' | 'audio'): string | undefined {
    return this.inputs[kind === 'video' ? 'camera' : 'microphone']?.getSettings().deviceId;
  }

  /** Shows the camera alone. */
  async useCamera(): Promise<void> {
    if (!this.has('camera')) await this.addCamera();
    this.use({ screen: undefined, screenSound: undefined });
  }

  /** Opens this camera, beside the screen if that is shown. */
  async addCamera(deviceId?: string): Promise<void> {
    // Phones cannot open a second camera while one is open.
    if (this.has('camera')) this.removeCamera();
    const captured = await navigator.mediaDevices.getUserMedia({ video: { ...PICTURE, ...exactly(deviceId) } });
    this.use({ camera: captured.getVideoTracks()[0] });
  }

  removeCamera(): void {
    this.use({ camera: undefined });
  }

  /** Shows the screen; with the camera only if that was beside another screen. */
  async useScreen(): Promise<void> {
    const captured = await navigator.mediaDevices.getDisplayMedia({ video: SCREEN, audio: SCREEN_SOUND });
    const camera = this.source === 'camera' ? { camera: undefined } : {};
    this.use({ screen: captured.getVideoTracks()[0], screenSound: captured.getAudioTracks()[0], ...camera });
  }

  async useMicrophone(deviceId?: string): Promise<void> {
    const captured = await navigator.mediaDevices.getUserMedia({ audio: exactly(deviceId) });
    this.use({ microphone: captured.getAudioTracks()[0] });
  }

  setMuted(isMuted: boolean): void {
    this.isMuted = isMuted;
    if (this.inputs.microphone !== undefined) this.inputs.microphone.enabled = !isMuted;
    this.changed();
  }

  private use(tracks: Capture['inputs']): void {
    for (const [input, track] of Object.entries(tracks) as [Input, MediaStreamTrack | undefined][]) {
      this.inputs[input]?.stop();
      this.inputs[input] = track;
      // The device was unplugged, or sharing was ended in the browser's own bar.
      track?.addEventListener('ended', () => {
        this.use({ [input]: undefined });
        if (input === 'microphone') this.microphoneEnded();
      });
    }
    if ('screen' in tracks || 'camera' in tracks) this.join('video', 'screen', 'camera');
    if ('screenSound' in tracks || 'microphone' in tracks) this.join('audio', 'screenSound', 'microphone');
    this.setMuted(this.isMuted);
  }

  /** Puts the inputs of one kind into the stream, mixed if there are two. */
  private join(kind: 'video' | 'audio', ...inputs: [Input, Input]): void {
    const [first, second] = inputs.flatMap((input) => this.inputs[input] ?? []);
    this.mixes[kind]?.stop();
    this.mixes[kind] = first && second && (kind === 'video' ? mixVideo(first, second) : mixAudio([first, second]));
    const track = this.mixes[kind]?.track ?? first;
    for (const previous of this.stream.getTracks()) if (previous.kind === kind && previous !== track) this.stream.removeTrack(previous);
    if (track !== undefined) this.stream.addTrack(track);
  }
}

function exactly(deviceId: string | undefined): MediaTrackConstraints {
  return deviceId === undefined ? {} : { deviceId: { exact: deviceId } };
}
