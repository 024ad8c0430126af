/**
 * Thumbnails, DVR, replay and clips in Chromium, against an edge with a recorded room that has been live for 20 s and
 * has a chat message "hello" from its first seconds. With `--admin`, also the console's recordings.
 *
 *     npm run e2e:recording -- http://127.0.0.1:8080 live/demo [--admin URL] [FOLDER FOR SCREENSHOTS]
 */
import assert from 'node:assert/strict';
import { parseArgs } from 'node:util';
import { describeVideos, keepControls, openBrowser } from './browser.mjs';
import { perform } from './show/visit.ts';

const DAY_MS = 86_400_000;
const MARKUP = '<b>Sale</b> & more';

const { values, positionals } = parseArgs({ options: { admin: { type: 'string' } }, allowPositionals: true });
const [server, room, shots] = positionals;
const { page, complaints, close } = await openBrowser();

async function shot(name: string): Promise<void> {
  if (shots !== undefined) await page.screenshot({ path: `${shots}/${name}.png` });
}

/** Waits until the video has played for a second; returns the position at which it began. */
async function plays(selector: string): Promise<number> {
  const hasPlayed = page.waitForFunction((selector) => {
    const video = document.querySelector<HTMLVideoElement>(selector);
    const last = (video?.played.length ?? 0) - 1;
    return video && last >= 0 && video.videoWidth > 0 && video.played.end(last) - video.played.start(last) > 1;
  }, selector);
  await hasPlayed.catch(async () => assert.fail(`${selector} does not play: ${await describeVideos(page)} ${JSON.stringify(complaints)}`));
  return page.$eval(selector, (video: HTMLVideoElement) => video.played.start(0));
}

function liveLabels(): Promise<number> {
  return page.getByText('Live', { exact: true }).filter({ visible: true }).count();
}

/** The player's own buttons pause, mute and resume the video of the past. */
async function controlsThePast(): Promise<void> {
  for (const [name, paused, muted] of [['Pause', true, false], ['Mute', true, true], ['Play', false, true]] as const) {
    await page.locator('#controls').getByRole('button', { name, exact: true }).click();
    await page.waitForFunction((wanted) => {
      const video = document.querySelector<HTMLVideoElement>('.dvr-video');
      return video?.paused === wanted.paused && video.muted === wanted.muted;
    }, { paused, muted });
  }
}

/** On the replay page: the search by date, and downloads that fail, have two files, and succeed. */
async function searchesAndDownloads(): Promise<void> {
  await page.waitForSelector('#replays .cover');
  await page.fill('#until', '2020-01-01');
  await page.waitForSelector('#replays-note >> text=no replays on these dates');
  await page.fill('#until', '');
  await page.waitForSelector('#replays a[aria-current=true]');

  await page.route('**/*.mp4', (route) => route.fulfill({ status: 503 }), { times: 1 });
  await page.click('#download');
  await page.waitForSelector('#download-note >> text=The download failed');
  await page.route('**/*.mp4', (route) => route.fulfill({ headers: { 'Tidewater-Files': '2' } }), { times: 1 });
  await page.click('#download');
  await page.waitForSelector('#files a[href$="file=2"]');
  const [download] = await Promise.all([page.waitForEvent('download'), page.click('#files >> text=File 1')]);
  assert.match(download.suggestedFilename(), /-\d+\.mp4$/);
  assert.equal(await download.failure(), null);
}

/** The replay as if it had a title, a notice, and four more days before it. */
async function playsADay(): Promise<void> {
  const { replays } = (await (await fetch(`${server}/${room}/replays.json`)).json()) as { replays: [{ start_ms: number }] };
  const [replay] = replays;
  const notice = { t: 'app', id: 'n', k: 'notice', ts: replay.start_ms + 500, d: { text: MARKUP } };
  await page.route('**/replays.json*', (route) => route.fulfill({ json: { replays: [{ ...replay, title: MARKUP, start_ms: replay.start_ms - 4 * DAY_MS }], next: null } }));
  await page.route('**/replay/*.json*', (route) => route.fulfill({ json: { messages: [], events: [notice], next: null } }));
  await page.goto(`${server}/${room}/replay`);
  await page.selectOption('#day', { label: await page.evaluate((ms) => new Date(ms).toLocaleDateString(), replay.start_ms) });
  await Promise.all([page.waitForRequest(/\.m3u8\?from=\d+&to=\d+/), page.click('#day-play')]);
  for (const part of ['#title', '#replays', '#chat .notice']) await page.locator(part, { hasText: MARKUP }).waitFor();
  await shot('day');
  await page.unrouteAll();
}

/** The language of a link lasts from the room list to the replay, where a portrait video fills a phone. */
async function replaysOnAChinesePhone(): Promise<void> {
  await page.goto(`${server}/?lang=zh`);
  await page.getByRole('heading', { name: '正在直播' }).waitFor();
  await page.locator(`a.room[href$="${room}"]`, { hasText: '人观看' }).click();
  await page.waitForSelector('#dvr-replays[href]');
  await keepControls(page);
  await page.getByRole('link', { name: '回放列表' }).click();
  await page.getByRole('link', { name: '下载 MP4' }).waitFor();
  await plays('#video');
  await page.setViewportSize({ width: 390, height: 844 });
  // The recording is landscape, so the element only reports a portrait size.
  await page.$eval('#video', (video: HTMLVideoElement) => Object.defineProperty(video, 'videoHeight', { value: video.videoWidth * 2 }).dispatchEvent(new Event('resize')));
  const [video, chat] = [await page.locator('#video').boundingBox(), await page.locator('aside').boundingBox()];
  assert(video?.width === 390 && video.height > 760, `the video is ${video?.width} × ${video?.height}`);
  assert(chat !== null && chat.y + chat.height < video.height, 'the chat is over the video');
  await page.setViewportSize({ width: 1280, height: 800 });
}

/** Gives the recording a title and a hold in the console, finds it by both, and releases the hold. */
async function managesInConsole(admin: string): Promise<void> {
  await page.goto(`${admin}/console?lang=en#recordings`);
  await page.getByRole('row', { name: room ?? '' }).getByRole('link').first().click();
  await perform(page, 'Edit…', { Title: MARKUP });
  await perform(page, 'Place hold…', { Reason: 'case 1138 & 1139' });
  await page.goBack();
  await page.getByLabel('Part of the title').fill('sale');
  await page.getByLabel('On hold').check();
  await page.waitForURL(/title=sale.*hold=/);
  await page.getByRole('row', { name: 'case 1138 & 1139' }).getByRole('link', { name: MARKUP }).click();
  await perform(page, 'Release hold…', { Reason: 'case closed' });
  await page.getByRole('row', { name: 'case closed' }).waitFor();
  await shot('console');
  await page.goBack();
  await page.getByText('No recording matches').waitFor();
}

try {
  await page.goto(`${server}/`);
  await page.waitForSelector('img.cover');
  await shot('rooms');

  await page.goto(`${server}/watch/${room}`);
  await plays('#video');
  await keepControls(page);
  await page.waitForSelector('#stage .dvr input');
  await page.waitForSelector('#pill >> text=Live');
  assert((await liveLabels()) <= 1, 'Live is shown once');
  await page.$eval('.dvr input', (range: HTMLInputElement) => {
    range.value = String(Number(range.min) + 8_000);
    range.dispatchEvent(new Event('change'));
    // A reconnect starts the live video again while the past is loading.
    const live = document.querySelector<HTMLVideoElement>('#video')!;
    live.pause();
    void live.play();
  });
  await page.waitForSelector('.dvr-video');
  // The same just before it is paused: the event comes afterwards.
  await page.$eval('#video', (live: HTMLVideoElement) => {
    live.play().catch(() => undefined);
    live.pause();
  });
  const position = await plays('.dvr-video');
  assert(position > 5 && position < 14, `asked for 8 s, began at ${position}`);
  await shot('dvr');
  assert.equal(await liveLabels(), 0);
  await controlsThePast();
  await page.getByRole('button', { name: 'Back to live' }).click();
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
  await searchesAndDownloads();
  await shot('replay');
  await page.click('#cut-open');
  const file = await (await page.waitForSelector('#download')).getAttribute('href');
  await plays('#video');
  await shot('clip');
  await playsADay();
  await replaysOnAChinesePhone();
  if (values.admin !== undefined) await managesInConsole(values.admin);
  assert.deepEqual(complaints.console.filter((line: string) => line.startsWith('uncaught')), []);

  await page.goto(file ?? '');
  await plays('video');
  const duration = await page.$eval('video', (video) => video.duration);
  assert(duration > 5.5 && duration < 10.5, `asked for 6 s, the file has ${duration}`);
} finally {
  await close();
}
