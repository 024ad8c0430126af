/** The back-end's own rules. Run by `node --test`; with a real Tidewater it is tested in `tests/`. */
import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { after, before, test } from 'node:test';

import { backend, isFromTidewater, open } from './server.mjs';

const [hookSecret, shopKey, sessionKey] = ['hook', 'shop', 'session'];
/** Orders of the gifts in the ledger. */
const ledger = [];
/** Events that the back-end has sent to rooms. */
const notices = new EventEmitter();
let tidewater, shop, isDown = false;

async function listen(handler) {
  const server = createServer(handler).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return { url: `http://127.0.0.1:${server.address().port}`, close: () => server.close() };
}

/** Answers as Tidewater's API does: used orders, and opened rooms. */
async function api(request, response) {
  if (isDown) {
    response.writeHead(503).end('{"code":"unavailable"}');
    notices.emit('refused');
    return;
  }
  if (request.url.endsWith('/messages')) notices.emit('notice', await json(request));
  const [, order] = request.url.split('/api/v1/orders/');
  const isUnknown = order !== undefined && !ledger.includes(order);
  response.writeHead(isUnknown ? 404 : 200, { 'content-type': 'application/json' });
  response.end(JSON.stringify(isUnknown ? { code: 'unknown_order' } : { push_url: 'rtmp://…' }));
}

before(async () => {
  tidewater = await listen(api);
  shop = await listen(backend({ api: tidewater.url, hookSecret, shopKey, sessionKey, settleEveryMs: 5 }));
});

after(() => {
  tidewater.close();
  shop.close();
});

async function call(method, path, session, body, headers = {}) {
  const answer = await fetch(shop.url + path, {
    method,
    headers: { authorization: `Bearer ${session}`, ...headers },
    body: typeof body === 'string' ? body : JSON.stringify(body),
  });
  return { status: answer.status, ...(await answer.json()) };
}

const signature = (secret, t, body) => createHmac('sha256', secret).update(`${t}.${body}`).digest('hex');

function hook(event) {
  const [t, body] = [Math.floor(Date.now() / 1000), JSON.stringify(event)];
  const header = { 'tidewater-signature': `t=${t},v1=${signature(hookSecret, t, body)}` };
  return call('POST', '/hooks', '', body, header);
}

const login = async () => (await call('POST', '/login', '', { name: 'Mei' })).session;

test('names that every object has are no gifts', async () => {
  const session = await login();
  for (const gift of ['toString', '__proto__', 'constructor', 'hasOwnProperty', null, ['rose'], {}]) {
    const answer = await call('POST', '/orders', session, { room: 'live/a', gift, count: 1 });
    assert.equal(answer.status, 400, String(JSON.stringify(gift)));
    assert.equal(answer.order, undefined);
  }
  assert.equal((await call('GET', '/wallet', session)).coins, 1000);
});

test('a gift that was not delivered is refunded unasked, once, after an outage too', { timeout: 20_000 }, async (t) => {
  const session = await login();
  const { room } = await call('POST', '/rooms', session, { title: 'Tea' });
  const buy = async () => open(shopKey, (await call('POST', '/orders', session, { room, gift: 'rose', count: 2 })).order);
  const [used, unused] = [await buy(), await buy()];
  ledger.push(used.id);
  assert.equal((await call('GET', '/wallet', session)).coins, 960, 'both may still be given');
  t.mock.method(console, 'error', () => undefined);
  isDown = true;
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() + 125_000 });
  await once(notices, 'refused');
  isDown = false;
  const [notice] = await once(notices, 'notice');
  assert.deepEqual([notice.to, notice.d.text], [unused.user, 'Your rose was not delivered: 20 coins refunded']);
  // The refund of a later order shows that further rounds have run.
  await call('POST', '/orders', session, { room, gift: 'rose', count: 1 });
  t.mock.timers.tick(125_000);
  await once(notices, 'notice');
  assert.equal((await call('GET', '/wallet', session)).coins, 980);
});

test('a room stays live while its encoder reconnects', async () => {
  const session = await login();
  const { room } = await call('POST', '/rooms', session, { title: 'Tea' });
  const push = (event, id) => hook({ event, room, session: id, node: 'o1', time: 1 });
  const isLive = async () => (await (await fetch(`${shop.url}/rooms`)).json()).some((live) => live.room === room);
  assert.equal((await push('on_publish', 'old')).allow, true);
  await push('on_publish', 'new');
  await push('on_unpublish', 'old');
  assert.equal(await isLive(), true);
  await push('on_unpublish', 'new');
  assert.equal(await isLive(), false);
  await push('on_publish', 'moved');
  await hook({ event: 'on_room_end', room, node: 'o2' });
  assert.equal(await isLive(), true);
  await hook({ event: 'on_room_end', room, node: 'o1' });
  assert.equal(await isLive(), false);
});

test('either of two signatures is enough', () => {
  const t = Math.floor(Date.now() / 1000);
  const header = `t=${t},v1=${signature('new', t, '{}')},v1=${signature('old', t, '{}')}`;
  for (const [secret, expected] of [['new', true], ['old', true], ['other', false]]) {
    assert.equal(isFromTidewater(secret, header, '{}'), expected);
  }
  assert.equal(isFromTidewater('new', `t=x,v1=${signature('new', 'x', '{}')}`, '{}'), false);
});
