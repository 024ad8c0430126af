/**
 * The chat of the player page on bad networks, against a real node: after each trouble messages arrive and can be
 * sent, none twice, none lost.
 *
 *   node e2e/chat.mjs URL [--restart URL] [--shots DIR] [--only NAME] [--phone]
 *
 * URL is a player page, `http://edge/watch/live/name`. A POST to the restart URL restarts the edge and answers when
 * it is ready; without one that trouble is left out. Prints a line per trouble; exit status 1 if one failed.
 */
import assert from 'node:assert/strict';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { openBrowser } from './browser.mjs';
import { openNetwork } from './network.mjs';

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: { restart: { type: 'string' }, shots: { type: 'string' }, only: { type: 'string' }, phone: { type: 'boolean', default: false } },
});
if (positionals.length !== 1) {
  console.error('usage: node e2e/chat.mjs URL [--restart URL] [--shots DIR] [--only NAME] [--phone]');
  process.exit(2);
}
const PATIENCE = { timeout: 30_000, polling: 50 };
const url = new URL(positionals[0]);
const events = `${url.origin}/sse${url.pathname.replace('/watch', '')}`;
const network = await openNetwork(url.hostname, Number(url.port));
const { page, close } = await openBrowser({ phone: options.phone });
const devtools = await page.context().newCDPSession(page);
/** Everything said so far: the page must show it, each once. */
const said = [];
let number = 0;

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const note = (pattern) => page.waitForFunction((text) => new RegExp(text).test(document.querySelector('#talk-note').textContent), pattern, PATIENCE);
const shoot = (name) => (options.shots ? page.screenshot({ path: join(options.shots, `${name}.png`) }) : null);
const shown = (text) =>
  page.waitForFunction((wanted) => [...document.querySelectorAll('#talk-list .talk-what')].some((what) => what.textContent === wanted), text, PATIENCE);

/** Another member says something, not through the browser's network. */
async function hear(text) {
  number += 1;
  // A new guest each time, because of the rate limit of one.
  const chat = { t: 'chat', c: `c${number}`, x: text, guest: `a guest of the test, ${number}` };
  const answer = await fetch(events, { method: 'POST', body: JSON.stringify(chat) });
  assert.equal((await answer.json()).t, 'ok');
  said.push(text);
}

/** The page says something. */
async function write(text) {
  await page.fill('#talk-text', text);
  await page.press('#talk-text', 'Enter');
  said.push(text);
}

/** Waits until what the page said is shown; what was too soon is back in the box, and sent again. */
async function accepted(text) {
  const isDecided = (wanted) => {
    const isShown = [...document.querySelectorAll('#talk-list .talk-what')].some((what) => what.textContent === wanted);
    return isShown ? 'shown' : document.querySelector('#talk-text').value === wanted && 'refused';
  };
  while ((await (await page.waitForFunction(isDecided, text, PATIENCE)).jsonValue()) === 'refused') {
    await pause(1_000); // the server's limit for one member
    await page.press('#talk-text', 'Enter');
  }
}

const troubles = {
  async 'a cut of 0.3 s'() {
    network.isDown = true;
    network.cut();
    await hear('said during the cut');
    await pause(300); // the trouble itself
    network.isDown = false;
    await shown('said during the cut');
  },

  async 'a longer loss of the network'() {
    await page.context().setOffline(true);
    // Chromium holds this message and the close behind it, so the connection is silent, as without a network.
    await hear('said as the network went away');
    await pause(500);
    network.isDown = true;
    network.cut();
    await note('You are offline');
    await shoot('offline');
    await hear('said while the network was away');
    await write('written while the network was away');
    network.isDown = false;
    await page.context().setOffline(false);
    await shown('said while the network was away');
    await shown('written while the network was away');
  },

  async 'a server that cannot be reached'() {
    network.isDown = true;
    network.cut();
    await note('connection');
    await note('Next try in [0-9]+ s');
    await shoot('unreachable');
    network.isDown = false;
    await note('^$');
  },

  async 'a sleep'() {
    await devtools.send('Page.setWebLifecycleState', { state: 'frozen' });
    await hear('said during the sleep');
    network.cut();
    await devtools.send('Page.setWebLifecycleState', { state: 'active' });
    await shown('said during the sleep');
  },

  async 'a restart of the edge'() {
    if (options.restart === undefined) return;
    assert.equal((await fetch(options.restart, { method: 'POST' })).status, 200);
  },

  async 'a network that cuts idle WebSockets'() {
    network.maxIdleMs = 500;
    const before = network.sockets;
    network.cut();
    // It gives them up instead of coming again for ever.
    await page.waitForResponse((response) => response.url().includes('/sse/') && response.status() === 200, { timeout: PATIENCE.timeout });
    assert.ok(network.sockets - before <= 6, `${network.sockets - before} WebSockets`);
    network.maxIdleMs = 0;
  },

  async 'a network that refuses WebSockets'() {
    network.refusesUpgrades = true;
    await page.reload();
    await page.waitForSelector('#talk-text:not([disabled])', PATIENCE);
    await shoot('without-websocket');
  },
};

if (options.shots) await mkdir(options.shots, { recursive: true });
await page.goto(`http://127.0.0.1:${network.port}${url.pathname}`);
await page.waitForSelector('#talk-text:not([disabled])', PATIENCE);
let failures = 0;
for (const [name, trouble] of Object.entries(troubles)) {
  if (options.only && !name.includes(options.only)) continue;
  const began = Date.now();
  try {
    await trouble();
    await hear(`heard after ${name}`);
    await shown(`heard after ${name}`);
    await write(`written after ${name}`);
    await accepted(`written after ${name}`);
    const texts = await page.$$eval('#talk-list .talk-what', (all) => all.map((what) => what.textContent));
    assert.deepEqual([...texts].sort(), [...said].sort());
    console.log(`ok    ${name} (${((Date.now() - began) / 1000).toFixed(1)} s)`);
  } catch (error) {
    failures += 1;
    const [box, words] = await page.$$eval('#talk-text, #talk-note', ([text, talk]) => [text.placeholder, talk.textContent]);
    console.log(`FAIL  ${name}: the box says "${box}", the note "${words}"\n      ${error.message.split('\n').slice(0, 12).join('\n      ')}`);
    await shoot('failed');
    break;
  }
}
await close();
network.close();
process.exit(failures === 0 ? 0 : 1);
