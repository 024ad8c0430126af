/**
 * Watches, talks and gives in the example's web page, as its users do.
 *
 *   node e2e/example.mjs http://127.0.0.1:3000 SESSION_OF_THE_HOST
 *
 * In: the example's back-end, with one live room. Exit status 1 if something does not show, or a request fails.
 */
import assert from 'node:assert/strict';
import { openBrowser } from './browser.mjs';

const [, , backEnd, host] = process.argv;
assert.ok(backEnd, 'name the back-end');

const { page, complaints, close } = await openBrowser();
try {
  const outside = [];
  page.on('request', (request) => /^https?:\/\/(?!127\.)/.test(request.url()) && outside.push(request.url()));
  await page.goto(backEnd);
  await page.locator('#rooms a').click();
  const room = page.frameLocator('tidewater-room iframe');
  await room.locator('#stage[data-state=playing]').waitFor();
  await room.getByRole('heading', { name: await page.title() }).waitFor();

  const lines = room.locator('#talk-list');
  const hostile = '<img src=x onerror="document.title=1">';
  await room.locator('#talk-text').fill(hostile);
  await room.locator('#talk-text').press('Enter');
  await lines.getByText(hostile).waitFor();
  await room.getByRole('button', { name: 'Emotes and gifts' }).click();
  await room.locator('#talk-gifts').getByRole('button', { name: 'rocket' }).click();
  await room.getByText('that costs 5000, and you have 1000').waitFor();
  await room.locator('#talk-gifts').getByRole('button', { name: 'rose' }).click();
  await lines.getByText('Thank you for 1 × rose').waitFor();
  await page.getByText('990 coins').waitFor();

  const start = async (activity) => {
    const answer = await fetch(`${backEnd}/activities`, { method: 'POST', headers: { authorization: `Bearer ${host}` }, body: JSON.stringify(activity) });
    assert.ok(answer.ok, await answer.text());
  };
  for (const [activity, button, ...results] of [
    [{ kind: 'draw', title: 'A teapot', seconds: 12 }, 'Take part'],
    [{ kind: 'poll', title: 'Which tea?', options: ['Green', 'Black'] }, 'Black', '100 %'],
    [{ kind: 'product', title: 'Oolong', price: 90, stock: 3 }, 'Buy', 'You bought Oolong', '2 left', '90 coins'],
    [{ kind: 'packet', title: 'Red packet', coins: 88, shares: 1 }, 'Open', 'You got 88 coins'],
  ]) {
    await start(activity);
    await room.locator('#talk-cards').getByRole('button', { name: button }).click();
    for (const result of results) await room.getByText(result).first().waitFor();
  }
  await page.getByText('988 coins').waitFor();
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/shop.png`, fullPage: true });
  await lines.getByText('You won: A teapot').waitFor();
  // The first response asks for a session, and the rocket was too expensive.
  const unexpected = complaints.requests.filter((text) => text !== `401 ${backEnd}/enter` && text !== `402 ${backEnd}/orders`);
  assert.deepEqual({ unexpected, outside, notice: await page.locator('#notice').textContent() }, { unexpected: [], outside: [], notice: '' });
  // Chromium remarks on the `autofocus` of closed dialogs in a frame.
  assert.deepEqual(complaints.console.filter((text) => !/status of 40[12]|Blocked autofocusing/.test(text)), []);
} finally {
  await close();
}
