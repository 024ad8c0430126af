/**
 * Changes × players: changes a stream while all players watch it, and prints how many frames of the following scene
 * each decoded. A cell is bold if that is less than half, or if there was a corrupt frame or a decoder error.
 */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { PROGRAMS, titlesOf } from './decoders.ts';
import { watchInProgram, watchInTab, type Seen } from './frames.ts';
import type { Group } from './pages.ts';
import { childrenOf, FFMPEG, file, printHead, printRow, ROWS, run, slug, start, stop } from './programs.ts';
import { encodeClip, encodeScene, FPS, sceneOf, SECONDS } from './scenes.ts';
import { startServer, type Server } from './server.ts';

const SIZE = '160x96';
const RENDITION = '144p';
/** RTMP viewers are sent what FLV viewers are sent. */
const PROTOCOLS = ['HLS', 'FLV'] as const;
/** Time for the playlist to grow to what classic HLS holds back. */
const LEAD_MS = 7_000;
/** The slate or the last frame appears after 4 s. */
const AWAY_MS = 12_000;
const LATE_JOIN_MS = 6_000;

interface Change {
  readonly name: string;
  /** Before and after. */
  readonly sizes: readonly [string, string];
  /** Without it, the change happens within one RTMP connection. */
  readonly away?: 'publisher' | 'transcoder';
  readonly hasSlate?: true;
  readonly joinsLate?: true;
  readonly isTranscoded?: true;
}

const CHANGES: readonly Change[] = [
  { name: 'size', sizes: [SIZE, '256x144'] },
  { name: 'rotation', sizes: [SIZE, '96x160'] },
  { name: 'slate', sizes: [SIZE, SIZE], away: 'publisher', hasSlate: true },
  { name: 'joining during the slate', sizes: [SIZE, SIZE], away: 'publisher', hasSlate: true, joinsLate: true },
  { name: 'publisher away', sizes: [SIZE, SIZE], away: 'publisher' },
  { name: 'rendition, transcoder killed', sizes: ['320x180', '320x180'], away: 'transcoder', isTranscoded: true },
  { name: 'rendition, publisher away', sizes: ['320x180', '320x180'], away: 'publisher', isTranscoded: true },
];

export async function printChanges(group: Group): Promise<void> {
  const changes = CHANGES.filter(({ name }) => ROWS.test(`change ${name}`));
  if (changes.length === 0) return;
  printHead(['change', 'protocol', ...titlesOf(group)]);
  for (const change of changes) await measure(group, change);
  console.log();
}

async function measure({ pages, hasPrograms }: Group, change: Change): Promise<void> {
  const room = slug(change.name);
  const before = ['before', change.sizes[0]] as const;
  const after = [['after', change.sizes[1]], ['tail', change.sizes[1]]] as const;
  const clips = (change.away === 'publisher' ? [[before], after] : [[before, ...after]]).map(encodeClip);
  const server = await startServer(`${room}-server`, [
    ...(change.hasSlate ? [`room.slate=${file(encodeScene('slate', '128x96'))}`] : []),
    ...(change.isTranscoded ? [`transcode.ladder=${RENDITION}`, 'transcode.viewers=0'] : []),
  ]);
  const urls = server.urls(room, change.isTranscoded ? RENDITION : undefined);
  const nameOf = (player: string, protocol: string) => slug(`${room} ${player} ${protocol}`);
  const tabs = await Promise.all(
    PROTOCOLS.map((protocol) => Promise.all(pages.map((it) => it.open(urls, protocol, nameOf(it.title, protocol))))),
  );
  const programs = hasPrograms ? Object.keys(PROGRAMS) : [];
  const watch = async () => {
    await sleep(change.joinsLate ? SECONDS.before * 1000 + LATE_JOIN_MS : LEAD_MS);
    const rows = PROTOCOLS.map((protocol, row) => [
      ...tabs[row]!.map((tab) => tab && watchInTab(tab)),
      ...programs.map(async (it) => watchInProgram(it, urls[protocol], nameOf(it, protocol))),
    ]);
    return Promise.all(rows.map((row) => Promise.all(row)));
  };
  const [watching] = await Promise.all([
    watch(),
    publish(room, clips, server.urls(room).RTMP),
    change.away === 'transcoder' && killTranscoder(server),
  ]);
  const seen = await Promise.all(watching.map((row) => Promise.all(row.map(async (finish) => finish?.()))));
  writeFileSync(file(`${room}.json`), JSON.stringify(seen));
  PROTOCOLS.forEach((protocol, row) => {
    printRow([change.name, protocol, ...seen[row]!.map((it) => (it === undefined ? '' : judge(change, it)))]);
  });
  await Promise.all([stop(server.process), ...tabs.flat().map((tab) => tab?.close())]);
}

async function publish(room: string, clips: readonly string[], url: string): Promise<void> {
  for (const [index, clip] of clips.entries()) {
    if (index > 0) await sleep(AWAY_MS);
    const encoder = start(`${room}-push-${index}`, `'${FFMPEG}' -nostdin -re -i ${clip} -c copy -f flv ${url}`);
    encoder.ref();
    const [code] = await once(encoder, 'exit');
    if (code !== 0) throw new Error(`the publisher failed; see ${room}-push-${index}.log`);
  }
}

/** Kills the server's ffmpeg process as the counted scene begins. The server starts another. */
async function killTranscoder(server: Server): Promise<void> {
  await sleep(SECONDS.before * 1000);
  run(`kill -KILL ${childrenOf(server.process.pid!).join(' ')}`);
}

function judge(change: Change, { lumas, errors }: Seen): string {
  const of = (scene: string) => lumas.filter((luma) => sceneOf(luma) === scene);
  const [frames, corrupt] = [of('after').reduce((sum, luma) => sum + luma.frames, 0), of('corrupt').length];
  const faults = [...(corrupt > 0 ? [`${corrupt} corrupt`] : []), ...(errors > 0 ? [`${errors} errors`] : [])];
  const notes = [
    ...(!change.joinsLate && of('before').length === 0 ? ['not playing before'] : []),
    ...(change.hasSlate && of('slate').length === 0 ? ['no slate'] : []),
  ];
  const text = [frames, ...faults, ...notes].join(', ');
  return faults.length > 0 || frames < (SECONDS.after * FPS) / 2 ? `**${text}**` : text;
}
