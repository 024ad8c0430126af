/**
 * The last mile: the watch page on a phone's links, with a cold cache, TLS and tokens, from a host whose default is CUBIC.
 *
 * It prints medians of what the picture shows, and asserts nothing about time. It fails if a viewer does not play at the
 * end of a run.
 */
import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Camera } from './camera';
import { addHost, type Impairment, type Link } from './link';
import { Phone, type Shown } from './phone';
import { eventually, file, printHead, printRow, ROWS, run, SERVER, slug, start } from './programs';

interface Row {
  readonly name: string;
  readonly link: Impairment;
  /** Strikes after {@link BEFORE_MS}, and returns when a new connection would work at the full rate. */
  readonly fault?: (link: Link) => Promise<void> | void;
  readonly ms?: number;
  readonly claims?: object;
}

const RUNS = Number(process.env['LAB_RUNS'] ?? 3);
const BROWSER = process.env['LAB_GROUP'] === 'pages' ? 'Firefox' : 'Chromium';
/** Phones that watch at once. They load the page one after the other. */
const PHONES = BROWSER === 'Firefox' ? 1 : 3;
const ROW_MS = 60_000;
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
  { name: 'dead connections', link: GOOD, fault: (link) => link.forgetConnections() },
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
  }
  const hosts = phones.map(({ link }) => `--host ${link.serverIp}`).join(' ');
  run(`rm -rf certs data; '${SERVER}' certs init --dir certs; '${SERVER}' certs node --dir certs web ${hosts}`);
  const settings = ['http.listen=0.0.0.0:8080', 'http.tls.cert=certs/web.pem', 'http.tls.key=certs/web.key', 'record.store=off'];
  settings.push('auth.allow_guests=false', `auth.token_secret=${SECRET}`, 'transcode.viewers=1000000');
  start('edge', `ip netns exec edge '${SERVER}' dev --data data ${settings.map((setting) => `--set '${setting}'`).join(' ')}`);
  await eventually(() => admin('/readyz'));
  return run('openssl pkey -in certs/web.key -pubout -outform der | openssl dgst -sha256 -binary | base64').trim();
}

function token(user: string, more = {}): string {
  const claims = { sub: user, name: user, room: 'live/c', role: 'member', exp: Math.floor(Date.now() / 1000) + 3_600, ...more };
  const signed = [{ alg: 'HS256', typ: 'JWT' }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  return `${signed}.${createHmac('sha256', SECRET).update(signed).digest('base64url')}`;
}

/** The figures of one run, in the order of the table; NaN where a row has none. */
function figures(samples: readonly Shown[], openedMs: number, repairedMs: number): number[] {
  const endMs = samples.at(-1)?.atMs ?? openedMs;
  const pictures = samples.filter(({ frame }) => frame !== null);
  const moving = pictures.filter(({ frame }, index) => index > 0 && frame !== pictures[index - 1]?.frame);
  const firstMs = moving[0]?.atMs ?? Infinity;
  const stillMs = moving.map(({ atMs }, index) => (moving[index + 1]?.atMs ?? endMs) - atMs);
  const frozenMs = stillMs.filter((ms) => ms > FROZEN_FROM_MS).reduce((sum, ms) => sum + ms, 0);
  const isTop = ({ stats }: Shown): boolean => stats?.rendition === 'main';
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

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? NaN;
}

let loading = Promise.resolve<unknown>(null);

async function measure(phone: Phone, protocol: string, row: Row, name: string): Promise<number[]> {
  const { link } = phone;
  link.set(row.link);
  const opening = loading.then(async () => {
    const tab = await phone.open(keyHash);
    const openedMs = await tab.watch(`https://${link.serverIp}:8080/watch/live/c?protocol=${protocol}#token=${token(name, row.claims)}`);
    return { tab, openedMs };
  });
  loading = opening.then(() => sleep(4_000));
  const { tab, openedMs } = await opening;
  await sleep(BEFORE_MS);
  await row.fault?.(link);
  const repairedMs = row.fault ? Date.now() : NaN;
  if (row.fault) admin('/api/v1/rooms/live/c/messages', `-d '${JSON.stringify({ t: 'chat', c: name, u: { id: 'lab', n: 'Lab', r: 'host' }, x: `at ${repairedMs}.` })}'`);
  await sleep(openedMs + (row.ms ?? ROW_MS) - Date.now());
  const samples = await tab.samples();
  await tab.close();
  link.reset();
  writeFileSync(file(`${name}.json`), JSON.stringify({ openedMs, repairedMs, samples }));
  if (new Set(samples.slice(-50).map(({ frame }) => frame)).size < 3) stuck.push(name);
  return figures(samples, openedMs, repairedMs);
}

const stuck: string[] = [];
const keyHash = await startEdge();
const camera = new Camera('edge', 'rtmp://127.0.0.1/live/c', true, { sizes: ['256x144', '128x72'], kbits: [2_500, 400], gopS: 2 });
await sleep(8_000);

const table = ['auto', 'llhls', 'flv'].flatMap((protocol) => LINKS.map((row) => ({ protocol, row, runs: [] as number[][] })));
const chosen = table.filter(({ protocol, row }) => ROWS.test(`${protocol} ${row.name}`));
const jobs = chosen.flatMap((line) => Array.from({ length: RUNS }, (_, number) => ({ ...line, number })));
await Promise.all(
  phones.map(async (phone) => {
    for (let job; (job = jobs.shift()); ) {
      job.runs.push(await measure(phone, job.protocol, job.row, slug(`${job.protocol} ${job.row.name} ${job.number}`)));
    }
  }),
);
camera.stop();

const UNITS = ['s', 's', '%', 's', '%', 's', 's', 's'];
printHead(['protocol', 'link', 'first frame', 'frozen', 'frozen share', 'latency', 'top rendition', 'video back', 'top back', 'chat back']);
for (const { protocol, row, runs } of chosen) {
  const cells = UNITS.map((unit, column) => {
    const value = median(runs.map((figures) => figures[column]!));
    return Number.isNaN(value) ? '' : Number.isFinite(value) ? `${value.toFixed(1)} ${unit}` : 'never';
  });
  printRow([protocol, row.name, ...cells]);
}
assert.deepEqual(stuck, [], 'viewers do not play at the end');
