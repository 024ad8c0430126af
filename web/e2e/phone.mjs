// @ts-check
/** Uses the player page on a phone. `SCREENSHOTS=DIR` keeps a picture of each layout. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { api, edge } from './api.mjs';
import { describeVideos, keepControls, openBrowser } from './browser.mjs';

const { page, complaints, close } = await openBrowser({ phone: true });
const [list, box] = [page.locator('#talk-list'), page.locator('#talk-text')];
/** @param {string | RegExp} name */
const press = (name) => page.getByRole('button', { name, exact: true }).click();
/** @param {string} x @param {object} u */
const say = (x, u = { id: 'u1', n: 'viewer', lv: 7, p: { badges: ['VIP'] } }) => api('POST', '/messages', { t: 'chat', c: x, u, x });

/** Waits until video and message box are whole within the top `height` pixels. @param {string} name @param {number} height */
async function fits(name, height) {
  await page.waitForFunction((bottom) => {
    const [video, text] = ['video', 'talk-text'].map((id) => document.getElementById(id)?.getBoundingClientRect());
    const isWhole = [video, text].every((r) => r && r.top >= 0 && r.bottom <= bottom + 1 && r.right <= innerWidth && r.width >= 100);
    return isWhole && (video?.height ?? 0) >= 100;
  }, height);
  const folder = process.env['SCREENSHOTS'];
  if (folder) await page.screenshot({ path: `${folder}/${name}.png`, scale: 'css' });
}

/** Publishes a portrait test card to live/tall. */
async function publishPortrait() {
  const { push } = await (await fetch(`${edge}/`, { headers: { accept: 'application/json' } })).json();
  const options = '-v error -re -f lavfi -i testsrc2=size=180x320:rate=15 -c:v libx264 -preset ultrafast -tune zerolatency -pix_fmt yuv420p -g 15 -t 300 -f flv';
  return spawn('ffmpeg', [...options.split(' '), `${push}/tall`], { stdio: 'ignore' });
}

/** @param {string} selector */
const boxOf = async (selector) => (await page.locator(selector).boundingBox()) ?? assert.fail(`${selector} is not shown`);

/** A portrait stream fills the screen, and chat, likes, gifts and the player's buttons work over it. */
async function usePortraitStream() {
  await page.goto(`${edge}/watch/live/tall?lang=en`);
  await page.waitForFunction(() => (document.querySelector('video')?.videoWidth ?? 0) > 0 && window.tidewater?.stats().state === 'playing');
  assert.deepEqual(await boxOf('#video'), { x: 0, y: 0, width: 390, height: 844 });
  assert.equal(await page.locator('#video').evaluate((video) => getComputedStyle(video).objectFit), 'cover');
  await box.fill('How much?');
  await press('Send');
  await list.getByText('How much?').waitFor();
  await press(/^Like/);
  await page.locator('#talk-likes', { hasText: '1' }).waitFor();
  await press('Emotes and gifts');
  await press('🌹 rose');
  await list.getByText('sent 🌹 rose ×1').waitFor();
  await press('Emotes and gifts');
  assert.ok((await boxOf('#talk-scroll')).y > 844 / 2, 'the chat leaves the upper half free');

  // The first tap only reveals the buttons, even where one of them is.
  await page.waitForSelector('#stage.idle');
  const mute = await boxOf('#mute');
  await page.touchscreen.tap(mute.x + mute.width / 2, mute.y + mute.height / 2);
  await page.waitForSelector('#stage:not(.idle)');
  assert.equal(await page.getAttribute('#mute', 'aria-label'), 'Mute');
  await keepControls(page);
  await press('Mute');
  await press('Unmute');
  await fits('portrait-stream', 844);

  await box.focus();
  await page.setViewportSize({ width: 390, height: 480 });
  await fits('portrait-stream-keyboard', 480);
  await page.setViewportSize({ width: 844, height: 390 });
  await fits('portrait-stream-sideways', 390);
  const video = await boxOf('#video');
  assert.ok(video.x + video.width <= (await boxOf('.talk')).x + 1, 'on its side, the chat is beside the video');
}

/** Waits for the operator's name, which has to fit on one line beside the logo. @param {string} name */
async function showsName(name) {
  const brand = page.locator('.brand:visible', { hasText: name });
  const { x, width, height } = (await brand.boundingBox()) ?? assert.fail('the name is not shown');
  assert.ok(await brand.locator('img').isVisible(), 'the logo is shown');
  assert.ok(height < 36 && x + width <= (page.viewportSize()?.width ?? 0), `${name} takes ${width}×${height}`);
}

/** The list and both layouts of the watch page show a short and a long name of the operator. */
async function useOperatorsName() {
  for (const name of ['茶 TV', 'The Very Long Name Of A Small Tea Shop '.repeat(3).slice(0, 90)]) {
    await page.route('**/site.json', (route) => route.fulfill({ json: { name, logo: null } }));
    await page.setViewportSize({ width: 320, height: 480 });
    await page.goto(`${edge}/`);
    await showsName(name);
    assert.ok((await boxOf('#goto-room')).width >= 80, 'the form keeps its room');
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 320);
    for (const room of ['demo', 'tall']) {
      await page.goto(`${edge}/watch/live/${room}`);
      await page.waitForFunction(() => (document.querySelector('video')?.videoWidth ?? 0) > 0);
      await showsName(name);
      const share = await boxOf('#share');
      assert.ok(share.x + share.width <= 320, 'the name leaves room for the buttons');
    }
    await page.setViewportSize({ width: 844, height: 390 });
    await showsName(name);
  }
}

/** The list shows a title of usual length whole, and a push address only if the node has one. */
async function useRoomList() {
  await page.goto(`${edge}/?lang=en`);
  await page.getByText('OBS: server').waitFor();
  const rooms = [{ room: 'live/a', viewers: 1200, title: '春茶上新 Spring tea from the hills' }];
  await page.route(`${edge}/`, (route) => route.fulfill({ json: { rooms } }));
  await page.setViewportSize({ width: 1280, height: 800 });
  await page.reload();
  const title = page.locator('.room b', { hasText: 'Spring tea' });
  assert.ok(await title.evaluate((b) => b.scrollWidth <= b.clientWidth && b.scrollHeight <= b.clientHeight + 1), 'the title is whole');
  assert.ok(await page.locator('.push').isHidden(), 'an edge that takes no pushes shows no address');
}

const publisher = await publishPortrait();
try {
  for (let n = 1; n <= 60; n += 1) await say(`message ${n}.`);
  await api('POST', '/moderation', { action: 'set', key: 'title', value: 'Tea tasting' });
  await api('POST', '/moderation', { action: 'pin', text: 'Be kind' });
  await page.goto(`${edge}/watch/live/demo`);
  await page.getByRole('heading', { name: 'Tea tasting' }).waitFor();
  await press('Settings');
  await page.getByLabel('Your name').fill('tester');
  await page.getByLabel('Size').fill('22');
  await press('Close');

  await press('Earlier messages');
  await list.getByText('message 1.').waitFor();
  const arabic = await say('مرحبا بالجميع!', { id: 'h', n: 'مضيف', r: 'host' });
  await press('New messages');
  assert.equal(await list.locator('.talk-what').last().evaluate((text) => getComputedStyle(text).direction), 'rtl');
  await list.focus();
  for (const key of ['ArrowUp', 'Tab', 'Enter']) await page.keyboard.press(key);
  await page.keyboard.insertText('你好 [rose]');
  await page.keyboard.press('Enter');
  await list.locator('li', { hasText: 'tester 你好 🌹' }).getByText('مرحبا').waitFor();
  await press('Emotes and gifts');
  await press('🚀 rocket');
  await list.getByText('tester sent 🚀 rocket ×1').waitFor();
  await say('hello @tester');
  await list.locator('.mention').getByText('VIP').waitFor();
  const colours = await list.locator('.talk-badge').evaluateAll((badges) => badges.map((badge) => getComputedStyle(badge).backgroundColor));
  assert.equal(new Set(colours).size, 3, 'host, level and VIP have a colour each');
  assert.ok(await page.locator('#talk-more svg').isVisible(), 'the button needs no emoji font');
  await fits('portrait', 844);
  assert.ok((await boxOf('#video')).height <= (await boxOf('.talk')).y, 'the chat is below a landscape stream');

  await box.focus();
  const sizes = { 'portrait-keyboard': [390, 480], 'small-keyboard': [320, 290], landscape: [844, 390], 'landscape-keyboard': [844, 150], desktop: [1280, 800] };
  for (const [name, [width = 0, height = 0]] of Object.entries(sizes)) {
    await page.setViewportSize({ width, height });
    await fits(name, height);
  }
  await api('POST', '/moderation', { action: 'delete', ids: [arabic.id] });
  await list.getByText('An earlier message').waitFor();

  await page.setViewportSize({ width: 390, height: 844 });
  await box.blur();
  await page.keyboard.press('d');
  await page.goto(`${edge}/watch/live/demo?lang=zh`);
  await page.getByPlaceholder('说点什么').waitFor();
  await page.getByText(/^\d+ 人在线$/).waitFor();
  assert.deepEqual(await page.locator('#danmaku').evaluate((layer) => [layer.hasAttribute('hidden'), layer.style.fontSize]), [true, '22px']);
  // Safari's keyboard covers the page: only the visual viewport shrinks.
  await page.evaluate(() => Object.defineProperty(visualViewport, 'height', { value: 480 })?.dispatchEvent(new Event('resize')));
  await fits('chinese-covered', 480);
  await usePortraitStream();
  await useOperatorsName();
  await useRoomList();
  assert.deepEqual(complaints.console.filter((text) => String(text).startsWith('uncaught')), []);
} catch (error) {
  console.error(await describeVideos(page));
  throw error;
} finally {
  publisher.kill();
  await close();
}
