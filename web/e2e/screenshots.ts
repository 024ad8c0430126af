/**
 * Takes the manual's screenshots of a demo cluster. Run it through `make screenshots`.
 *
 * Arguments: the edge's URL, the admin URL, and the output folder.
 */
import { spawn } from 'node:child_process';
import type { Page } from 'playwright-core';
import { keepControls, openBrowser } from './browser.mjs';

const [edge = '', admin = '', folder = ''] = process.argv.slice(2);
const PORTRAIT = 'gradients=size=360x640:rate=15:c0=0x0b3d5c:c1=0x2a9d8f:x0=0:y0=0:x1=359:y1=639:speed=0.001';
const MESSAGES = [
  { t: 'chat', u: { id: 'host', n: 'Host', r: 'host' }, x: 'Welcome! This is a test stream.' },
  { t: 'chat', u: { id: 'u1', n: 'Viewer 1', r: 'member' }, x: 'Video and audio are in sync here.' },
  { t: 'gift', u: { id: 'u2', n: 'Viewer 2', r: 'member' }, g: 'rose', n: 3 },
  { t: 'chat', u: { id: 'mod', n: 'Moderator', r: 'mod' }, x: 'Questions go in the chat.' },
];
const KEYS = { 'title': 'Test stream', 'host': 'Host', 'card.tea': JSON.stringify({ kind: 'product', title: 'Oolong tea, 100 g', price: '¥90', url: 'https://example.org/' }) };

async function shoot(page: Page, name: string): Promise<void> {
  await page.screenshot({ path: `${folder}/${name}.png`, scale: 'css' });
}

async function watch(page: Page, room: string): Promise<void> {
  await page.goto(`${edge}/watch/live/${room}?lang=en`);
  await page.waitForFunction(() => (document.querySelector('video')?.getVideoPlaybackQuality().totalVideoFrames ?? 0) > 60);
  for (const [index, message] of MESSAGES.entries()) {
    const data = { ...message, c: `m${index}` };
    await page.request.post(`${admin}/api/v1/rooms/live/${room}/messages`, { data, failOnStatusCode: true });
  }
  for (const [key, value] of Object.entries(KEYS)) {
    await page.request.post(`${admin}/api/v1/rooms/live/${room}/moderation`, { data: { action: 'set', key, value }, failOnStatusCode: true });
  }
  await page.locator('.show-card').waitFor();
  await page.locator('#talk-list').getByText('Questions go in the chat.').waitFor();
  await keepControls(page);
  // Until the danmaku has crossed half of the video.
  await page.waitForTimeout(3_500);
}

const { push } = (await (await fetch(`${edge}/`, { headers: { accept: 'application/json' } })).json()) as { push: string };
const options = `-v error -re -f lavfi -i ${PORTRAIT} -f lavfi -i sine -c:v libx264 -preset ultrafast -pix_fmt yuv420p -g 15`;
const encoder = spawn('ffmpeg', [...options.split(' '), '-c:a', 'aac', '-t', '120', '-f', 'flv', `${push}/portrait`]);
const [desktop, phone] = await Promise.all([openBrowser(), openBrowser({ phone: true })]);
try {
  await watch(phone.page, 'portrait');
  await shoot(phone.page, 'phone');
  await watch(desktop.page, 'demo');
  await shoot(desktop.page, 'watch');
  await desktop.page.goto(`${admin}/console`);
  await desktop.page.getByRole('link', { name: 'live/demo' }).click();
  await desktop.page.locator('main img').waitFor();
  await desktop.page.getByText('Questions go in the chat.').waitFor();
  await shoot(desktop.page, 'console');
} finally {
  encoder.kill();
  await Promise.all([desktop.close(), phone.close()]);
}
