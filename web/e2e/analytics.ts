/**
 * Reports, the health page and the console in Chromium (`pages`), or the player's figures against a probe's (`accuracy`).
 * Needs `tidewater dev --demo` with `auth.token_secret` and `analytics.interval=1s`.
 *
 *     npm run e2e:analytics -- pages|accuracy http://127.0.0.1:8080 http://127.0.0.1:8081 [FOLDER FOR SCREENSHOTS]
 */
import { openBrowser } from './browser.mjs';
import { compareQoe } from './qoe-accuracy.ts';

const [scenario, edge = '', admin = '', shots] = process.argv.slice(2);
const room = `${admin}/api/v1/rooms/live/demo`;
const { page, close } = await openBrowser();

async function shot(name: string): Promise<void> {
  if (shots !== undefined) await page.screenshot({ path: `${shots}/${name}.png` });
}

async function usePages(): Promise<void> {
  const host = (await (await page.request.put(room, { data: { user: 'host', role: 'host' } })).json()) as { token: string; health_url: string };
  await Promise.all([page.waitForResponse((response) => response.url().includes('/qoe/') && response.status() === 204), page.goto(`${edge}/watch/live/demo`)]);
  await page.request.post(`${room}/messages`, { data: { t: 'chat', c: '1', u: { id: 'bob', n: 'Bob', r: 'member' }, x: 'buy pills' } });
  await page.click('.talk-line.chat >> text=buy pills');
  await page.click('.talk-acts >> text=Report');
  await page.selectOption('#report-reason', 'fraud');
  await page.fill('#report-note', 'third time today');
  await shot('report');
  await page.click('text=Send report');
  await page.waitForSelector('text=Your report was sent.');

  await page.goto(`${edge}/watch/live/demo?token=${host.token}`);
  await page.waitForSelector('.talk-line.report >> text=third time today');
  await shot('moderator');
  await page.click('.talk-line.report >> text=Delete');
  await page.waitForSelector('#talk-list >> text=buy pills', { state: 'detached' });

  await page.goto(`${edge}/live/demo/health`);
  await page.waitForSelector('text=a token is required');
  await page.goto(host.health_url);
  await page.waitForSelector('#facts >> text=h264');
  await shot('health');

  await page.goto(`${admin}/console#moderation`);
  await page.locator('.cases li', { hasText: 'buy pills' }).filter({ hasText: 'third time today' }).waitFor();
  await page.goto(`${admin}/console#rooms/live/demo/figures`);
  await page.locator('.tiles div', { hasText: /Messages\s*1/ }).waitFor();
  await page.getByText('mean of').first().waitFor();
  await shot('console');
}

try {
  await (scenario === 'accuracy' ? compareQoe(page, edge, room) : usePages());
} finally {
  await close();
}
