/**
 * An application's own site: a page of another origin than the edges, on which a player runs as docs/play/players.md sets it up.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type Hls from 'hls.js';
import type mpegts from 'mpegts.js';
import type { Page } from 'playwright-core';

/** The script of each player below `node_modules`; the browser's own HLS has none. */
export const LIBRARIES = {
  'hls.js': 'hls.js/dist/hls.min.js',
  Shaka: 'shaka-player/dist/shaka-player.compiled.js',
  native: null,
  'mpegts.js': 'mpegts.js/dist/mpegts.js',
} as const;
export type Library = keyof typeof LIBRARIES;

interface Globals {
  Hls: typeof Hls;
  mpegts: typeof mpegts;
  shaka: { Player: new () => Shaka };
}

interface Shaka {
  configure(key: string, value: boolean): void;
  attach(video: HTMLVideoElement): Promise<void>;
  load(url: string): Promise<void>;
}

const site = createServer((_request, response) => {
  response.setHeader('content-type', 'text/html');
  response.end('<!doctype html><video autoplay width="160"></video>');
});
await once(site.listen(0, '127.0.0.1').unref(), 'listening');

/** Begins to play `url` on `page`. Errors of the player go to the console. */
export async function playOnSite(page: Page, library: Library, url: string): Promise<void> {
  await page.goto(`http://127.0.0.1:${(site.address() as AddressInfo).port}/`);
  const script = LIBRARIES[library];
  if (script !== null) await page.addScriptTag({ path: `node_modules/${script}` });
  await page.$eval('video', attach, { library, url });
}

/** Runs in the page. */
async function attach(video: HTMLVideoElement, { library, url }: { library: Library; url: string }): Promise<void> {
  const { Hls, mpegts, shaka } = window as unknown as Globals;
  video.addEventListener('error', () => console.error(video.error?.message));
  if (library === 'hls.js') {
    const player = new Hls();
    player.on(Hls.Events.ERROR, (_event, { error }) => console.error(error.message));
    player.loadSource(url);
    player.attachMedia(video);
  } else if (library === 'mpegts.js') {
    const player = mpegts.createPlayer({ type: 'flv', isLive: true, url });
    player.attachMediaElement(video);
    player.load();
  } else if (library === 'Shaka') {
    const player = new shaka.Player();
    player.configure('manifest.hls.ignoreManifestTimestampsInSegmentsMode', true);
    await player.attach(video);
    player.load(url).catch((error) => console.error(JSON.stringify(error)));
  } else {
    video.src = url;
  }
}
