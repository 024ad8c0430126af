/**
 * Players in browsers: libraries in Chromium, and the watch page in Firefox and WebKitGTK.
 */
import { appendFileSync, writeFileSync } from 'node:fs';
import type { BrowserContext, Page } from 'playwright-core';
import manifest from '../../package.json' with { type: 'json' };
import { playOnSite, type Library } from '../site.ts';
import { BROWSERS, type Session } from './browsers.ts';
import { Desktop } from './desktop.ts';
import labManifest from './package.json' with { type: 'json' };
import { file, version } from './programs.ts';
import type { Protocol, Urls } from './server.ts';

export interface Tab {
  /** Begins to play. */
  play(): Promise<unknown>;
  execute: Session['execute'];
  /** Null in Chromium, which has no loudspeaker here. */
  audibleS(): number | null;
  close(): Promise<void>;
}

export interface PagePlayer {
  readonly title: string;
  /** Null if it has no way to play these URLs by `protocol`. Its files begin with `name`. */
  open(urls: Urls, protocol: Protocol, name: string): Promise<Tab> | null;
}

export function libraries(chromium: BrowserContext): PagePlayer[] {
  const library = (title: string, key: Library, own: Protocol): PagePlayer => ({
    title,
    open: (urls, protocol, name) =>
      protocol === own ? openTab(chromium, name, (page) => playOnSite(page, key, urls[own])) : null,
  });
  return [
    library(`hls.js ${manifest.dependencies['hls.js']}`, 'hls.js', 'HLS'),
    library(`Shaka ${manifest.devDependencies['shaka-player']}`, 'Shaka', 'HLS'),
    library(`Chromium ${chromium.browser()?.version().split('.')[0]}`, 'native', 'HLS'),
    library(`mpegts.js ${manifest.dependencies['mpegts.js']}`, 'mpegts.js', 'FLV'),
    {
      title: `xgplayer ${labManifest.dependencies.xgplayer}`,
      open: ({ ts }, protocol, name) =>
        protocol === 'HLS' && ts !== null ? openTab(chromium, name, (page) => playInXgplayer(page, ts)) : null,
    },
  ];
}

/** `allowsSound`: whether they play sound without a click. */
export function watchPages(allowsSound: boolean): PagePlayer[] {
  return Object.entries(BROWSERS).map(([title, browser]): PagePlayer => {
    const open = async (url: string, name: string): Promise<Tab> => {
      const desktop = new Desktop(name);
      const { navigate, execute } = await browser.open(desktop, allowsSound);
      return { play: () => navigate(url), execute, audibleS: () => desktop.audibleS(), close: () => desktop.close() };
    };
    return {
      title: `${title} ${version(browser.version)}`,
      open: ({ page }, protocol, name) =>
        protocol === 'RTMP' ? null : open(page + (protocol === 'HLS' ? 'llhls' : 'flv'), name),
    };
  });
}

async function openTab(chromium: BrowserContext, name: string, play: (page: Page) => Promise<void>): Promise<Tab> {
  const page = await chromium.newPage();
  const log = file(`${name}.log`);
  writeFileSync(log, '');
  page.on('console', (message) => appendFileSync(log, `${message.text()}\n`));
  page.on('pageerror', (error) => appendFileSync(log, `${error.stack}\n`));
  await page.setViewportSize({ width: 200, height: 120 });
  return {
    play: () => play(page),
    execute: (script) => page.evaluate(`(() => { ${script} })()`),
    audibleS: () => null,
    close: () => page.close(),
  };
}

async function playInXgplayer(page: Page, url: string): Promise<void> {
  // Any document on loopback will do; Chromium keeps a blank page from requesting that address.
  await page.goto(new URL('/healthz', url).href);
  await page.setContent('<!doctype html><div id="player"></div>');
  for (const name of Object.keys(labManifest.dependencies)) {
    await page.addScriptTag({ path: `e2e/lab/node_modules/${name}/dist/index.min.js` });
  }
  const options = JSON.stringify({ id: 'player', url, isLive: true, autoplay: true, width: 160, height: 96 });
  await page.evaluate(`void new Player({ ...${options}, plugins: [HlsPlayer] })`);
  await page.waitForSelector('video', { state: 'attached' });
}

/** Players that run at the same time, and share a table. */
export interface Group {
  readonly pages: readonly PagePlayer[];
  readonly hasPrograms: boolean;
}
