/**
 * WHIP to WHEP in Chromium, through Tidewater's origin and edge and through MediaMTX in turns: latency from glass to
 * glass, time to the first picture, the longest freeze, and the offset of audio against video.
 *
 *     npm run e2e:webrtc-latency -- --server BINARY [--mediamtx BINARY] [--runs 3] [--seconds 20] [--loss 0.05 --rtt 50]
 *
 * Loss and round trip apply to the publisher's link and to the viewer's, each.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { openBrowser } from './browser.mjs';
import { startRelay } from './relay.ts';
import { measureInPage, type Target } from './webrtc-probe.ts';

const option = (fallback: string) => ({ type: 'string', default: fallback }) as const;
const { values } = parseArgs({ options: { server: option(''), mediamtx: option(''), runs: option('3'), seconds: option('20'), loss: option('0'), rtt: option('0') } });
const folder = mkdtempSync(join(tmpdir(), 'tidewater-latency-'));
const [children, targets] = [[] as ChildProcess[], new Map<string, (room: string) => Target>()];
const freshAddress = (): string => `127.253.${1 + Math.floor(Math.random() * 254)}.${1 + Math.floor(Math.random() * 254)}`;

/** The address of a link to the media port at `ip`. */
function linkTo(ip: string): string {
  const relay = freshAddress();
  Object.assign(startRelay(`${relay}:8189`, `${ip}:8189`), { loss: Number(values.loss), roundTripMs: Number(values.rtt) });
  return relay;
}

function startTidewater(): string {
  const ip = freshAddress();
  const ports = { rtmp: 0, http: 8080, admin: 0, cluster: 0, srt: 0, webrtc: 8189 };
  const settings = Object.entries(ports).map(([name, port]) => `--set=${name}.listen=${ip}:${port}`);
  children.push(spawn(values.server, ['dev', '--data', join(folder, 'data'), ...settings], { stdio: 'ignore' }));
  const [base, relay] = [`http://${ip}:8080`, linkTo(ip)];
  targets.set('Tidewater', (room) => ({ whip: `${base}/whip/${room}`, whep: `${base}/whep/${room}`, relay }));
  return base;
}

function startMediaMtx(): void {
  const [ip, configuration] = [freshAddress(), join(folder, 'mediamtx.yml')];
  writeFileSync(configuration, readFileSync('../bench/peers/mediamtx-realtime.yml', 'utf8').replaceAll('{ip}', ip));
  children.push(spawn(values.mediamtx, [configuration], { stdio: 'ignore' }));
  const [base, relay] = [`http://${ip}:8889`, linkTo(ip)];
  targets.set('MediaMTX', (room) => ({ whip: `${base}/${room}/whip`, whep: `${base}/${room}/whep`, relay }));
}

const base = startTidewater();
if (values.mediamtx !== '') startMediaMtx();
const { page, close } = await openBrowser({ camera: true });
try {
  await sleep(3_000);
  for (let run = 0; run < Number(values.runs); run += 1) {
    for (const [name, target] of targets) {
      // Any document without a content security policy.
      await page.goto(`${base}/healthz`);
      const figures = await page.evaluate(measureInPage, { ...target(`live/run${run}`), seconds: Number(values.seconds) });
      console.log(name, JSON.stringify(figures));
    }
  }
} finally {
  await close();
  for (const child of children) child.kill('SIGKILL');
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
}
