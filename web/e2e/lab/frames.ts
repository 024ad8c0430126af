/**
 * The frames that a player decodes and the decoder errors that it reports.
 */
import { readFileSync } from 'node:fs';
import { VLC } from './decoders.ts';
import type { Tab } from './pages.ts';
import { FFPLAY, file, run, start, stop } from './programs.ts';
import { lumaOf, type Luma } from './scenes.ts';

export interface Seen {
  readonly lumas: Luma[];
  errors: number;
}

/** Ends playback. */
export type Finish = () => Promise<Seen>;

/** Messages of FFmpeg's H.264 decoder, which all four programs use. */
const DECODER_ERROR = /error while decoding|concealing \d+ DC|decode_slice_header error|non-existing PPS|Invalid NAL/g;
const SHOWINFO = /mean:\[(\d+)[^\]]*\] stdev:\[([\d.]+)/g;

/** Commands that write the statistics of each frame to their log, or the frames to `{name}.y4m`. */
const COMMANDS: Readonly<Record<string, (url: string, name: string) => string>> = {
  VLC: (url, name) => {
    // VLC would truncate a file at each change of size.
    run(`chmod a+x .; rm -f ${name}.fifo; mkfifo -m 666 ${name}.fifo`);
    const output = `--no-osd --aout dummy --vout yuv --yuv-file ${name}.fifo`;
    return `bash -c 'cat <>${name}.fifo >${name}.y4m & ${VLC} -I dummy --avcodec-hw none ${output} ${url}'`;
  },
  mpv: (url) => `mpv --no-config --quiet --ytdl=no --vo=null --ao=null --vf=showinfo --msg-level=ffmpeg=v ${url}`,
  ffplay: (url) => `env SDL_VIDEODRIVER=dummy SDL_AUDIODRIVER=dummy '${FFPLAY}' -nostats -vf showinfo ${url}`,
  GStreamer: (url, name) => {
    const scale = 'videoscale add-borders=false ! video/x-raw,format=I420,width=32,height=32,pixel-aspect-ratio=1/1';
    const sink = `filesink sync=true buffer-mode=unbuffered location=${name}.y4m`;
    // Without `native-video`, playbin's own scaler adds borders.
    const video = `videoconvert ! ${scale} ! y4menc ! ${sink}`;
    const sinks = `video-sink='${video}' audio-sink='fakesink sync=true'`;
    return `env GST_DEBUG=libav:2 gst-launch-1.0 playbin3 flags=audio+video+native-video uri=${url} ${sinks}`;
  },
};

export function watchInProgram(program: string, url: string, name: string): Finish {
  run(`: >${name}.y4m`);
  const child = start(name, COMMANDS[program]!(`"${url}"`, name));
  return async () => {
    await stop(child);
    const log = readFileSync(file(`${name}.log`), 'utf8');
    const logged = [...log.matchAll(SHOWINFO)].map((it) => ({ mean: +it[1]!, deviation: +it[2]!, frames: 1 }));
    // The last frame may be incomplete.
    const written = readFileSync(file(`${name}.y4m`), 'latin1').split('FRAME\n').slice(1, -1).map((frame) => {
      const planes = Buffer.from(frame.split('YUV4MPEG2')[0]!, 'latin1');
      return lumaOf(planes.subarray(0, (planes.length * 2) / 3), 1);
    });
    return { lumas: [...logged, ...written], errors: log.match(DECODER_ERROR)?.length ?? 0 };
  };
}

export async function watchInTab(tab: Tab): Promise<Finish> {
  await tab.play();
  await tab.execute(`window.seen = (${sample})(${lumaOf});`);
  return async () => JSON.parse(await tab.execute<string>('return JSON.stringify(window.seen);'));
}

/** Runs in the page: five times a second, the frames since the last sample count for the one on screen. */
function sample(measure: typeof lumaOf): Seen {
  const seen: Seen = { lumas: [], errors: 0 };
  const video = document.querySelector('video')!;
  const canvas = Object.assign(document.createElement('canvas'), { width: 32, height: 32 });
  const context = canvas.getContext('2d', { willReadFrequently: true })!;
  let counted = 0;
  // Frames of native HLS may be read only if it is loaded with CORS.
  if (video.src.startsWith('http')) Object.assign(video, { crossOrigin: 'anonymous' }).load();
  video.addEventListener('error', () => (seen.errors += 1));
  setInterval(() => {
    if (video.readyState < video.HAVE_CURRENT_DATA || video.videoWidth === 0) return;
    const total = video.getVideoPlaybackQuality().totalVideoFrames;
    // The counter starts again with a new source, and in WebKitGTK with a new decoder.
    const frames = total < counted ? total : total - counted;
    counted = total;
    context.clearRect(0, 0, 32, 32);
    context.drawImage(video, 0, 0, 32, 32);
    const greens = context.getImageData(0, 0, 32, 32).data.filter((_, index) => index % 4 === 1);
    seen.lumas.push(measure(Array.from(greens, (green) => 16 + (green * 219) / 255), frames));
  }, 200);
  return seen;
}
