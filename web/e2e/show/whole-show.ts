/** A show from its creation to its replay and figures, by an operator, a host and a viewer who use only their browsers. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import readQr from 'jsqr';
import type { Page } from 'playwright-core';
import { MARKUP, answer, copied, inspect, open, perform, see, signIn, tab } from './visit.ts';

const ROOM = 'live/tea';
const TITLE = `Tea ${MARKUP}`;

export async function runShow(operator: Page, admin: string, token: string, checkout: string): Promise<void> {
  const shop = await openCheckout(checkout, admin, token);
  try {
    const [host, viewer] = [await operator.context().newPage(), await operator.context().newPage()];
    await signIn(operator, admin, token);
    const [studio, shared] = await createRoom(operator);
    await viewer.goto(shared);
    await viewer.locator('#talk-text:enabled').waitFor();
    await viewer.goto('about:blank');
    await goLive(host, studio);
    await viewer.goto(await invite(operator));
    await plays(viewer);
    await sell(host, viewer, checkout);
    await poll(host, viewer);
    await moderate(operator, viewer);
    await showsPoster(viewer);
    await supervise(operator);
    await end(operator, host, viewer);
    await review(operator, viewer);
  } finally {
    shop.close();
  }
}

/** The operator's checkout, reduced to its last step: it reports the paid gift to the room. */
async function openCheckout(url: string, admin: string, token: string) {
  const server = createServer((request, response) => {
    const query = new URL(request.url ?? '', url).searchParams;
    if (!query.has('gift')) return void response.end('The shop');
    const body = JSON.stringify({ t: 'gift', c: 'order-1', u: { id: query.get('user'), n: 'Bo' }, g: query.get('gift'), n: Number(query.get('count')), value: 600 });
    const headers = { 'authorization': `Bearer ${token}`, 'content-type': 'application/json' };
    void fetch(`${admin}/api/v1/rooms/${query.get('room')}/messages`, { method: 'POST', headers, body }).then(async (sent) => response.end(sent.ok ? 'Paid' : await sent.text()));
  });
  await once(server.listen(Number(new URL(url).port), new URL(url).hostname), 'listening');
  return server;
}

/** Returns the URLs of the studio and of the watch page. */
async function createRoom(page: Page): Promise<[string, string]> {
  await perform(page, 'Create room…', { 'Room': 'tea', 'Title': 'Untitled', 'Host’s name': 'Mei' });
  assert.equal(await scan(page), await copied(page, 'Watch page'));
  await inspect(page, 'room-urls');
  return [await copied(page, 'Studio'), await copied(page, 'Watch page')];
}

/** Reads the QR code from the screen's pixels. */
async function scan(page: Page): Promise<string | undefined> {
  const png = await page.getByRole('img', { name: 'QR code' }).screenshot();
  const { pixels, width, height } = await page.evaluate(async (bytes) => {
    const image = await createImageBitmap(new Blob([new Uint8Array(bytes)]));
    const canvas = new OffscreenCanvas(image.width, image.height).getContext('2d')!;
    canvas.drawImage(image, 0, 0);
    const { data } = canvas.getImageData(0, 0, image.width, image.height);
    return { pixels: Array.from(data, (value) => String.fromCodePoint(value)).join(''), width: image.width, height: image.height };
  }, [...png]);
  return readQr(new Uint8ClampedArray(Buffer.from(pixels, 'latin1')), width, height)?.data;
}

async function goLive(host: Page, studio: string): Promise<void> {
  await host.goto(studio);
  const form = host.getByRole('form', { name: 'Title and host' });
  await host.getByRole('heading', { name: 'Untitled' }).waitFor();
  await see(host, 'The room is private');
  await form.getByLabel('Title').fill(TITLE);
  await form.getByRole('button', { name: 'Save' }).click();
  await see(form, 'Saved');
  await host.getByRole('button', { name: 'Camera', exact: true }).click();
  await host.getByRole('button', { name: 'Go live' }).click();
  await host.locator('#pill', { hasText: 'Live' }).waitFor();
}

/** Returns a member's link to the watch page. */
async function invite(page: Page): Promise<string> {
  await open(page, 'Access', 'Tokens');
  const dialog = await answer(page, 'Create token…', { 'Room': ROOM, 'Role': 'member', 'User ID': 'bo', 'Name': 'Bo' });
  const link = await copied(dialog, 'Watch page');
  await page.keyboard.press('Escape');
  return link;
}

const plays = (page: Page): Promise<unknown> => page.waitForFunction(() => (document.querySelector('video')?.getVideoPlaybackQuality().totalVideoFrames ?? 0) > 10);

async function sell(host: Page, viewer: Page, checkout: string): Promise<void> {
  await viewer.getByRole('heading', { name: TITLE }).waitFor();
  await see(viewer.locator('#host'), 'Mei');
  const form = host.getByRole('form', { name: 'Product' });
  const offer = async (link: string): Promise<void> => {
    for (const [label, value] of Object.entries({ 'Product name': `Oolong ${MARKUP}`, 'Price': '¥90', 'Link to buy': link })) await form.getByLabel(label).fill(value);
    await form.getByRole('button', { name: 'Show product' }).click();
  };
  await offer('javascript:alert(1)');
  await see(form, 'A link must begin with');
  await offer(checkout);
  const card = viewer.locator('.show-card', { hasText: `Oolong ${MARKUP}` });
  await see(card, '¥90');
  for (const [control, text] of [[card.getByRole('link', { name: 'Buy' }), 'The shop'], [viewer.locator('#talk-gifts').getByRole('button', { name: 'rose' }), 'Paid']] as const) {
    if (text === 'Paid') await viewer.getByRole('button', { name: 'Emotes and gifts' }).click();
    const [popup] = await Promise.all([viewer.context().waitForEvent('page'), control.click()]);
    await see(popup, text);
    await popup.close();
  }
  await host.locator('.talk-line.gift', { hasText: 'Bo' }).waitFor();
}

async function poll(host: Page, viewer: Page): Promise<void> {
  const form = host.getByRole('form', { name: 'Poll' });
  await form.getByLabel('Question').fill('Which tea?');
  await form.getByLabel('Answers').fill(`Green\n${MARKUP}`);
  await form.getByRole('button', { name: 'Start poll' }).click();
  const card = viewer.locator('.show-card', { hasText: 'Which tea?' });
  await card.getByRole('button', { name: /^Green/ }).press('Enter');
  await card.getByRole('button', { name: /Green.*100 %/, pressed: true }).waitFor();
  await form.locator('dl div', { hasText: /Green\s*1/ }).waitFor();
  await inspect(viewer, 'watch');
  await inspect(host, 'studio');
  await form.getByRole('button', { name: 'End voting' }).click();
  await see(card, 'Votes: 1 · Closed');
}

async function moderate(page: Page, viewer: Page): Promise<void> {
  const say = async (text: string): Promise<void> => {
    await viewer.getByLabel('Message', { exact: true }).fill(text);
    await viewer.keyboard.press('Enter');
  };
  await say(`Hello ${MARKUP}`);
  await viewer.locator('#talk-report').click();
  await viewer.getByRole('button', { name: 'Send report' }).click();
  await open(page, 'Moderation');
  await see(page, 'The stream itself');
  await inspect(page, 'moderation');
  await page.getByRole('button', { name: 'Mark as done' }).click();
  await see(page, 'There is nothing to review.');

  await open(page, 'Rooms');
  await page.locator('.wall img').waitFor();
  await inspect(page, 'rooms');
  await page.getByRole('link', { name: TITLE }).click();
  const line = page.getByRole('listitem').filter({ hasText: `Hello ${MARKUP}` });
  await line.waitFor();
  await inspect(page, 'room');
  await perform(page, line.getByRole('button', { name: 'Mute…' }));
  await viewer.getByRole('button', { name: 'Emotes and gifts' }).click();
  await see(viewer, 'You are muted.');
  assert.equal(await viewer.locator('#talk-gifts button').count(), 0);
  await perform(page, line.getByRole('button', { name: 'Ban…' }));
  await viewer.locator('#talk-text:disabled').waitFor();
  await tab(page, 'Moderation');
  await see(page.getByRole('row', { name: 'Banned' }), 'admin');
  await viewer.locator('.talk-line.gift').waitFor({ state: 'attached' });
  await inspect(page, 'room-moderation');
  for (const state of ['Banned', 'Muted']) await perform(page, page.getByRole('row', { name: state }).getByRole('button', { name: 'Pardon…' }));
  await see(page, 'Nobody is banned or muted.');
  await viewer.locator('#talk-note').getByRole('button', { name: 'Try again' }).click();
  await say('Back again');
  await tab(page, 'Live');
  await see(page, 'Back again');
}

/** A start that takes long has the room's cover, also in a private room. */
async function showsPoster(viewer: Page): Promise<void> {
  const url = new URL(viewer.url());
  url.searchParams.set('protocol', 'hls');
  await viewer.route(/\.m3u8/, () => undefined);
  await viewer.goto(url.href);
  await viewer.locator('#still').waitFor();
  await viewer.unrouteAll({ behavior: 'ignoreErrors' });
  await viewer.goBack();
  await plays(viewer);
}

/** The console shows what viewers see, and takes over the host's tools. */
async function supervise(page: Page): Promise<void> {
  await page.getByRole('button', { name: 'Watch here' }).click();
  const frame = page.frameLocator('iframe.preview');
  await frame.locator('#stage[data-state=playing]').waitFor();
  await page.getByRole('button', { name: 'Hide product' }).click();
  await frame.locator('.show-card[data-kind=product]').waitFor({ state: 'detached' });
  await tab(page, 'Settings');
  await see(page, 'card.host.poll');
  const recording = page.getByRole('group', { name: 'Recording' });
  await perform(page, recording.getByRole('button'), { 'Days to keep': '45' });
  await see(recording, /^on; kept for 45/);
  await inspect(page, 'room-settings');
}

async function end(page: Page, host: Page, viewer: Page): Promise<void> {
  await perform(page, 'End stream…');
  await see(page, /Pushes are forbidden.*An operator has ended/);
  await viewer.locator('#stage:not([data-state=playing])').waitFor();
  await see(host, 'An operator has ended the stream.');
  await host.getByRole('button', { name: 'Go live' }).waitFor();
  await host.close();
  await perform(page, 'Allow pushes…');
  await page.getByRole('button', { name: 'Forbid pushes…' }).waitFor();
}

async function review(page: Page, viewer: Page): Promise<void> {
  await open(page, 'Recordings');
  await page.getByRole('row', { name: ROOM }).locator('img').waitFor();
  await inspect(page, 'recordings');
  await page.getByRole('row', { name: ROOM }).getByRole('link').first().click();
  const dialog = await answer(page, 'Watch or download…');
  await viewer.goto(await copied(dialog, 'Replay page'));
  await plays(viewer);
  await inspect(viewer, 'replay');
  await viewer.close();
  await page.keyboard.press('Escape');
  await inspect(page, 'recording');

  await open(page, 'Figures');
  await page.locator('.tiles div', { hasText: /Gift value\s*600/ }).waitFor();
  await page.getByRole('row', { name: ROOM }).waitFor();
  await inspect(page, 'figures');
  await page.getByRole('link', { name: ROOM }).click();
  await tab(page, 'Figures');
  await page.locator('.tiles div', { hasText: /Gift value\s*600/ }).waitFor();
  await inspect(page, 'room-figures');
}
