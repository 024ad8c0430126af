/**
 * The studio and the player over WebRTC: with tokens, over UDP and TCP, across a change of network, and the fallbacks.
 * Needs `tidewater dev` with `auth.token_secret`, a short `room.publish_grace`, and with RELAY as its `webrtc.advertise`.
 *
 *     npm run e2e:webrtc -- http://127.0.0.1:8080 http://127.0.0.1:8081 RELAY 127.0.0.1:8189 [FOLDER FOR SCREENSHOTS]
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import type { Page } from 'playwright-core';
import type { Stats } from '../src/player/stats.ts';
import { openBrowser } from './browser.mjs';
import { startRelay } from './relay.ts';

interface Opened {
  readonly push_url: string;
  readonly studio_url: string;
  readonly token: string;
}

const [edge = '', admin = '', listen = '', port = '', shots] = process.argv.slice(2);
const relay = startRelay(listen, port);
const [host, guest] = [await openBrowser({ phone: true, camera: true }), await openBrowser({ camera: true })];
const [studio, viewer]: [Page, Page] = [host.page, guest.page];
const stats = (): Promise<Stats | undefined> => viewer.evaluate('window.tidewater?.stats()');
const isLive = () => studio.locator('#pill[data-state=live]').waitFor();

async function openRoom(name: string, data: object): Promise<Opened> {
  return (await studio.request.put(`${admin}/api/v1/rooms/live/${name}`, { data })).json() as Promise<Opened>;
}

async function watch(name: string): Promise<void> {
  const { token } = await openRoom(name, { user: 'guest' });
  await viewer.goto('about:blank');
  await viewer.goto(`${edge}/watch/live/${name}?protocol=webrtc#token=${token}`);
}

async function until(holds: (stats: Stats) => boolean): Promise<Stats> {
  for (const deadline = Date.now() + 45_000; Date.now() < deadline; await viewer.waitForTimeout(100)) {
    const now = await stats();
    if (now !== undefined && holds(now)) return now;
  }
  throw new Error(`never true: ${String(holds)}`);
}

/** Waits for 30 more frames by this protocol. */
async function plays(protocol: string): Promise<Stats> {
  const { frames } = await until((now) => now.state === 'playing' && now.protocol === protocol);
  return until((now) => now.frames > frames + 30);
}

async function goesLive(): Promise<void> {
  const { studio_url } = await openRoom('c', { user: 'host', role: 'host' });
  await studio.goto(studio_url.replace(/token=[^&]*/, 'token=wrong'));
  await studio.getByRole('button', { name: 'Camera' }).click();
  await studio.getByRole('button', { name: 'Go live' }).click();
  await studio.locator('#pill[data-state=failed]').waitFor();
  assert.match(await studio.locator('#problem').innerText(), /key|token/);
  await studio.goto('about:blank');
  await studio.goto(studio_url);
  assert.doesNotMatch(studio.url(), /token|chat/);
  await studio.getByRole('button', { name: 'Camera' }).click();
  await studio.getByRole('button', { name: 'Go live' }).click();
  await isLive();
  await studio.getByText('Packet loss').waitFor();
  assert.equal(await studio.evaluate('document.documentElement.scrollWidth <= innerWidth'), true);
}

async function chats(): Promise<void> {
  await viewer.locator('#talk-text').fill('How much is the teapot?');
  await viewer.keyboard.press('Enter');
  await studio.locator('#talk-list').getByText('How much is the teapot?').waitFor();
  if (shots !== undefined) await studio.screenshot({ path: `${shots}/studio.png`, fullPage: true });
}

/** The session of the second token replaces that of the first, which is then closed. */
async function renewsItsToken(): Promise<void> {
  const [first, second] = [await openRoom('c', { user: 'guest', ttl_s: 16 }), await openRoom('c', { user: 'guest' })];
  await viewer.route('**/.well-known/tidewater-token', (route) => route.fulfill({ json: { token: second.token } }));
  await viewer.goto('about:blank');
  const replaced = viewer.waitForRequest((request) => request.method() === 'POST' && request.url().endsWith(`/whep/live/c?token=${second.token}`));
  await viewer.goto(`${edge}/watch/live/c?protocol=webrtc#token=${first.token}&renew=${edge}`);
  await replaced;
  await viewer.waitForRequest((request) => request.method() === 'DELETE');
  assert.equal((await plays('webrtc')).reconnects, 0);
}

/** Runs `check` while ffmpeg publishes with these options and the viewer watches. */
async function withEncoder(name: string, options: string, check: () => Promise<unknown>): Promise<void> {
  const { push_url } = await openRoom(name, { user: 'host', role: 'host' });
  const ffmpeg = spawn('ffmpeg', [...`-v error -re -f lavfi ${options} -t 60 -f flv`.split(' '), push_url], { stdio: 'ignore' });
  try {
    await watch(name);
    await check();
  } finally {
    ffmpeg.kill('SIGKILL');
  }
}

/** The fake devices cannot be unplugged, so their tracks get the event. */
async function losesItsDevices(): Promise<void> {
  const tracks = "document.querySelector('video').srcObject.getTracks()";
  await studio.evaluate(`for (const track of ${tracks}) track.dispatchEvent(new Event('ended'))`);
  await studio.locator('#pill', { hasText: 'No picture' }).waitFor();
  await studio.getByText('The camera or screen has stopped.').waitFor();
  await until(({ fps }) => fps !== null && fps < 2);
  assert.deepEqual(await studio.evaluate(`${tracks}.map(({ kind, readyState }) => kind + ' ' + readyState)`), ['audio live']);
  await studio.getByRole('button', { name: 'Camera' }).click();
  await isLive();
  await plays('webrtc');
}

try {
  relay.tcp = false;
  await watch('c');
  await goesLive();
  assert.match((await plays('webrtc')).codecs ?? '', /H264.*opus|opus.*H264/);
  await chats();
  await renewsItsToken();
  await losesItsDevices();

  // The publisher keeps its session when it changes its network.
  let offers = 0;
  studio.on('request', (request) => (offers += Number(request.method() === 'POST' && request.url().includes('/whip/'))));
  await viewer.goto('about:blank');
  const restart = studio.waitForResponse((response) => response.request().method() === 'PATCH');
  relay.cut();
  assert.equal((await restart).status(), 200);
  await isLive();
  await watch('c');
  await plays('webrtc');
  assert.equal(offers, 0);

  // If the restart is refused, as after the death of its origin, it opens a new session at once.
  await viewer.goto('about:blank');
  await studio.route('**/whip/live/c/*', (route) => (route.request().method() === 'PATCH' ? route.fulfill({ status: 404 }) : route.continue()));
  const deleted = studio.waitForRequest((request) => request.method() === 'DELETE');
  await studio.evaluate(() => {
    const { close } = RTCPeerConnection.prototype;
    RTCPeerConnection.prototype.close = function () {
      document.body.dataset['closedWhile'] = this.connectionState;
      close.call(this);
    };
  });
  relay.cut();
  await deleted;
  assert.equal(await studio.locator('body').getAttribute('data-closed-while'), 'disconnected');
  await isLive();
  await watch('c');
  await plays('webrtc');

  // Where UDP is blocked, both use TCP.
  await studio.getByRole('button', { name: 'End stream' }).click();
  await until(({ state }) => state === 'ended');
  Object.assign(relay, { udp: false, tcp: true });
  await studio.getByRole('button', { name: 'Go live' }).click();
  await isLive();
  await plays('webrtc');

  // Where TCP is blocked too, the viewer falls back.
  relay.tcp = false;
  await watch('c');
  assert.match((await plays('llhls')).fallback ?? '', /port cannot be reached/);
  await studio.getByRole('button', { name: 'End stream' }).click();
  relay.udp = true;
  await withEncoder('b', '-i testsrc2=size=320x180 -pix_fmt yuv420p -g 25 -c:v libx264 -preset veryfast', async () => {
    assert.match((await plays('llhls')).fallback ?? '', /B-frames/);
  });
  await withEncoder('a', '-i sine -c:a aac', () => until((now) => now.state === 'playing' && now.codecs === 'opus' && now.currentTime > 1));
  assert.deepEqual([...host.complaints.console, ...guest.complaints.console].filter((line: string) => !line.includes('Failed to load resource')), []);
} catch (error) {
  console.error(await stats().catch(() => null), await studio.locator('.theatre').innerText(), host.complaints.console, guest.complaints.console);
  throw error;
} finally {
  await Promise.all([host.close(), guest.close()]);
}
