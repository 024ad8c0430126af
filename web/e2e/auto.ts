/**
 * The protocol `auto` and FLV with `q=auto` in Chromium, behind a link with a delay, against a node whose live/c has a second video track.
 *
 *     npm run e2e:auto -- 127.0.0.1:8080
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { openBrowser } from './browser.mjs';

const WAIT = { polling: 100, timeout: 60_000 };

const [host, port] = (process.argv[2] ?? '').split(':');
const [open, silent] = [new Set<Socket>(), new Set<Socket>()];
/** The queries of all requests for the pushed stream. */
const streams: URLSearchParams[] = [];
let [delayMs, blocksStream] = [50, false];

const link = createServer({ noDelay: true }, (near) => {
  const far = connect(Number(port), host).setNoDelay();
  open.add(near);
  near.on('data', (bytes: Buffer) => {
    const query = /^GET \/live\/c\/stream\?(\S*)/.exec(bytes.toString('latin1'))?.[1];
    if (query !== undefined) streams.push(new URLSearchParams(query));
    if (query !== undefined && blocksStream) near.destroy();
    else if (!silent.has(near)) far.write(bytes);
  });
  far.on('data', (bytes: Buffer) => setTimeout(() => silent.has(near) || near.write(bytes), delayMs));
  far.on('error', () => {}).on('close', () => setTimeout(() => silent.has(near) || near.end(), delayMs));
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

/**
 * Runs in the page. Delivers FLV tag by tag, as a slow link does, so that mpegts.js holds two frames when the resolution
 * changes: it takes frames in pairs, and keeps the last.
 */
function trickleFlv(): void {
  const fetchWhole = window.fetch;
  const held: Uint8Array[] = [];
  let [rest, isFirst, frames] = [new Uint8Array(), true, 0];
  const transform = (bytes: Uint8Array, output: TransformStreamDefaultController<Blob>): void => {
    const all = new Uint8Array(rest.length + bytes.length);
    all.set(rest);
    all.set(bytes, rest.length);
    rest = all;
    while (rest.length >= 13) {
      const length = isFirst ? 13 : 15 + (new DataView(rest.buffer, rest.byteOffset).getUint32(0) & 0xff_ffff);
      if (rest.length < length) return;
      frames += Number(rest[0] === 9 && rest[12] === 1);
      held.push(rest.subarray(0, length));
      [rest, isFirst] = [rest.subarray(length), false];
      if (frames >= 3) output.enqueue(new Blob(held.splice(0) as BlobPart[]));
    }
  };
  window.fetch = async (...request) => {
    const response = await fetchWhole(...request);
    if (!response.url.includes('.flv') || response.body === null) return response;
    const separate = new TransformStream<Blob, Uint8Array>({ transform: async (tags, output) => output.enqueue(new Uint8Array(await tags.arrayBuffer())) });
    return new Response(response.body.pipeThrough(new TransformStream({ transform })).pipeThrough(separate));
  };
}

/** Runs in the page: the media time between the last frame of one size and the first of another. */
function skippedAtChangeS(video: HTMLVideoElement): Promise<number> {
  return new Promise((resolve) => {
    let last: VideoFrameCallbackMetadata | undefined;
    const shown = (_: number, frame: VideoFrameCallbackMetadata): void => {
      if (last !== undefined && last.height !== frame.height) return resolve(Math.abs(frame.mediaTime - last.mediaTime));
      last = frame;
      video.requestVideoFrameCallback(shown);
    };
    video.requestVideoFrameCallback(shown);
  });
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

  // On a short link the player would hide a gap by its jumps to the live edge.
  delayMs = 300;
  await page.addInitScript(trickleFlv);
  await page.goto(`${url}?protocol=flv&q=auto`);
  const skippedS = await page.locator('video').evaluate(skippedAtChangeS);
  assert.ok(skippedS < 2, `the edge's step up skips ${skippedS} s of video`);
} finally {
  await close();
}
process.exit(0);
