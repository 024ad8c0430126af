/**
 * A phone in the lab: a network namespace behind a link, and a browser with an empty cache that samples the watch page.
 */
import { writeFileSync } from 'node:fs';
import type { Choice } from '../../src/player/protocol.ts';
import type { Stats } from '../../src/player/stats.ts';
import { BROWSER, openBrowser } from '../browser.mjs';
import { BROWSERS, type Session } from './browsers.ts';
import { CELLS } from './camera.ts';
import { Desktop } from './desktop.ts';
import { addHost, Link } from './link.ts';
import { file, run } from './programs.ts';

/** What the page shows at a moment. */
export interface Shown {
  readonly atMs: number;
  /** The number in the picture; null without one. */
  readonly frame: number | null;
  readonly height: number;
  readonly stats: Stats<Choice> | null;
  /** The newest line of the chat. */
  readonly chat: string;
}

export interface Tab {
  /** Opens the page, and returns the time at which its navigation began. */
  watch(url: string): Promise<number>;
  /** All samples so far, ten a second. */
  samples(): Promise<Shown[]>;
  /** The page and the first files that it has loaded. */
  loads(): Promise<PerformanceResourceTiming[]>;
  close(): Promise<void>;
}

export class Phone {
  readonly link: Link;
  private readonly name: string;
  private readonly browser: 'Chromium' | 'Firefox';

  /** Firefox is driven over loopback, so its phone is this process's namespace, and there is only one. */
  constructor(name: string, browser: 'Chromium' | 'Firefox') {
    this.name = name;
    this.browser = browser;
    if (browser === 'Firefox') run(`ip netns attach ${name} ${process.pid}`);
    else addHost(name);
    this.link = new Link('edge', name);
  }

  /** `keyHash` is that of the edge's certificate. */
  async open(keyHash: string): Promise<Tab> {
    const { navigate, execute, close } = await (this.browser === 'Firefox' ? this.firefox() : this.chromium(keyHash));
    return {
      watch: async (url) => {
        await navigate(url);
        return execute(`(${sample})(${CELLS}); return performance.timeOrigin;`);
      },
      samples: () => execute('return window.shown;'),
      loads: () => execute("return ['navigation', 'resource'].flatMap((type) => performance.getEntriesByType(type)).map((entry) => entry.toJSON());"),
      close,
    };
  }

  private async firefox(): Promise<Session & Pick<Tab, 'close'>> {
    const desktop = new Desktop(this.name);
    return { ...(await BROWSERS.Firefox.open(desktop, true)), close: () => desktop.close() };
  }

  private async chromium(keyHash: string): Promise<Session & Pick<Tab, 'close'>> {
    const launcher = file(`${this.name}.sh`);
    writeFileSync(launcher, `#!/bin/sh\nexec nsenter --net=/run/netns/${this.name} '${BROWSER}' "$@"\n`, { mode: 0o755 });
    const { page, close } = await openBrowser({ launcher, flags: [`--ignore-certificate-errors-spki-list=${keyHash}`] });
    await page.setViewportSize({ width: 240, height: 320 });
    await page.emulateMedia({ reducedMotion: 'reduce' });
    return {
      navigate: (url) => page.goto(url, { waitUntil: 'commit' }),
      execute: (script) => page.evaluate(`(() => { ${script} })()`),
      close,
    };
  }
}

/** Runs in the page. */
function sample(cells: number): void {
  const shown: Shown[] = [];
  Object.assign(window, { shown });
  const context = new OffscreenCanvas(cells, 1).getContext('2d', { willReadFrequently: true })!;
  context.imageSmoothingEnabled = false;
  setInterval(() => {
    const video = document.querySelector('video');
    let frame = null;
    if (video !== null && video.readyState >= video.HAVE_CURRENT_DATA && video.videoWidth > 0) {
      context.drawImage(video, 0, 0, video.videoWidth, video.videoHeight / 4, 0, 0, cells, 1);
      const reds = context.getImageData(0, 0, cells, 1).data.filter((_, index) => index % 4 === 0);
      frame = reds.reduce((sum, red, bit) => sum + (red > 127 ? 2 ** bit : 0), 0);
    }
    const chat = document.querySelector('#talk-list > :last-child')?.textContent ?? '';
    shown.push({ atMs: Date.now(), frame, height: video?.videoHeight ?? 0, stats: window.tidewater?.stats() ?? null, chat });
  }, 100);
}
