/**
 * CEA-608 captions with LL-HLS and classic HLS, and their place among the controls.
 * Needs `tidewater dev` with `forward.allow_private=true`.
 *
 *     npm run e2e:captions -- http://127.0.0.1:8080 http://127.0.0.1:8081 [FOLDER FOR SCREENSHOTS]
 */
import assert from 'node:assert/strict';
import { keepControls, openBrowser } from './browser.mjs';
import { serveCaptions } from './flv-source.ts';

const [edge = '', admin = '', shots] = process.argv.slice(2);
const { page, close } = await openBrowser();
const sources = { cc: await serveCaptions('320x180'), tall: await serveCaptions('180x320') };
const FULL_ROWS = 'FRESH OOLONG TEA, 20% OFF TODAY,\nPICKED IN THE HILLS THIS SPRING.';

async function shows(text: string): Promise<void> {
  await page.waitForFunction((wanted) => document.getElementById('cues')?.textContent === wanted, text);
}

/** Runs in the page: which of captions, chat and controls overlap, with the controls of a recorded room. */
function overlaps(): string[] {
  for (const it of Array.from(document.querySelectorAll<HTMLElement>('#dvr, #dvr > *, #quality-holder'))) it.hidden = false;
  const controls = '#controls :is(button, a, input)';
  const pairs = [['#cues', `${controls}, #talk-scroll, #talk-form`], ['#talk-scroll, .talk-head button', controls]];
  const shown = (selector: string) => Array.from(document.querySelectorAll(selector)).filter((it) => it.checkVisibility());
  const meet = (a: DOMRect, b: DOMRect) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
  return pairs.flatMap(([these = '', those = '']) => shown(these).flatMap((a) =>
    shown(those).filter((b) => meet(a.getBoundingClientRect(), b.getBoundingClientRect())).map((b) => `${a.id}, ${b.id}`)));
}

/** Two full rows of captions are in the lower part of the video, and neither they nor the chat are covered. */
async function checkLayout(room: string, language: string): Promise<void> {
  await page.goto(`${edge}/watch/live/${room}?lang=${language}`);
  await keepControls(page);
  await shows('HELLO!');
  await page.$eval('video', (video, text) => {
    const track = video.textTracks[0]!;
    // A stream's next caption would change the layout while it is measured.
    track.addCue(new VTTCue(0, 1e6, text));
    track.addCue = () => undefined;
  }, FULL_ROWS);
  await shows(FULL_ROWS);
  for (const [width, height] of [[320, 480], [390, 844], [1280, 800]] as const) {
    const name = `captions-${room}-${language}-${width}`;
    await page.setViewportSize({ width, height });
    await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
    const found = await page.evaluate(overlaps);
    if (shots !== undefined) await page.screenshot({ path: `${shots}/${name}.png` });
    assert.deepEqual(found, [], name);
    const [cues, video] = await Promise.all(['#cues', '#video'].map((it) => page.locator(it).boundingBox()));
    assert.ok(cues && video && cues.y >= video.y, `${name}: captions are within the video`);
    assert.ok(video.y + video.height - (cues.y + cues.height) < 120, `${name}: captions are at the bottom`);
  }
}

try {
  for (const [room, { url }] of Object.entries(sources)) {
    await page.request.put(`${admin}/api/v1/rooms/live/${room}/source`, { data: { url, mode: 'always' } });
  }
  await page.goto(`${edge}/watch/live/cc`);
  await keepControls(page);
  const button = page.getByRole('button', { name: 'Captions' });
  await button.press('Enter');
  await shows('HELLO!');
  await shows('');
  await page.goto(`${edge}/watch/live/cc?protocol=hls`);
  await shows('HELLO!');
  await button.press('Enter');
  assert.equal(await page.$eval('video', (video) => video.textTracks[0]?.mode), 'hidden');
  await shows('');
  await button.press('Enter');

  for (let n = 0; n < 6; n++) {
    const data = { t: 'chat', c: `m${n}`, u: { id: 'u1', n: 'viewer' }, x: '这款茶多少钱？ How much is a pound of this tea?' };
    await page.request.post(`${admin}/api/v1/rooms/live/tall/messages`, { data });
  }
  for (const room of Object.keys(sources)) for (const language of ['en', 'zh']) await checkLayout(room, language);
} finally {
  for (const source of Object.values(sources)) source.close();
  await close();
}
