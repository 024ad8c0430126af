/** Several captured tracks as one: a room has one video track and one audio track. */

/** A track that is made of others, which it leaves running when it is stopped. */
export interface Mix {
  readonly track: MediaStreamTrack;
  stop(): void;
}

/** Chromium's access to frames. */
declare const MediaStreamTrackProcessor: (new (init: { track: MediaStreamTrack }) => { readable: ReadableStream<VideoFrame> }) | undefined;
declare const MediaStreamTrackGenerator: (new (init: { kind: 'video' }) => MediaStreamTrack & { writable: WritableStream<VideoFrame> }) | undefined;

/** The camera's share of the screen's width. */
const INSET = 0.2;
const FRAME_MS = 1000 / 15;

type Canvas = CanvasRenderingContext2D;

export function mixAudio(tracks: readonly MediaStreamTrack[]): Mix {
  const context = new AudioContext();
  const output = context.createMediaStreamDestination();
  for (const track of tracks) context.createMediaStreamSource(new MediaStream([track])).connect(output);
  return { track: output.stream.getAudioTracks()[0]!, stop: () => void context.close() };
}

/** The screen, with the camera in its lower right corner. */
export function mixVideo(screen: MediaStreamTrack, camera: MediaStreamTrack): Mix {
  const canvas = document.createElement('canvas').getContext('2d', { alpha: false })!;
  const mix = mixFrames(canvas, screen, camera) ?? mixElements(canvas, screen, camera);
  mix.track.contentHint = 'detail';
  return mix;
}

/** Driven by the camera, because the studio is hidden behind the slides, and Chromium then paints nothing. */
function mixFrames(canvas: Canvas, screen: MediaStreamTrack, camera: MediaStreamTrack): Mix | null {
  if (typeof MediaStreamTrackProcessor !== 'function' || typeof MediaStreamTrackGenerator !== 'function') return null;
  const [track, abort] = [new MediaStreamTrackGenerator({ kind: 'video' }), new AbortController()];
  const writer = track.writable.getWriter();
  const read = (source: MediaStreamTrack, take: (frame: VideoFrame) => Promise<void> | void): void => {
    const write = async (frame: VideoFrame): Promise<void> => {
      try {
        await take(frame);
      } finally {
        frame.close();
      }
    };
    // The processor ends the track that it reads.
    const copy = source.clone();
    new MediaStreamTrackProcessor({ track: copy }).readable.pipeTo(new WritableStream({ write }), { signal: abort.signal }).catch(() => undefined).finally(() => copy.stop());
  };
  let [hasScreen, sentMs] = [false, -Infinity];
  read(screen, (frame) => {
    hasScreen = true;
    drawScreen(canvas, frame, frame.displayWidth, frame.displayHeight);
  });
  read(camera, async (frame) => {
    if (!hasScreen || performance.now() - sentMs < 0.8 * FRAME_MS) return;
    sentMs = performance.now();
    drawCamera(canvas, frame, frame.displayWidth, frame.displayHeight);
    await writer.write(new VideoFrame(canvas.canvas, { timestamp: frame.timestamp }));
  });
  const stop = (): void => {
    abort.abort();
    track.stop();
  };
  return { track, stop };
}

function mixElements(canvas: Canvas, ...tracks: [screen: MediaStreamTrack, camera: MediaStreamTrack]): Mix {
  const videos = tracks.map((track) => Object.assign(document.createElement('video'), { srcObject: new MediaStream([track]), muted: true }));
  for (const video of videos) video.play().catch(() => undefined);
  const timer = setInterval(() => {
    if (videos.some(({ videoWidth }) => videoWidth === 0)) return;
    videos.forEach((video, at) => (at === 0 ? drawScreen : drawCamera)(canvas, video, video.videoWidth, video.videoHeight));
  }, FRAME_MS);
  return { track: canvas.canvas.captureStream().getVideoTracks()[0]!, stop: () => clearInterval(timer) };
}

/** H.264 needs even sizes. */
function drawScreen(canvas: Canvas, image: CanvasImageSource, width: number, height: number): void {
  const size = { width: width & ~1, height: height & ~1 };
  if (canvas.canvas.width !== size.width || canvas.canvas.height !== size.height) Object.assign(canvas.canvas, size);
  canvas.drawImage(image, 0, 0);
}

function drawCamera(canvas: Canvas, image: CanvasImageSource, width: number, height: number): void {
  const scale = (INSET * canvas.canvas.width) / Math.max(width, height);
  canvas.drawImage(image, canvas.canvas.width - width * scale, canvas.canvas.height - height * scale, width * scale, height * scale);
}
