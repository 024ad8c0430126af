/**
 * Players without screen and loudspeaker, and how much each has decoded.
 */
import { readFileSync, statSync } from 'node:fs';
import type { Group, Tab } from './pages.ts';
import { FFPLAY, file, run, start, version } from './programs.ts';

/** The format of all clips. */
export const FORMAT = { width: 160, height: 96, fps: 25, sampleRate: 48_000 };

export interface Decoded {
  readonly videoS: number;
  readonly audioS: number;
}

export interface Playback {
  decoded(): Promise<Decoded>;
  stop(): Promise<unknown>;
}

interface Program {
  /** Command that prints the version. */
  readonly version: string;
  /** Command that plays `url`; its files begin with `name`. */
  play(url: string, name: string): string;
  decoded(name: string): Decoded;
}

/** VLC refuses to run as root. */
export const VLC = 'setpriv --reuid 65534 --regid 65534 --clear-groups vlc';

export const PROGRAMS: Readonly<Record<string, Program>> = {
  VLC: {
    version: `${VLC} --version`,
    play: (url, name) => {
      run(`chmod a+x .; for kind in yuv pcm; do install -m 666 /dev/null ${name}.$kind; done`);
      const audio = `--aout afile --audiofile-file ${name}.pcm --audiofile-format s16 --audiofile-channels 1`;
      return `${VLC} -I dummy --play-and-exit --avcodec-hw none --no-osd --vout yuv --yuv-file ${name}.yuv ${audio} ${url}`;
    },
    decoded: (name) => ({
      videoS: statSync(file(`${name}.yuv`)).size / (FORMAT.width * FORMAT.height * 1.5 * FORMAT.fps),
      audioS: statSync(file(`${name}.pcm`)).size / (2 * FORMAT.sampleRate),
    }),
  },
  mpv: {
    version: 'mpv --version',
    play: (url) => `mpv --no-config --quiet --ytdl=no --vo=null --ao=null --vf=showinfo --af=ashowinfo --msg-level=ffmpeg=v ${url}`,
    decoded: byShowinfo,
  },
  ffplay: {
    version: `'${FFPLAY}' -version`,
    play: (url) => `env SDL_VIDEODRIVER=dummy SDL_AUDIODRIVER=dummy '${FFPLAY}' -nostats -vf showinfo -af ashowinfo ${url}`,
    decoded: byShowinfo,
  },
  GStreamer: {
    version: 'gst-launch-1.0 --gst-version',
    play: (url) => {
      const sinks = ['video', 'audio'].map((kind) => `${kind}-sink='fakesink name=${kind} sync=true silent=false'`);
      return `gst-launch-1.0 -v playbin3 uri=${url} ${sinks.join(' ')}`;
    },
    decoded: (name) => ({
      videoS: logged(name, /chain .*\(video:sink\)/g).length / FORMAT.fps,
      audioS: sum(logged(name, /chain .*\(audio:sink\).* duration: 0:00:([\d.]+)/g)),
    }),
  },
};

export function titlesOf({ pages, hasPrograms }: Group): string[] {
  const programs = Object.entries(PROGRAMS).map(([name, program]) => `${name} ${version(program.version)}`);
  return [...pages.map(({ title }) => title), ...(hasPrograms ? programs : [])];
}

export function playInProgram(program: Program, url: string, name: string): Playback {
  const child = start(name, program.play(url, name));
  return { decoded: async () => program.decoded(name), stop: async () => child.kill('SIGKILL') };
}

export async function playInTab(tab: Tab): Promise<Playback> {
  await tab.play();
  const decoded = (video: HTMLVideoElement & { webkitAudioDecodedByteCount?: number }, fps: number): Decoded => {
    let playedS = 0;
    for (let range = 0; range < video.played.length; range++) playedS += video.played.end(range) - video.played.start(range);
    return {
      videoS: Math.min(playedS, video.getVideoPlaybackQuality().totalVideoFrames / fps),
      audioS: video.webkitAudioDecodedByteCount ? playedS : 0,
    };
  };
  const script = `return (${decoded})(document.querySelector('video'), ${FORMAT.fps});`;
  const read = async (): Promise<Decoded> => {
    const { videoS, audioS } = await tab.execute<Decoded>(script);
    return { videoS, audioS: tab.audibleS() ?? audioS };
  };
  return { decoded: read, stop: tab.close };
}

/** Reads the lines that FFmpeg's filters `showinfo` and `ashowinfo` write for each decoded frame. */
function byShowinfo(name: string): Decoded {
  return {
    videoS: logged(name, /iskey:/g).length / FORMAT.fps,
    audioS: sum(logged(name, /nb_samples:(\d+)/g)) / FORMAT.sampleRate,
  };
}

function logged(name: string, pattern: RegExp): RegExpMatchArray[] {
  return [...readFileSync(file(`${name}.log`), 'utf8').matchAll(pattern)];
}

function sum(matches: readonly RegExpMatchArray[]): number {
  return matches.reduce((total, match) => total + Number(match[1]), 0);
}
