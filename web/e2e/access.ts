/**
 * Token renewal, refusals and React's StrictMode in Chromium, against a node without guests that records live/demo.
 *
 *     npm run e2e:access -- http://127.0.0.1:8080 http://127.0.0.1:8081 [PATTERN OF SCENARIOS]
 *
 * A page shows that it has moved to its second token by playing and chatting on after the first is revoked.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Frame, Page } from 'playwright-core';
import { build, type Rolldown } from 'vite';
import { admin, api, edge } from './api.mjs';
import { openBrowser } from './browser.mjs';

const ROOM = 'live/demo';
const FIRST_TTL_S = 600;
const PATIENCE_MS = 90_000;
const POLLING = { polling: 250 };

let users = 0;
/** What the application responds with, once a scenario lets it. */
let nextToken: Promise<string | null> = Promise.resolve(null);
let application = '';

const tokenOf = async (user: string, ttl_s = 7_200): Promise<string> => (await api('PUT', '', { user, ttl_s })).token;

async function revoke(token: string): Promise<void> {
  const { jti } = JSON.parse(Buffer.from(token.split('.')[1] ?? '', 'base64url').toString());
  const response = await fetch(`${admin}/api/v1/revocations`, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify({ token: jti }) });
  assert.ok(response.ok, await response.text());
  while ((await fetch(`${edge}/${ROOM}.m3u8?token=${token}`, { method: 'HEAD' })).status !== 401);
}

/** The application's site, with the embedding page of docs/play/watch-page.md. */
const server = createServer(async (request, response) => {
  if (request.url === '/.well-known/tidewater-token') {
    const cors = { 'access-control-allow-origin': edge, 'access-control-allow-credentials': 'true', 'access-control-allow-headers': 'content-type' };
    const token = request.method === 'POST' && request.headers.cookie === 'session=1' ? await nextToken : null;
    response.writeHead(request.method === 'POST' && token === null ? 403 : 200, cors).end(JSON.stringify({ token }));
  } else if (request.url === '/app.js') {
    response.writeHead(200, { 'content-type': 'text/javascript' }).end(application);
  } else if (request.url?.startsWith('/react')) {
    response.writeHead(200, { 'content-type': 'text/html' }).end('<!doctype html><body><script type="module" src="/app.js"></script>');
  } else {
    response.writeHead(200, { 'content-type': 'text/html' }).end(`<!doctype html>
      <iframe src="${edge}/watch/${ROOM}#embedder=${site}" allow="autoplay; fullscreen" width="300" height="560"></iframe>
      <script>
        const player = document.querySelector('iframe').contentWindow;
        addEventListener('message', async ({ source, origin, data }) => {
          if (source !== player || origin !== '${edge}' || data.type !== 'tidewater:token-request') return;
          const { token } = await (await fetch('/.well-known/tidewater-token', { method: 'POST' })).json();
          player.postMessage({ type: 'tidewater:token', room: data.room, token }, origin);
        });
      </script>`);
  }
});
// The edge's host: for cookies, another port is the same site.
await once(server.listen(0, new URL(edge).hostname).unref(), 'listening');
const site = `http://${new URL(edge).hostname}:${(server.address() as AddressInfo).port}`;

/** Waits until the video has decoded 30 more frames. Its counter restarts when it reloads. */
async function plays(page: Page | Frame, selector = 'video'): Promise<void> {
  const video = await page.waitForSelector(selector);
  const count = await page.evaluateHandle(() => ({ last: Infinity, added: 0 }));
  await page.waitForFunction(([video, count]) => {
    const frames = (video as HTMLVideoElement).getVideoPlaybackQuality().totalVideoFrames;
    count.added += Math.max(0, frames - count.last);
    count.last = frames;
    return count.added >= 30;
  }, [video, count] as const, POLLING);
}

/** Opens a page whose first token is due at once by the server's clock, and holds the second back until `renew`. */
async function openExpiring(page: Page, path: string): Promise<{ renew(selector?: string): Promise<void> }> {
  const user = `viewer-${(users += 1)}`;
  const [first, second] = [await tokenOf(user, FIRST_TTL_S), await tokenOf(user)];
  let release = (): void => undefined;
  nextToken = new Promise((resolve) => (release = () => resolve(second)));
  // Not by `page.route`, which slows every request down.
  await page.addInitScript((aheadS) => {
    const { fetch } = window;
    const clock = (): Response => new Response('', { headers: { date: new Date(Date.now() + aheadS * 1000).toUTCString() } });
    window.fetch = async (url, init) => (String(url).endsWith('/healthz') ? clock() : fetch(url, init));
  }, FIRST_TTL_S - 10);
  await page.goto(`${edge}${path}#token=${first}&renew=${site}`);
  assert.equal(new URL(page.url()).hash, '');
  return {
    async renew(selector = '#video') {
      await page.$eval(selector, (video) =>
        video.addEventListener('emptied', () => {
          // A busy machine stalls the live player, which then reloads whatever its token.
          const fault = video.id === 'video' ? String(window.tidewater?.stats().fault) : 'DVR';
          if (!/frozen|in time|not responding/.test(fault)) document.body.dataset['reloaded'] = fault;
        }),
      );
      release();
      await page.waitForFunction((second) => Object.values(sessionStorage).includes(second), second);
      await plays(page, selector);
      await revoke(first);
      for (let round = 0; round < 3; round += 1) await plays(page, selector);
      assert.equal(await page.getAttribute('body', 'data-reloaded'), null, 'the video was reloaded');
    },
  };
}

async function chats(page: Page | Frame): Promise<void> {
  const text = `message ${Math.random().toString(36).slice(2)}`;
  await page.fill('#talk-text', text);
  await page.press('#talk-text', 'Enter');
  await page.waitForSelector(`#talk-list >> text=${text}`);
}

const scenarios: Record<string, (page: Page) => Promise<void>> = {};

for (const protocol of ['hls', 'flv', 'wsflv', 'llhls']) {
  scenarios[`renewal without a break: ${protocol}`] = async (page) => {
    const { renew } = await openExpiring(page, `/watch/${ROOM}?protocol=${protocol}`);
    await plays(page);
    await renew();
    await chats(page);
  };

  scenarios[`session limit: ${protocol}`] = async (page) => {
    const token = await tokenOf(`viewer-${(users += 1)}`);
    await page.goto(`${edge}/watch/${ROOM}?protocol=${protocol}#token=${token}`);
    await plays(page);
    // Classic HLS is refused by its segments alone.
    await page.route(protocol === 'hls' ? /\.m4s/ : /\.(m3u8|m4s|flv)/, (route) =>
      route.fulfill({ status: 403, contentType: 'application/problem+json', body: '{"detail":"too many <b>sessions</b>"}' }),
    );
    // That ends a running FLV stream.
    if (protocol.endsWith('flv')) await revoke(token);
    await page.waitForSelector('#stage[data-state=failed] >> text=Too many <b>sessions</b>.');
  };
}

scenarios['renewal without a break: DVR'] = async (page) => {
  const { renew } = await openExpiring(page, `/watch/${ROOM}?protocol=hls`);
  // Only a player that is playing can be paused for the seek.
  await page.waitForFunction(() => {
    const range = document.querySelector<HTMLInputElement>('.dvr input');
    if (range === null || Number(range.min) > -15_000 || window.tidewater?.stats().state !== 'playing') return false;
    range.value = '-10000';
    return range.dispatchEvent(new Event('change'));
  }, undefined, POLLING);
  await plays(page, '.dvr-video');
  await renew('.dvr-video');
};

scenarios['renewal without a break: replay'] = async (page) => {
  const { renew } = await openExpiring(page, `/${ROOM}/replay`);
  await plays(page);
  await renew();
  await page.$eval('video', (video) => (video.currentTime = video.duration - 5));
  await plays(page);
  assert.equal(await page.textContent('#note'), '');
};

scenarios['an embedded page gets its first token, and another after a revocation'] = async (page) => {
  const [first, second] = [await tokenOf('embedded'), await tokenOf('embedded')];
  nextToken = Promise.resolve(first);
  await page.goto(site);
  const frame = await (await page.waitForSelector('iframe')).contentFrame();
  assert.ok(frame);
  await plays(frame);
  nextToken = Promise.resolve(second);
  await revoke(first);
  await frame.waitForFunction((second) => Object.values(sessionStorage).includes(second), second);
  await frame.waitForSelector('#stage[data-state=playing]');
  await chats(frame);
};

scenarios['a link sends neither token nor cookies to a site that has not agreed'] = async (page) => {
  const other = createServer((_request, response) => response.end());
  await once(other.listen(0, new URL(edge).hostname).unref(), 'listening');
  const seen: unknown[] = [];
  other.on('request', ({ method, url, headers }) => seen.push([method, url, headers.cookie, headers.referer]));
  const origin = `http://${new URL(edge).hostname}:${(other.address() as AddressInfo).port}`;
  await page.goto(`${edge}/watch/${ROOM}#token=${await tokenOf('linked', 2)}&renew=${origin}`);
  while (seen.length < 2) await once(other, 'request');
  for (const request of seen) assert.deepEqual(request, ['OPTIONS', '/.well-known/tidewater-token', undefined, undefined]);
};

for (const protocol of ['llhls', 'wsflv', 'dvr']) {
  scenarios[`StrictMode: ${protocol}`] = async (page) => {
    application ||= await bundleApplication();
    const sockets: Promise<unknown>[] = [];
    page.on('websocket', (socket) => sockets.push(new Promise((resolve) => socket.on('close', resolve))));
    const user = `viewer-${(users += 1)}`;
    await page.goto(`${site}/react?${new URLSearchParams({ edge, room: ROOM, token: await tokenOf(user), user, protocol })}`);
    await plays(page);
    await page.click('button');
    for (const text of [`hello by ${protocol}`, user, 'recorded: true']) await page.waitForSelector(`text=${text}`);
    assert.equal(await page.getByText('effect').count(), 2, 'StrictMode is active');
    const video = await page.waitForSelector('video');
    await page.evaluate(() => window.dispatchEvent(new Event('unmount')));
    await Promise.all(sockets);
    assert.equal(await video.evaluate((video: HTMLVideoElement) => video.readyState), 0);
  };
}

async function bundleApplication(): Promise<string> {
  const [bundle] = (await build({
    configFile: false,
    logLevel: 'error',
    define: { 'process.env.NODE_ENV': '"development"' },
    build: { write: false, minify: false, lib: { entry: 'e2e/strict-mode-app.ts', formats: ['es'] }, rolldownOptions: { output: { codeSplitting: false } } },
  })) as Rolldown.RolldownOutput[];
  return bundle?.output[0].code ?? '';
}

const { page: blank, close } = await openBrowser();
const context = blank.context();
try {
  context.setDefaultTimeout(PATIENCE_MS);
  await context.addCookies([{ name: 'session', value: '1', url: site, sameSite: 'Strict' }]);
  for (const [name, run] of Object.entries(scenarios).filter(([name]) => new RegExp(process.argv[4] ?? '').test(name))) {
    console.log(name);
    const [page, errors] = [await context.newPage(), [] as string[]];
    // Without a GPU, every pixel costs CPU time.
    await page.setViewportSize({ width: 320, height: 600 });
    page.on('pageerror', (error) => errors.push(error.message));
    try {
      await run(page);
      assert.deepEqual(errors, []);
    } catch (error) {
      console.error(error, errors, await page.evaluate(() => [window.tidewater?.stats(), document.body.innerText]));
      process.exitCode = 1;
    }
    await page.close();
  }
} finally {
  await close();
  server.closeAllConnections();
}
