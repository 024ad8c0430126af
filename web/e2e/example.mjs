/**
 * Watches, talks and gives in the example's web page, as its users do.
 *
 *   node e2e/example.mjs http://127.0.0.1:3000 SESSION_OF_THE_HOST
 *
 * In: the example's back-end, with one live room. hls.js comes from node_modules in the place of its CDN, which the
 * hash in the page compares. Exit status 1 if something does not show, or a request fails.
 */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { openBrowser } from './browser.mjs';

const [, , backEnd, host] = process.argv;
assert.ok(backEnd, 'name the back-end');

const { page, complaints, close } = await openBrowser();
try {
  const body = await readFile(new URL('../node_modules/hls.js/dist/hls.min.js', import.meta.url));
  const headers = { 'access-control-allow-origin': '*', 'content-type': 'text/javascript' };
  await page.context().route(/^https:/, (route) => route.fulfill({ body, headers }));
  await page.goto(backEnd);
  await page.locator('#rooms a').click();
  await page.waitForFunction(() => document.querySelector('video').currentTime > 1);

  const lines = page.locator('#lines');
  const hostile = '<img src=x onerror="document.title=1">';
  await page.locator('#text').fill(hostile);
  await page.locator('#text').press('Enter');
  await lines.getByText(`Guest: ${hostile}`).waitFor();
  await page.locator('#rose').click();
  await lines.getByText('Guest gives 1 × rose').waitFor();
  await page.locator('#coins').getByText('990 coins left').waitFor();

  const start = async (activity) => {
    const answer = await fetch(`${backEnd}/activities`, { method: 'POST', headers: { authorization: `Bearer ${host}` }, body: JSON.stringify(activity) });
    assert.ok(answer.ok, await answer.text());
  };
  for (const [activity, button, ...results] of [
    [{ kind: 'draw', title: 'A teapot', seconds: 12 }, 'Take part · 0'],
    [{ kind: 'poll', title: 'Which tea?', options: ['Green', 'Black'] }, 'Black · 0', 'Black · 1'],
    [{ kind: 'product', title: 'Oolong', price: 90, stock: 3 }, 'Buy for 90 · 3 left', 'You bought Oolong', '2 left', '900 coins left'],
    [{ kind: 'packet', title: 'Red packet', coins: 88, shares: 1 }, 'Open · 1 left', 'You got 88 coins'],
  ]) {
    await start(activity);
    await page.getByRole('button', { name: button }).click();
    for (const result of results) await page.getByText(result).waitFor();
  }
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/shop.png`, fullPage: true });
  await lines.getByText('You won: A teapot').waitFor();
  // The first answer asks for a session.
  const unexpected = complaints.requests.filter((text) => text !== `401 ${backEnd}/enter`);
  assert.deepEqual({ unexpected, notice: await page.locator('#notice').textContent() }, { unexpected: [], notice: '' });
  assert.deepEqual(complaints.console.filter((text) => !text.includes('status of 401')), []);
} finally {
  await close();
}
