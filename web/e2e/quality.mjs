/**
 * Takes the player page through the renditions of a stream: by hand, and by a network that gets slow.
 *
 *   node e2e/quality.mjs --base http://127.0.0.1:8080 --room live/demo [--protocol llhls] [--shot out.png] [--untimed]
 *
 * The room needs an encoder with several video tracks. Prints what it saw; exit status 0 if each change was followed.
 * `--untimed` leaves out the slow network: ABR follows measured throughput, which depends on the machine's load.
 */
import { parseArgs } from 'node:util';
import { keepControls, openBrowser } from './browser.mjs';

const { values: options } = parseArgs({
  options: {
    base: { type: 'string' },
    room: { type: 'string' },
    protocol: { type: 'string', default: 'llhls' },
    shot: { type: 'string' },
    untimed: { type: 'boolean' },
  },
});
/** Time for a change to show: what is buffered is played first. */
const PATIENCE_MS = 20_000;

const browser = await openBrowser({});
const { page } = browser;
const report = [];
let ok = true;

/** Waits until `done` holds for the player's figures. */
async function until(what, done) {
  const began = Date.now();
  let stats;
  do {
    await page.waitForTimeout(100);
    stats = await page.evaluate(() => window.tidewater.stats());
  } while (!done(stats) && Date.now() - began < PATIENCE_MS);
  const { state, rendition, width, height, stalls, latency_s, bitrate_bps } = stats;
  const isDone = done(stats);
  ok &&= isDone;
  report.push({ what, ok: isDone, after_ms: Date.now() - began, state, rendition, width, height, stalls, latency_s, bitrate_bps });
}

async function choose(value) {
  await page.click('#quality');
  if (options.shot) await page.screenshot({ path: options.shot });
  await page.click(`#quality-menu label:has(input[value="${value}"])`);
  await page.click('#quality');
}

try {
  await page.goto(new URL(`/watch/${options.room}?protocol=${options.protocol}`, options.base).href);
  const isPlaying = (stats) => stats.state === 'playing';
  await until('plays the stream', (stats) => isPlaying(stats) && stats.rendition === 'main');
  await keepControls(page);
  await page.waitForSelector('#quality-holder:not([hidden])');
  const values = await page.$$eval('#quality-menu input', (inputs) => inputs.map((input) => input.value));
  const lowest = values.filter((value) => !['auto', 'main', 'audio'].includes(value)).at(-1);
  await choose(lowest);
  await until(`changes to ${lowest}`, (stats) => isPlaying(stats) && stats.rendition === lowest && stats.height < 720);
  await choose('audio');
  await until('plays the sound alone', (stats) => isPlaying(stats) && stats.rendition === 'audio');
  await choose('auto');
  await until('is back', (stats) => isPlaying(stats) && stats.width > 0);
  if (!options.untimed && !options.protocol.includes('flv')) {
    await page.waitForTimeout(5_000);
    const network = await page.context().newCDPSession(page);
    const slow = { offline: false, latency: 20, downloadThroughput: 1_500_000 / 8, uploadThroughput: 1_000_000 };
    await network.send('Network.enable');
    await network.send('Network.emulateNetworkConditions', slow);
    await until('follows a slow network down', (stats) => isPlaying(stats) && stats.height > 0 && stats.height < 720);
    await network.send('Network.emulateNetworkConditions', { ...slow, latency: 0, downloadThroughput: -1 });
    await until('and up again', (stats) => isPlaying(stats) && stats.height === 720);
  }
} finally {
  console.log(JSON.stringify(report, null, 1));
  await browser.close();
}
process.exit(ok ? 0 : 1);
