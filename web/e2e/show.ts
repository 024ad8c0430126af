/**
 * A whole show (`show`), or the console's other work (`console`), in Chromium. Needs a new cluster that requires tokens
 * and keys, sells gifts, and has CHECKOUT_URL as `pages.checkout`. `SCREENSHOTS` names a folder for every view.
 *
 *     npm run e2e:show -- show|console ADMIN_URL ADMIN_TOKEN CHECKOUT_URL
 */
import assert from 'node:assert/strict';
import { openBrowser } from './browser.mjs';
import { manage } from './show/management.ts';
import { findings } from './show/visit.ts';
import { runShow } from './show/whole-show.ts';

const [scenario, admin = '', token = '', checkout = ''] = process.argv.slice(2);
const { page, close } = await openBrowser({ camera: true });
const uncaught: string[] = [];
page.context().on('weberror', (error) => uncaught.push(error.error().stack ?? ''));
try {
  await (scenario === 'show' ? runShow(page, admin, token, checkout) : manage(page, admin, token));
  assert.deepEqual([...uncaught, ...findings], []);
} catch (error) {
  for (const open of page.context().pages()) console.error(open.url(), await open.locator('body').ariaSnapshot());
  console.error(uncaught, findings);
  throw error;
} finally {
  await close();
}
