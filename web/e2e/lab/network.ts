/**
 * Bad networks: impairs each link on the way of a stream in turn, and prints what that cost viewers of the player page.
 *
 *     publisher ── ingest ── home ── edge ══ viewers, each on a link of its own
 *
 * It asserts nothing about time. It fails if a viewer does not play again.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { BrowserContext } from 'playwright-core';
import { protocolLabel } from '../../src/player/protocol.ts';
import { openBrowser } from '../browser.mjs';
import { Camera } from './camera.ts';
import { addHost, Link, type Impairment } from './link.ts';
import { eventually, file, printHead, printRow, ROWS, run, SERVER, start } from './programs.ts';
import { summarise, watch } from './viewer.ts';

interface Fault {
  readonly name: string;
  readonly ms: number;
  /** By the bit rate that the link carried before. */
  impairment(carriedBps: number): Impairment;
}

const HALF_RATE: Fault = { name: 'half the bit rate', ms: 10_000, impairment: (bps) => ({ rateBps: bps / 2 }) };
const FAULTS: readonly Fault[] = [
  { name: '2 % loss', ms: 10_000, impairment: () => ({ lossPercent: 2 }) },
  HALF_RATE,
  { name: 'no packets', ms: 5_000, impairment: () => ({ lossPercent: 100 }) },
  { name: '200 ms delay', ms: 10_000, impairment: () => ({ roundTripMs: 200 }) },
];
const PROTOCOLS = ['llhls', 'flv', 'hls'] as const;
/** Time for the playlist to grow to what classic HLS holds back, and for players to settle. */
const LEAD_MS = 7_000;
const SETTLE_MS = 4_000;
/** Time for which viewers are watched before and after a fault. */
const BEFORE_MS = 4_000;
const AFTER_MS = 11_000;

['publisher', 'ingest', 'home', 'edge'].forEach(addHost);
run(`ip netns attach viewers ${process.pid}`);
const push = new Link('ingest', 'publisher');
const contribution = new Link('home', 'ingest');
const replication = new Link('home', 'edge');
const viewers = PROTOCOLS.map((protocol) => ({ protocol, link: new Link('edge', 'viewers') }));
const viewerLinks = viewers.map(({ link }) => link);
const PATHS = [
  { name: 'viewer', links: viewerLinks, faults: FAULTS, hasLadder: true },
  { name: 'viewer, one video track', links: viewerLinks, faults: [HALF_RATE], hasLadder: false },
  { name: 'publisher', links: [push], faults: FAULTS, hasLadder: true },
  { name: 'ingest to home', links: [contribution], faults: FAULTS, hasLadder: true },
  { name: 'home to edge', links: [replication], faults: FAULTS, hasLadder: true },
];

async function startCluster(): Promise<void> {
  for (const link of PATHS.flatMap((path) => path.links)) await link.ready();
  run(`rm -rf certs data; '${SERVER}' certs init --dir certs`);
  run(`ip -n ingest route add default via ${contribution.serverIp}`);
  for (const [id, ip, roles] of [
    ['home', replication.serverIp, ['control', 'origin']],
    ['ingest', contribution.clientIp, ['origin']],
    ['edge', replication.clientIp, ['edge']],
  ] as const) {
    const config = `node = { id = "${id}", data = "data/${id}", roles = ${JSON.stringify(roles)} }
      auth = { publish = "open", allow_guests = true }
      [cluster]
      listen = "${ip}:7400"
      control = ["home@${replication.serverIp}:7400"]
      ca = "certs/ca.pem"
      cert = "certs/${id}.pem"
      key = "certs/${id}.key"`;
    writeFileSync(file(`${id}.toml`), config);
    run(`'${SERVER}' certs node --dir certs ${id} --host ${ip}`);
    start(id, `ip netns exec ${id} '${SERVER}' run --config ${id}.toml`);
    await eventually(() => run(`ip netns exec ${id} curl --fail --noproxy '*' http://127.0.0.1:8081/readyz`));
  }
}

/** One fault on one path, with a room and viewers of its own. */
async function measure(browser: BrowserContext, path: (typeof PATHS)[number], fault: Fault): Promise<void> {
  const name = `${path.name} ${fault.name}`.replaceAll(/\W+/g, '-');
  const camera = new Camera('publisher', `rtmp://${push.serverIp}/live/${name}`, path.hasLadder);
  await eventually(() => run(`ip netns exec home '${SERVER}' room place live/${name} home`));
  await sleep(LEAD_MS);
  const watching = await Promise.all(
    viewers.map(async ({ protocol, link }) => {
      const page = await browser.newPage();
      const url = `http://${link.serverIp}:8080/watch/live/${name}?protocol=${protocol}`;
      return { protocol, page, collect: await watch(page, url, camera) };
    }),
  );
  await sleep(SETTLE_MS);
  const counted = path.links.map((link) => ({ link, bytes: link.bytes() }));
  await sleep(BEFORE_MS);
  const fromMs = Date.now();
  for (const { link, bytes } of counted) link.set(fault.impairment(((link.bytes() - bytes) * 8_000) / BEFORE_MS));
  await sleep(fromMs + fault.ms - Date.now());
  const toMs = Date.now();
  for (const link of path.links) link.set({});
  await sleep(AFTER_MS);
  const seen = await Promise.all(watching.map(async (viewer) => ({ ...viewer, samples: await viewer.collect() })));
  for (const { protocol, page, samples } of seen) {
    writeFileSync(file(`${name}-${protocol}.json`), JSON.stringify({ fromMs, toMs, samples }));
    printRow([path.name, fault.name, protocolLabel(protocol), ...summarise(samples, fromMs, toMs)]);
    if (!samples.slice(-20).some((sample) => sample.isMoving)) stuck.push(`${name} ${protocol}`);
    await page.close();
  }
  camera.stop();
}

const stuck: string[] = [];
await startCluster();
const { page, close } = await openBrowser();
try {
  printHead(['link', 'fault', 'player', 'stalls', 'latency before / in / after', 'normal after', 'renditions']);
  for (const path of PATHS) {
    for (const fault of path.faults) {
      if (ROWS.test(`${path.name} ${fault.name}`)) await measure(page.context(), path, fault);
    }
  }
} finally {
  await close();
}
assert.deepEqual(stuck, [], 'viewers do not play again');
