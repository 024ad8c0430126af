/**
 * The protocol `auto` in Chromium, behind a link with a delay, against a node whose live/c has a second video track.
 *
 *     npm run e2e:auto -- 127.0.0.1:8080
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { openBrowser } from './browser.mjs';

const DELAY_MS = 50;
const WAIT = { polling: 100, timeout: 60_000 };

const [host, port] = (process.argv[2] ?? '').split(':');
const [open, silent] = [new Set<Socket>(), new Set<Socket>()];
/** The queries of all requests for the pushed stream. */
const streams: URLSearchParams[] = [];
let blocksStream = false;

const link = createServer({ noDelay: true }, (near) => {
  const far = connect(Number(port), host).setNoDelay();
  open.add(near);
  near.on('data', (bytes: Buffer) => {
    const query = /^GET \/live\/c\/stream\?(\S*)/.exec(bytes.toString('latin1'))?.[1];
    if (query !== undefined) streams.push(new URLSearchParams(query));
    if (query !== undefined && blocksStream) near.destroy();
    else if (!silent.has(near)) far.write(bytes);
  });
  far.on('data', (bytes: Buffer) => setTimeout(() => silent.has(near) || near.write(bytes), DELAY_MS));
  far.on('error', () => {}).on('close', () => setTimeout(() => silent.has(near) || near.end(), DELAY_MS));
  near.on('error', () => {}).on('close', () => far.destroy());
});
await once(link.listen(0, '127.0.0.1'), 'listening');
const url = `http://127.0.0.1:${(link.address() as AddressInfo).port}/watch/live/c`;

const { page, close } = await openBrowser({});
/** Waits until the page plays this, beyond what it has buffered now. */
async function plays(protocol: string, rendition?: string): Promise<void> {
  const fromS = await page.evaluate(() => {
    const buffered = document.querySelector('video')?.buffered;
    return buffered?.length ? buffered.end(buffered.length - 1) : 0;
  });
  const isPlaying = (wanted: { protocol: string; rendition: string | undefined; fromS: number }): boolean => {
    const stats = window.tidewater?.stats();
    const isWanted = stats?.protocol === wanted.protocol && (wanted.rendition ?? stats.rendition) === stats.rendition;
    return isWanted && stats.state === 'playing' && stats.currentTime > wanted.fromS + 1;
  };
  await page.waitForFunction(isPlaying, { protocol, rendition, fromS }, WAIT);
}

try {
  await page.goto(url);
  await plays('stream', 'main');
  assert.equal(streams[0]?.get('bps'), '0', 'the page connects before its player has loaded');
  assert.equal(streams.filter((query) => query.has('bps')).length, 1, 'the player takes that connection over');

  const before = streams.length;
  for (const socket of open) silent.add(socket);
  await plays('stream');
  assert.ok(streams.length > before, 'a silent connection is replaced');

  silent.forEach((socket) => socket.destroy());
  blocksStream = true;
  await page.reload();
  await plays('llhls');
} finally {
  await close();
}
process.exit(0);
