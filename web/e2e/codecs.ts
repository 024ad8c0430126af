/**
 * An H.265 room in a browser without that decoder: the explanation, and video once a rendition appears. Needs
 * `tidewater dev` with `record.store=file`, `forward.allow_private=true` and `transcode.ladder=144p`.
 *
 *     npm run e2e:codecs -- http://127.0.0.1:8080 http://127.0.0.1:8081 [FOLDER FOR SCREENSHOTS]
 */
import assert from 'node:assert/strict';
import { openBrowser } from './browser.mjs';
import { serveH265 } from './flv-source.ts';

const [edge = '', admin = '', shots] = process.argv.slice(2);
const EXPLANATION = 'Your browser cannot decode H.265 video.';
const { page, close } = await openBrowser();
const source = await serveH265();

async function put(path: string, data: object): Promise<void> {
  const response = await page.request.put(`${admin}/api/v1/rooms/live/hevc/${path}`, { data });
  assert.ok(response.ok(), await response.text());
}

try {
  await put('transcoding', { enabled: false });
  await put('source', { url: source.url, mode: 'always' });
  const tabs = { llhls: page, flv: await page.context().newPage() };
  for (const [protocol, tab] of Object.entries(tabs)) {
    await tab.goto(`${edge}/watch/live/hevc?protocol=${protocol}`);
    await tab.locator('#card', { hasText: EXPLANATION }).waitFor();
  }
  if (shots !== undefined) await page.screenshot({ path: `${shots}/no-decoder.png` });
  await put('transcoding', { enabled: true });
  for (const tab of Object.values(tabs)) {
    await tab.waitForFunction(() => window.tidewater?.stats().state === 'playing');
    assert.equal(await tab.evaluate(() => window.tidewater?.stats().height), 144);
  }
  for (const [enabled, pill] of [[false, 'Waiting'], [true, 'Live']] as const) {
    await put('transcoding', { enabled });
    for (const tab of Object.values(tabs)) await tab.locator('#pill', { hasText: pill }).waitFor();
    if (shots !== undefined) await page.screenshot({ path: `${shots}/rendition-${pill}.png` });
  }
  await tabs.flv.reload();
  await tabs.flv.waitForFunction(() => window.tidewater?.stats().height === 144);

  await page.waitForFunction(() => Number(document.querySelector<HTMLInputElement>('#dvr-range')?.min) <= -6_000);
  await page.locator('#dvr-range').press('Home');
  await page.locator('#dvr-offset', { hasText: EXPLANATION }).waitFor();
  const status = await page.request.get(`${edge}/live/hevc/recording.json`);
  const { dvr } = (await status.json()) as { dvr: { broadcast: number } };
  await page.goto(`${edge}/live/hevc/replay?broadcast=${dvr.broadcast}&lang=zh`);
  await page.locator('#note', { hasText: '你的浏览器无法解码 H.265 视频。' }).waitFor();
} finally {
  source.close();
  await close();
}
