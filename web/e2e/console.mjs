/**
 * The console against a real cluster: it shows links and a room that is live, and ends its stream only when told twice.
 * The node has no recording store.
 *
 * In: `node e2e/console.mjs http://admin app/name [screenshot.png]`. Out: exit 0, or what was not so.
 */
import { openBrowser } from './browser.mjs';

const [admin, room, picture] = process.argv.slice(2);
if (room === undefined) {
  console.error('usage: node e2e/console.mjs ADMIN_URL ROOM [screenshot.png]');
  process.exit(2);
}

const { page, complaints, close } = await openBrowser();
const patience = { timeout: 30_000 };
const body = (text) => page.waitForFunction((wanted) => document.querySelector('#detail-body')?.textContent?.includes(wanted), text, patience);
try {
  await page.goto(`${admin}/console`);
  await page.waitForFunction(() => /up$/.test(document.querySelector('#health')?.textContent ?? ''), null, patience);
  await page.locator('#links tr', { hasText: /\d ms/ }).first().waitFor(patience);
  const row = page.locator('#rooms tr', { hasText: room });
  await row.filter({ hasText: 'live' }).click(patience);
  await body('h264');
  if (picture !== undefined) await page.screenshot({ path: picture });
  await page.getByRole('button', { name: 'End stream…' }).click();
  await page.getByRole('button', { name: 'Leave it' }).click();
  await page.getByRole('button', { name: 'Forbid pushes…' }).click();
  await page.selectOption('#confirm-choice', '600');
  await page.getByRole('button', { name: 'Forbid pushes', exact: true }).click();
  await page.waitForSelector('#confirm', { state: 'hidden', ...patience });
  await body('nobody publishes');
  if (complaints.console.length > 0) throw new Error(complaints.console.join('\n'));
  await page.getByRole('link', { name: 'Recordings' }).click();
  await page.locator('#recordings-note', { hasText: 'has no recording store' }).waitFor(patience);
} finally {
  await close();
}
