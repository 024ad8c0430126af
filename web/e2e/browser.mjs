/**
 * Starts Chromium for the browser tests: headless, quiet on the network, with a profile of its own that is
 * gone afterwards.
 */
import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { chromium } from 'playwright-core';

const onPath = (name) => (process.env.PATH ?? '').split(delimiter).map((folder) => join(folder, name));
export const BROWSER = process.env.CHROMIUM ?? ['chromium', 'chromium-browser'].flatMap(onPath).find(existsSync);
if (BROWSER === undefined) throw new Error('chromium is not in PATH; run make setup, or set CHROMIUM');
const FLAGS = [
  '--no-sandbox',
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
];
/** A test pattern and beeps as camera and microphone, and WebRTC over loopback. */
const CAMERA_FLAGS = ['--use-fake-device-for-media-stream', '--use-fake-ui-for-media-stream', '--allow-loopback-in-peer-connection'];
const DESKTOP = { viewport: { width: 1280, height: 800 } };
const PHONE = { viewport: { width: 390, height: 844 }, deviceScaleFactor: 2, isMobile: true, hasTouch: true };
/** Complaints kept of each kind. */
const MAX_COMPLAINTS = 50;
/** Pages ask for a cover without knowing whether the stream has one yet. */
const isCover = (url) => /\/cover(\.jpg)?(\?|$)/.test(url);

/**
 * Opens a browser with one page. `autoplay`: sound without a tap, which people's browsers mostly forbid.
 * `audible`: a shared tab has its sound.
 * `launcher` is a program that starts {@link BROWSER}. `complaints` gathers what the console and the network said against the page.
 */
export async function openBrowser({ phone = false, autoplay = true, camera = false, audible = false, flags = /** @type {string[]} */ ([]), launcher = BROWSER } = {}) {
  const profile = await mkdtemp(join(tmpdir(), 'tidewater-e2e-'));
  const policy = autoplay ? 'no-user-gesture-required' : 'document-user-activation-required';
  const context = await chromium
    .launchPersistentContext(profile, {
      executablePath: launcher,
      headless: true,
      ignoreDefaultArgs: audible ? ['--mute-audio'] : [],
      args: [...FLAGS, ...flags, ...(camera ? CAMERA_FLAGS : []), `--autoplay-policy=${policy}`],
      ...(phone ? PHONE : DESKTOP),
    })
    .catch(async (error) => {
      await rm(profile, { recursive: true, force: true });
      throw error;
    });
  const page = context.pages()[0] ?? (await context.newPage());
  const complaints = { console: [], requests: [] };
  const note = (list, text) => list.length < MAX_COMPLAINTS && list.push(text);
  page.on('console', (message) => {
    if (['error', 'warning'].includes(message.type()) && !isCover(message.location().url)) note(complaints.console, message.text());
  });
  page.on('pageerror', (error) => note(complaints.console, `uncaught: ${error.message}`));
  page.on('response', (response) => {
    if (response.status() >= 400 && !(response.status() === 404 && isCover(response.url()))) note(complaints.requests, `${response.status()} ${response.url()}`);
  });
  const close = async () => {
    await context.close();
    await rm(profile, { recursive: true, force: true, maxRetries: 5 });
  };
  return { page, complaints, close };
}

/** Keeps the player's controls on screen, as a moving mouse does: they hide faster than a busy machine clicks. */
export const keepControls = (page) =>
  page.evaluate(() => {
    const move = () => document.getElementById('stage').dispatchEvent(new PointerEvent('pointermove', { pointerType: 'mouse' }));
    move();
    setInterval(move, 500);
  });

/** The state of the page's videos, for the message of a failed test. */
export const describeVideos = (page) =>
  page.evaluate(() => {
    const list = (ranges) => Array.from({ length: ranges.length }, (_, at) => [ranges.start(at), ranges.end(at)]);
    const videos = [...document.querySelectorAll('video')].map(({ id, className, paused, readyState, currentTime, error, buffered, played }) => {
      return { name: id || className, paused, readyState, currentTime, error: error?.message, buffered: list(buffered), played: list(played) };
    });
    return JSON.stringify({ state: document.getElementById('stage')?.dataset.state, videos });
  });
