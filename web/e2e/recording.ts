/**
 * Thumbnails, DVR, replay and clips in Chromium, against an edge with a recorded room that has been live for 20 s and
 * has a chat message "hello" from its first seconds.
 *
 *     npm run e2e:recording -- http://127.0.0.1:8080 live/demo [FOLDER FOR SCREENSHOTS]
 */
import assert from 'node:assert/strict';
import { openBrowser } from './browser.mjs';

const [server, room, shots] = process.argv.slice(2);
const { page, complaints, close } = await openBrowser();

async function shot(name: string): Promise<void> {
  if (shots !== undefined) await page.screenshot({ path: `${shots}/${name}.png` });
}

/** Waits until the video has played for a second; returns the position at which it began. */
async function plays(selector: string): Promise<number> {
  await page.waitForFunction((selector) => {
    const video = document.querySelector<HTMLVideoElement>(selector);
    const last = (video?.played.length ?? 0) - 1;
    return video && last >= 0 && video.videoWidth > 0 && video.played.end(last) - video.played.start(last) > 1;
  }, selector);
  return page.$eval(selector, (video: HTMLVideoElement) => video.played.start(0));
}

try {
  await page.goto(`${server}/`);
  await page.waitForSelector('img.cover');
  await shot('rooms');

  await page.goto(`${server}/watch/${room}`);
  await plays('#video');
  await page.waitForSelector('.dvr input');
  await page.$eval('.dvr input', (range: HTMLInputElement) => {
    range.value = String(Number(range.min) + 8_000);
    range.dispatchEvent(new Event('change'));
  });
  const position = await plays('.dvr-video');
  assert(position > 5 && position < 14, `asked for 8 s, began at ${position}`);
  await shot('dvr');
  await page.click('.dvr button');
  await page.waitForSelector('.dvr-video', { state: 'detached' });
  await page.waitForSelector('#stage[data-state=playing]');

  await page.click('.dvr >> text=Replays');
  await plays('#video[controls]');
  await page.$eval('#video', (video: HTMLVideoElement) => video.pause());
  for (const [mark, at] of [['start', 2], ['end', 8]] as const) {
    await page.$eval('#video', (video: HTMLVideoElement, at) => (video.currentTime = at), at);
    await page.click(`#cut-${mark}`);
  }
  await page.waitForSelector('#chat >> text=hello');
  await shot('replay');
  await page.click('#cut-open');
  const file = await (await page.waitForSelector('#download')).getAttribute('href');
  await plays('#video');
  await shot('clip');
  assert.deepEqual(complaints.console.filter((line: string) => line.startsWith('uncaught')), []);

  await page.goto(file ?? '');
  await plays('video');
  const duration = await page.$eval('video', (video) => video.duration);
  assert(duration > 5.5 && duration < 10.5, `asked for 6 s, the file has ${duration}`);
} finally {
  await close();
}
