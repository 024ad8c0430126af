// @ts-check
/** Uses the player page on a phone. `SCREENSHOTS=DIR` keeps a picture of each layout. */
import assert from 'node:assert/strict';
import { api, edge } from './api.mjs';
import { openBrowser } from './browser.mjs';

const { page, complaints, close } = await openBrowser({ phone: true });
const [list, box] = [page.locator('#talk-list'), page.locator('#talk-text')];
/** @param {string} name */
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
  await fits('portrait', 844);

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
  assert.deepEqual(complaints.console.filter((text) => String(text).startsWith('uncaught')), []);
} finally {
  await close();
}
