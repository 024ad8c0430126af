/**
 * Publishers × codecs × players: pushes each clip, lets all players watch it side by side, and prints by which
 * protocols each decoded {@link WATCH_S} of picture and sound.
 */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { BrowserContext } from 'playwright-core';
import manifest from '../../package.json';
import { openBrowser } from '../browser.mjs';
import { LIBRARIES, type Library } from '../site';
import { FORMAT, playInBrowser, playInProgram, PROGRAMS, type Playback } from './decoders';
import { encode, eventually, FFMPEG, file, printHead, printRow, ROWS, run, SERVER, start } from './programs';

const WATCH_S = 20;
/** Time in which a player has to start and play that much. */
const LIMIT_MS = 30_000;
/** Time for the playlist to grow to what classic HLS holds back. */
const LEAD_MS = 7_000;
const CLIP_S = 70;

const H264 = '-c:v libx264 -preset veryfast -sc_threshold 0';
const CODECS = {
  'H.264, AAC': `${H264} -c:a aac`,
  '2 × H.264, AAC': `-map 0 -map 0 -map 1 -s:v:1 80x48 ${H264} -c:a aac`,
  'H.265, AAC': '-c:v libx265 -preset ultrafast -x265-params open-gop=0 -c:a aac',
  'AV1, AAC': '-c:v libaom-av1 -usage realtime -cpu-used 8 -c:a aac',
  'VP9, AAC': '-c:v libvpx-vp9 -deadline realtime -cpu-used 8 -c:a aac',
  'H.264, Opus': `${H264} -c:a libopus`,
  'H.264, FLAC': `${H264} -c:a flac`,
  'H.264, AC-3': `${H264} -c:a ac3`,
  'H.264, E-AC-3': `${H264} -c:a eac3`,
};
type Codecs = keyof typeof CODECS;

interface Publisher {
  readonly name: string;
  /** Those that it can put into RTMP. */
  readonly codecs: readonly Codecs[];
  push(clip: string, url: string): string;
}

const version = (command: string): string => /\d+(\.\d+)+/.exec(run(command))?.[0] ?? '?';
const ffmpeg = (program: string, codecs: readonly Codecs[]): Publisher => ({
  name: `ffmpeg ${version(`'${program}' -version`)}`,
  codecs,
  push: (clip, url) => `'${program}' -nostdin -v warning -re -i ${clip} -map 0 -c copy -f flv ${url}`,
});
const PUBLISHERS: readonly Publisher[] = [
  ffmpeg('ffmpeg', ['H.264, AAC']),
  {
    name: `GStreamer ${version('gst-launch-1.0 --gst-version')}`,
    codecs: ['H.264, AAC'],
    push: (clip, url) =>
      `gst-launch-1.0 filesrc location=${clip} ! flvdemux name=in flvmux name=out streamable=true ` +
      `! rtmp2sink location=${url} in.video ! queue ! h264parse ! out. in.audio ! queue ! aacparse ! out.`,
  },
  ffmpeg(FFMPEG, Object.keys(CODECS) as Codecs[]),
];

async function measure(browser: BrowserContext, publisher: Publisher, codecs: Codecs): Promise<void> {
  const slug = (text: string) => text.replaceAll(/\W+/g, '-');
  const [clip, room] = [`${slug(codecs)}.flv`, slug(`${publisher.name} ${codecs}`)];
  const { width, height, fps, sampleRate } = FORMAT;
  const sources = `-f lavfi -i testsrc2=s=${width}x${height}:r=${fps} -f lavfi -i sine=r=${sampleRate}`;
  encode(clip, `${sources} -t ${CLIP_S} -g ${fps} -ac 2 ${CODECS[codecs]}`);
  const http = `http://${ready.http[0]}/live/${room}`;
  const urls = { HLS: `${http}.m3u8`, FLV: `${http}.flv`, RTMP: `rtmp://${ready.rtmp}/live/${room}` };
  const encoder = start(room, publisher.push(clip, urls.RTMP));
  await sleep(LEAD_MS);
  const inBrowser = (Object.keys(LIBRARIES) as Library[]).map(async (library) => {
    const protocol = library === 'mpegts.js' ? 'FLV' : 'HLS';
    return [await judge(protocol, await playInBrowser(browser, library, urls[protocol], `${room}-${library}`))];
  });
  const inPrograms = Object.entries(PROGRAMS).map(([name, program]) => {
    const play = ([protocol, url]: [string, string]) => judge(protocol, playInProgram(program, url, `${room}-${name}-${protocol}`));
    return Promise.all(Object.entries(urls).map(play));
  });
  const cells = await Promise.all([...inBrowser, ...inPrograms]);
  printRow([publisher.name, codecs, ...cells.map((verdicts) => verdicts.filter(Boolean).join(', ') || '–')]);
  encoder.kill('SIGKILL');
}

/** The protocol if both tracks played; with their seconds if both began, but fell short; else null. */
async function judge(protocol: string, playback: Playback): Promise<string | null> {
  let playedS = 0;
  for (const deadline = Date.now() + LIMIT_MS; playedS < WATCH_S && Date.now() < deadline; ) {
    await sleep(2_000);
    const { videoS, audioS } = await playback.decoded();
    playedS = Math.floor(Math.min(videoS, audioS));
  }
  await playback.stop();
  if (playedS === 0) return null;
  return playedS < WATCH_S ? `${protocol} (${playedS} s)` : protocol;
}

run('rm -rf data; : >ready.json');
start('server', `'${SERVER}' dev --json --set node.data=data >ready.json`);
const ready: { rtmp: string; http: string[] } = await eventually(() => JSON.parse(readFileSync(file('ready.json'), 'utf8')));
const { page, close } = await openBrowser();
try {
  printHead([
    'publisher',
    'codecs',
    `hls.js ${manifest.dependencies['hls.js']}`,
    `Shaka ${manifest.devDependencies['shaka-player']}`,
    `Chromium ${page.context().browser()?.version().split('.')[0]}`,
    `mpegts.js ${manifest.dependencies['mpegts.js']}`,
    ...Object.entries(PROGRAMS).map(([name, program]) => `${name} ${version(program.version)}`),
  ]);
  for (const publisher of PUBLISHERS) {
    for (const codecs of publisher.codecs) {
      if (ROWS.test(`${publisher.name} ${codecs}`)) await measure(page.context(), publisher, codecs);
    }
  }
} finally {
  await close();
}
