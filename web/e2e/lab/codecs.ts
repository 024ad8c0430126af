/**
 * Publishers × codecs × players: pushes each clip, lets all players watch it side by side, and prints by which
 * protocols each decoded {@link WATCH_S} of picture and sound.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { FORMAT, playInProgram, playInTab, PROGRAMS, titlesOf, type Playback } from './decoders.ts';
import type { Group, PagePlayer } from './pages.ts';
import { encode, FFMPEG, printHead, printRow, ROWS, slug, start, stop, version } from './programs.ts';
import { PROTOCOLS, startServer, type Server } from './server.ts';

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

async function measure(server: Server, group: Group, publisher: Publisher, codecs: Codecs): Promise<void> {
  const [clip, room] = [`${slug(codecs)}.flv`, slug(`${publisher.name} ${codecs}`)];
  const { width, height, fps, sampleRate } = FORMAT;
  const sources = `-f lavfi -i testsrc2=s=${width}x${height}:r=${fps} -f lavfi -i sine=r=${sampleRate}`;
  encode(clip, `${sources} -t ${CLIP_S} -g ${fps} -ac 2 ${CODECS[codecs]}`);
  const urls = server.urls(room);
  const open = (player: PagePlayer) =>
    Promise.all(PROTOCOLS.map((protocol) => player.open(urls, protocol, slug(`${room} ${player.title} ${protocol}`))));
  const tabs = await Promise.all(group.pages.map(open));
  const encoder = start(room, publisher.push(clip, urls.RTMP));
  await sleep(LEAD_MS);
  const inBrowser = tabs.map((own) =>
    Promise.all(own.map(async (tab, index) => tab && judge(PROTOCOLS[index]!, await playInTab(tab)))),
  );
  const inPrograms = Object.entries(group.hasPrograms ? PROGRAMS : {}).map(([name, program]) =>
    Promise.all(PROTOCOLS.map((it) => judge(it, playInProgram(program, urls[it], `${room}-${name}-${it}`)))),
  );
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

export async function printCodecs(group: Group): Promise<void> {
  const all = PUBLISHERS.flatMap((publisher) => publisher.codecs.map((codecs) => ({ publisher, codecs })));
  const rows = all.filter(({ publisher, codecs }) => ROWS.test(`${publisher.name} ${codecs}`));
  if (rows.length === 0) return;
  const server = await startServer('server');
  printHead(['publisher', 'codecs', ...titlesOf(group)]);
  for (const { publisher, codecs } of rows) await measure(server, group, publisher, codecs);
  console.log();
  await stop(server.process);
}
