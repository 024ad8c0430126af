/**
 * The last mile: the watch page on a phone's links, with a cold cache, TLS and tokens, from a host whose default is CUBIC.
 *
 * It prints medians of what the picture shows, and asserts nothing about time. It fails if a viewer does not play at the
 * end of a run.
 */
import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Camera, FULL_HD, noise } from './camera.ts';
import { addHost, type Impairment, type Link } from './link.ts';
import { Phone, type Shown, type Tab } from './phone.ts';
import { eventually, file, printHead, printRow, ROWS, run, SERVER, slug, start } from './programs.ts';

interface Row {
  readonly name: string;
  readonly link: Impairment;
  /** Strikes after {@link BEFORE_MS}, and returns when a new connection would work at the full rate. */
  readonly fault?: (link: Link) => Promise<void> | void;
  readonly ms?: number;
  readonly claims?: object;
}

/** A page that plays the stream. */
interface Player {
  readonly name: string;
  readonly rows: readonly Row[];
  readonly url: (host: string, token: string) => string;
  readonly isPeer?: true;
}

const RUNS = Number(process.env['LAB_RUNS'] ?? 3);
const BROWSER = process.env['LAB_GROUP'] === 'pages' ? 'Firefox' : 'Chromium';
const IS_FULL_HD = process.env['LAB_MEDIA'] === '1080p';
const LADDER = IS_FULL_HD ? FULL_HD : noise(256, 144, [2_500, 400], 2);
/** Phones that watch at once. Their browsers start and stop together, and load the page one after the other. */
const PHONES = BROWSER === 'Firefox' || IS_FULL_HD ? 1 : 3;
/** Time for browsers that have just started to come to rest, and between their page loads. */
const REST_MS = 6_000;
const LOAD_MS = 4_000;
const ROW_MS = 60_000;
/** Firefox gives up a silent HTTP/2 connection after 66 s, and the player then returns from its detour. */
const DEAD_MS = BROWSER === 'Firefox' ? 100_000 : ROW_MS;
const BEFORE_MS = 12_000;
const FAULT_MS = 20_000;
/** A picture that stands for longer is frozen. */
const FROZEN_FROM_MS = 250;
/** Playback has recovered when it has gone on for this long. */
const STEADY_MS = 1_000;
const SECRET = 'the secret of the lab, of 32 bytes or more';

const GOOD = { rateBps: 10e6, roundTripMs: 80, queueMs: 300 };
const during = (impairment: Impairment) => async (link: Link) => {
  link.set({ ...GOOD, ...impairment });
  await sleep(FAULT_MS);
  link.set(GOOD);
};
const LINKS: readonly Row[] = [
  { name: '80 ms, 1 % loss', link: { ...GOOD, lossPercent: 1 } },
  { name: '300 ms, 2 % loss', link: { ...GOOD, roundTripMs: 300, lossPercent: 2 } },
  { name: 'joining on 800 kbit/s, 150 ms', link: { ...GOOD, rateBps: 800e3, roundTripMs: 150 } },
  { name: '800 kbit/s for 20 s', link: GOOD, fault: during({ rateBps: 800e3 }) },
  { name: 'outage of 20 s', link: GOOD, fault: during({ lossPercent: 100 }), ms: 50_000 },
  { name: 'new address, one session allowed', link: GOOD, fault: (link) => link.changeAddress(), ms: 35_000, claims: { tw_max_sessions: 1 } },
  { name: 'dead connections', link: GOOD, fault: (link) => link.forgetConnections(), ms: DEAD_MS },
  { name: 'little to spare: 3.8 Mbit/s, 150 ms', link: { ...GOOD, rateBps: 3.8e6, roundTripMs: 150 } },
];

const watchPage = (query: string) => (host: string, token: string): string => `https://${host}:8080/watch/live/c?${query}#token=${token}`;
const PLAYERS: readonly Player[] = [
  { name: 'auto', rows: LINKS, url: watchPage('') },
  ...['llhls', 'flv'].map((name) => ({ name, rows: LINKS, url: watchPage(`protocol=${name}`) })),
  // The page passes the quality on and does not adapt, like a mini program's player.
  ...['flv', 'wsflv'].map((name) => ({ name: `${name}?q=auto`, rows: LINKS.slice(0, 4), url: watchPage(`protocol=${name}&q=auto`) })),
  { name: 'MediaMTX', rows: LINKS.slice(0, 2), url: (host) => `https://${host}:8888/live/c/`, isPeer: true },
];

addHost('edge');
const phones = Array.from({ length: PHONES }, (_, index) => new Phone(`phone${index}`, BROWSER));
const admin = (path: string, options = ''): string =>
  run(`ip netns exec edge curl --fail --noproxy '*' -H 'content-type: application/json' ${options} http://127.0.0.1:8081${path}`);

/** Returns the hash of the certificate's key. */
async function startEdge(): Promise<string> {
  for (const { link } of phones) {
    await link.ready();
    link.useCubic();
    if (IS_FULL_HD) link.setMtu(1280);
  }
  const hosts = phones.map(({ link }) => `--host ${link.serverIp}`).join(' ');
  run(`rm -rf certs data; '${SERVER}' certs init --dir certs; '${SERVER}' certs node --dir certs web ${hosts}`);
  const settings = ['http.listen=0.0.0.0:8080', 'http.tls.cert=certs/web.pem', 'http.tls.key=certs/web.key', 'record.store=off'];
  settings.push('auth.allow_guests=false', `auth.token_secret=${SECRET}`, 'transcode.viewers=1000000');
  start('edge', `ip netns exec edge '${SERVER}' dev --data data ${settings.map((setting) => `--set '${setting}'`).join(' ')}`);
  await eventually(() => admin('/readyz'));
  return run('openssl pkey -in certs/web.key -pubout -outform der | openssl dgst -sha256 -binary | base64').trim();
}

/** With the same certificate and the top rendition alone. It keeps the host's congestion control. */
async function startPeer(): Promise<Camera> {
  const values: Record<string, string> = { ip: '0.0.0.0', cert: file('certs/web.pem'), key: file('certs/web.key'), RTMP_PORT: '1936', HLS_PORT: '8888' };
  writeFileSync(file('mediamtx.yml'), readFileSync('../bench/peers/mediamtx.yml', 'utf8').replace(/\{(\w+)\}/g, (_, name: string) => values[name]!));
  start('mediamtx', `ip netns exec edge '${resolve('../target/compare/mediamtx/bin/mediamtx')}' mediamtx.yml`);
  await eventually(() => run("ip netns exec edge curl --noproxy '*' --insecure https://127.0.0.1:8888/"));
  return new Camera('edge', 'rtmp://127.0.0.1:1936/live/c', false, LADDER);
}

function token(user: string, more = {}): string {
  const claims = { sub: user, name: user, room: 'live/c', role: 'member', exp: Math.floor(Date.now() / 1000) + 3_600, ...more };
  const signed = [{ alg: 'HS256', typ: 'JWT' }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  return `${signed}.${createHmac('sha256', SECRET).update(signed).digest('base64url')}`;
}

/** The figures of one run, in the order of the table; NaN where a row has none. */
function figures(camera: Camera, samples: readonly Shown[], openedMs: number, repairedMs: number): number[] {
  const endMs = samples.at(-1)?.atMs ?? openedMs;
  const pictures = samples.filter(({ frame }) => frame !== null);
  const moving = newPictures(pictures).slice(1);
  const firstMs = moving[0]?.atMs ?? Infinity;
  const stillMs = moving.map(({ atMs }, index) => (moving[index + 1]?.atMs ?? endMs) - atMs);
  const frozenMs = stillMs.filter((ms) => ms > FROZEN_FROM_MS).reduce((sum, ms) => sum + ms, 0);
  const isTop = ({ height }: Shown): boolean => height === LADDER.height;
  const goesOn = ({ atMs }: Shown): boolean => moving.every((it, index) => it.atMs < atMs || it.atMs > atMs + STEADY_MS || stillMs[index]! <= FROZEN_FROM_MS);
  // What was buffered before the fault does not count.
  const isFresh = ({ atMs, frame }: Shown): boolean => atMs - camera.ageS(frame!, atMs) * 1000 > repairedMs;
  const after = (found: Shown | undefined): number => ((found?.atMs ?? Infinity) - repairedMs) / 1000;
  const back = moving.filter(({ atMs }) => atMs >= repairedMs).filter(isFresh);
  return [
    (firstMs - openedMs) / 1000,
    frozenMs / 1000,
    (100 * frozenMs) / (endMs - firstMs),
    median(moving.map(({ frame, atMs }) => camera.ageS(frame!, atMs))),
    (100 * moving.filter(isTop).length) / moving.length,
    after(back.find(goesOn)),
    after(back.find(isTop)),
    after(samples.find(({ chat }) => Number(/at (\d+)\./.exec(chat)?.[1]) >= repairedMs)),
  ];
}

/** In a stall, Firefox gives a canvas either of the last two frames. */
function newPictures(pictures: readonly Shown[]): Shown[] {
  const fresh: Shown[] = [];
  for (const picture of pictures) {
    const stepBack = (fresh.at(-1)?.frame ?? NaN) - picture.frame!;
    if (stepBack !== 0 && stepBack !== 1) fresh.push(picture);
  }
  return fresh;
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? NaN;
}

interface Job {
  readonly player: Player;
  readonly row: Row;
  readonly name: string;
  readonly runs: number[][];
}

/** Plays a row. Returns what collects its figures, which takes enough CPU to disturb the camera and the other phones. */
async function measure({ link }: Phone, tab: Tab, { player, row, name, runs }: Job): Promise<() => Promise<void>> {
  link.set(row.link);
  const openedMs = await tab.watch(player.url(link.serverIp, token(name, row.claims)));
  await sleep(BEFORE_MS);
  await row.fault?.(link);
  const repairedMs = row.fault ? Date.now() : NaN;
  if (row.fault) admin('/api/v1/rooms/live/c/messages', `-d '${JSON.stringify({ t: 'chat', c: name, u: { id: 'lab', n: 'Lab', r: 'host' }, x: `at ${repairedMs}.` })}'`);
  await sleep(openedMs + (row.ms ?? ROW_MS) - Date.now());
  const endMs = Date.now();
  return async () => {
    const [samples, loads] = [(await tab.samples()).filter(({ atMs }) => atMs <= endMs), await tab.loads()];
    writeFileSync(file(`${name}.json`), JSON.stringify({ openedMs, repairedMs, samples, loads }));
    if (!player.isPeer && new Set(samples.slice(-50).map(({ frame }) => frame)).size < 3) stuck.push(name);
    runs.push(figures(player.isPeer ? peerCamera! : camera, samples, openedMs, repairedMs));
  };
}

const stuck: string[] = [];
const keyHash = await startEdge();
const table = PLAYERS.flatMap((player) => player.rows.map((row) => ({ player, row, runs: [] as number[][] })));
const chosen = table.filter(({ player, row }) => ROWS.test(`${player.name} ${row.name}`));
const camera = new Camera('edge', 'rtmp://127.0.0.1/live/c', true, LADDER);
const peerCamera = chosen.some(({ player }) => player.isPeer) ? await startPeer() : null;
await sleep(peerCamera === null ? 8_000 : 16_000);

let jobs = Array.from({ length: RUNS }).flatMap((_, run) => chosen.map((line) => ({ ...line, name: slug(`${line.player.name} ${line.row.name} ${run}`) })));
while (jobs.length > 0) {
  // Only the first page of a batch loads on an idle machine, and the first row has the least time for it.
  const first = jobs.splice(Math.max(0, jobs.findIndex(({ row }) => row === LINKS[0])), 1);
  const others = jobs.filter(({ row }) => row !== LINKS[0]).slice(0, PHONES - 1);
  jobs = jobs.filter((job) => !others.includes(job));
  const batch = await Promise.all([...first, ...others].map(async (job, at) => ({ job, phone: phones[at]!, tab: await phones[at]!.open(keyHash) })));
  await sleep(REST_MS);
  const played = await Promise.all(batch.map(({ job, phone, tab }, at) => sleep(at * LOAD_MS).then(() => measure(phone, tab, job))));
  for (const collect of played) await collect();
  for (const { phone, tab } of batch) {
    await tab.close();
    phone.link.reset();
  }
}
camera.stop();
peerCamera?.stop();

const UNITS = ['s', 's', '%', 's', '%', 's', 's', 's'];
printHead(['player', 'link', 'first frame', 'frozen', 'frozen share', 'latency', 'top rendition', 'video back', 'top back', 'chat back']);
for (const { player, row, runs } of chosen) {
  const cells = UNITS.map((unit, column) => {
    const value = median(runs.map((figures) => figures[column]!));
    return Number.isNaN(value) ? '' : Number.isFinite(value) ? `${value.toFixed(1)} ${unit}` : 'never';
  });
  printRow([player.name, row.name, ...cells]);
}
assert.deepEqual(stuck, [], 'viewers do not play at the end');
