/** The console without a stream: empty views, access, settings, scopes, Chinese, and a server that fails. */
import assert from 'node:assert/strict';
import type { Page } from 'playwright-core';
import { MARKUP, answer, copied, inspect, open, perform, see, signIn, tab } from './visit.ts';

const EMPTY_VIEWS = [
  [['Rooms'], 'No room is active.'],
  [['Moderation'], 'There is nothing to review.'],
  [['Figures'], 'No broadcast has ended in this period.'],
  [['Recordings'], 'has no recording store'],
  [['Access'], 'There are no publish keys.'],
  [['Cluster'], 'edge'],
  [['Cluster', 'Checks'], 'Finding'],
] as const;

export async function manage(page: Page, admin: string, token: string): Promise<void> {
  await signIn(page, admin, 'wrong');
  await page.getByRole('alert').waitFor();
  await inspect(page, 'sign-in');
  await signIn(page, admin, token);
  for (const [path, text] of EMPTY_VIEWS) {
    await open(page, ...path);
    await see(page.getByRole('main'), text);
    await inspect(page, `empty-${path.join('-').toLowerCase()}`);
  }
  await keys(page);
  await revocations(page);
  await settings(page);
  await roomSettings(page, admin);
  await streamSettings(page);
  await manyRooms(page, admin, token);
  await failures(page);
  await readOnly(page, admin);
  await page.getByRole('button', { name: '中文' }).click();
  await page.getByRole('navigation').getByRole('link', { name: '集群' }).click();
  await inspect(page, 'chinese');
}

async function keys(page: Page): Promise<void> {
  await open(page, 'Access');
  const refused = await answer(page, 'Create key…', { Room: 'no room' });
  await see(refused, 'A room is called app/name');
  await inspect(page, 'dialog-refused');
  await page.keyboard.press('Escape');
  assert.equal(await page.evaluate(() => document.activeElement?.textContent), 'Create key…');
  assert.match(await copied(await answer(page, 'Create key…', { Room: 'live/k' }), 'Push URL'), /^rtmp:.*\/live\/k\?token=/);
  await inspect(page, 'dialog-secret');
  await page.keyboard.press('Escape');
  await page.getByRole('row', { name: 'live/k' }).waitFor();
  await inspect(page, 'keys');
  await perform(page, 'Revoke…');
  await see(page, 'There are no publish keys.');
}

async function revocations(page: Page): Promise<void> {
  await tab(page, 'Tokens');
  await perform(page, 'Revoke tokens…', { 'User ID': 'bo', 'Reason': MARKUP });
  await see(page, MARKUP);
  await inspect(page, 'revocations');
  await perform(page, 'Lift…');
  await see(page, 'No token is revoked.');
  await tab(page, 'Visibility');
  await perform(page, 'Add rule…', { 'Room': 'shop/*', 'Who may watch': 'anybody' });
  await page.getByRole('row', { name: /shop\/\*.*anybody/ }).waitFor();
  await perform(page, 'Change…', { 'Who may watch': 'as its app or the cluster' });
  await see(page, 'There are no rules');
}

async function settings(page: Page): Promise<void> {
  await open(page, 'Cluster', 'Settings');
  await see(await answer(page, 'Set another key…', { Key: 'hls.windwo', Value: '9' }), 'hls.windwo');
  await page.keyboard.press('Escape');
  await perform(page, 'Set another key…', { Key: 'hls.window', Value: '9' });
  await page.getByRole('row', { name: /hls\.window 9 an operator/ }).waitFor();
  await inspect(page, 'cluster-settings');
}

/** A view has a URL, also for a room that is not active. */
async function roomSettings(page: Page, admin: string): Promise<void> {
  await page.goto(`${admin}/console#rooms/live/idle/settings`);
  await page.reload();
  const restrictions = page.getByRole('group', { name: 'Chat restrictions' });
  await perform(page, restrictions.getByRole('button'), { 'No links': true });
  await see(restrictions, 'No links');
  await perform(page, 'Set a key…', { Value: MARKUP });
  await page.getByRole('row', { name: MARKUP }).waitFor();
  await perform(page, 'Remove…');
  await see(page, 'The room has no keys.');
  await perform(page, 'Forbid pushes…', { Reason: MARKUP });
  await open(page, 'Moderation');
  await page.getByRole('row', { name: MARKUP }).waitFor();
  await perform(page, 'Allow pushes…');
  await see(page, 'Pushes are allowed to all rooms.');
  await page.goBack();
  await tab(page, 'Live');
  await see(page, 'No messages yet.');
  await inspect(page, 'empty-room');
}

/** The room has no stream and no viewer, so the server connects to neither URL. */
async function streamSettings(page: Page): Promise<void> {
  await tab(page, 'Settings');
  const [transcoding, source] = [page.getByRole('group', { name: 'Transcoding' }), page.getByRole('group', { name: 'Pull source' })];
  await perform(page, transcoding.getByRole('button'), { Transcoding: 'off' });
  await see(transcoding, /^off$/);
  await perform(page, 'Add target…', { 'Name': 'partner', 'Server': 'rtmp://127.0.0.1:9/app', 'Stream key': 'hidden-key' });
  const target = page.getByRole('row', { name: /partner.*127\.0\.0\.1:9/ });
  await target.waitFor();
  await perform(page, source.getByRole('button'), { URL: 'rtmp://127.0.0.1:9/app/hidden-name' });
  await see(source, 'while it has viewers');
  assert.doesNotMatch(await page.getByRole('main').innerText(), /hidden-/);
  await perform(page, source.getByRole('button', { name: 'Remove…' }));
  await see(source, 'none');
  await perform(page, target.getByRole('button'));
  await see(page, 'The room is not restreamed.');
  // The keyboard continues from where the row was.
  await page.keyboard.press('Tab');
  assert.equal(await page.evaluate(() => document.activeElement?.textContent), 'Set a key…');
}

async function manyRooms(page: Page, admin: string, token: string): Promise<void> {
  const request = { headers: { authorization: `Bearer ${token}` }, data: { open: true }, failOnStatusCode: true };
  for (let number = 100; number < 205; number += 1) await page.request.put(`${admin}/api/v1/rooms/shop/r${number}`, request);
  const shows = async (first: string, rooms: number): Promise<void> => {
    await page.locator(`.wall li:first-child:nth-last-child(${rooms})`, { hasText: first }).waitFor();
  };
  const search = async (text: string): Promise<void> => {
    await page.getByRole('searchbox').fill(text);
    await page.keyboard.press('Enter');
  };
  await page.goto(`${admin}/console#rooms?sort=name`);
  await search('shop/');
  await shows('shop/r100', 100);
  await page.getByRole('link', { name: 'Next page' }).click();
  await shows('shop/r200', 5);
  await search('shop/r15');
  await shows('shop/r150', 10);
  await search('shop/x');
  await see(page, 'No active room has such a name.');
}

async function failures(page: Page): Promise<void> {
  await open(page, 'Cluster');
  await see(page.getByRole('main'), 'edge');
  await page.route('**/api/v1/**', (route) => route.abort());
  await see(page, 'What you see is from before.');
  await see(page, 'State unknown');
  await inspect(page, 'failed-stale');
  await open(page, 'Access');
  await page.getByRole('alert').waitFor();
  await (await answer(page, 'Create key…', { Room: 'live/k' })).getByRole('alert').waitFor();
  await inspect(page, 'failed');
  await page.keyboard.press('Escape');
  await page.unrouteAll();
  await see(page, 'There are no publish keys.');
}

/** With the scope `read` alone, no view offers a change or sends a request that is refused. */
async function readOnly(page: Page, admin: string): Promise<void> {
  await open(page, 'Access', 'API tokens');
  const token = await copied(await answer(page, 'Create API token…', { Name: 'auditor' }), 'Token');
  await page.keyboard.press('Escape');
  await page.getByRole('row', { name: 'auditor' }).waitFor();
  await inspect(page, 'api-tokens');
  await page.getByRole('button', { name: 'Change token' }).click();
  await signIn(page, admin, token);
  const refused: string[] = [];
  page.on('response', (response) => response.status() === 403 && refused.push(response.url()));
  const rooms = ['', '/urls', '/moderation', '/settings', '/figures'].map((part) => `rooms/live/idle${part}`);
  for (const view of ['rooms', ...rooms, 'moderation', 'figures', 'access', 'access/tokens', 'access/api', 'access/visibility', 'cluster', 'cluster/checks', 'cluster/settings']) {
    await page.goto(`${admin}/console#${view}`);
    await page.getByRole('main').getByRole('heading', { level: 2 }).or(page.getByRole('search')).first().waitFor();
    await page.locator('p[aria-busy=true]').first().waitFor({ state: 'detached' });
    assert.deepEqual(await page.getByRole('button', { name: /…/ }).allInnerTexts(), [], view);
  }
  assert.deepEqual(refused, []);
}
