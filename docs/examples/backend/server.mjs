/**
 * A small back-end of a live app on Tidewater. No dependencies: Node 26 or newer, `node server.mjs`.
 *
 * In: calls of the app, and Tidewater's webhooks. Out: where to push, watch and talk, each with what lets this
 * user in; signed orders for gifts. The app never sees the API's token: only this process does.
 *
 * Kept in memory, so that it can be read in one go: put `live`, `wallets` and `orders` into your database.
 */
import { createHmac, randomUUID, timingSafeEqual } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { pathToFileURL } from 'node:url';
import { Activities, Refused } from './activities.mjs';

/** What a gift costs, in your smallest unit. A Map: an object also has `toString` and `__proto__`. */
const PRICES = new Map([['heart', 1], ['rose', 10], ['rocket', 5000]]);
/** What a new user may spend. Yours come from a payment. */
const WELCOME_COINS = 1000;
/** How long a session of the app lasts, and how long an order may be used, in seconds. */
const SESSION_S = 30 * 86_400;
const ORDER_S = 60;
/** A gift sent in the last moment may reach the ledger this much after its order has expired, in seconds. */
const LEDGER_DELAY_S = 60;
/** How often expired orders are settled. */
const SETTLE_EVERY_MS = 5000;
/** Webhooks older than this are repeats of somebody who listened. */
const HOOK_AGE_S = 300;
const MAX_BODY_BYTES = 64 * 1024;
/** The web page. From here it may ask this back-end; pages of other sites may not. */
const PAGE = new URL('../web/', import.meta.url);
const PAGE_FILES = new Map([
  ['/', ['index.html', 'text/html']],
  ['/live.css', ['live.css', 'text/css']],
  ['/live.js', ['live.js', 'text/javascript']],
  ['/element.js', ['element.js', 'text/javascript']],
]);

const now = () => Math.floor(Date.now() / 1000);
const mac = (key, text) => createHmac('sha256', key).update(text).digest();
const encode = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');

/** `payload.tag`, which only a holder of `key` can make. Sessions and orders have the same form. */
export function sign(key, value) {
  const payload = encode(value);
  return `${payload}.${mac(key, payload).toString('base64url')}`;
}

function same(one, other) {
  return one.length === other.length && timingSafeEqual(one, other);
}

/** What was signed, or null. */
export function open(key, text) {
  const [payload = '', tag = ''] = String(text).split('.');
  if (!same(mac(key, payload), Buffer.from(tag, 'base64url'))) return null;
  const value = JSON.parse(Buffer.from(payload, 'base64url'));
  return value.exp > now() ? value : null;
}

/** Whether a webhook comes from Tidewater: `t=TIME,v1=HEX`, the HMAC of the time, a dot and the body. */
export function isFromTidewater(secret, header, body) {
  const parts = String(header).split(',').map((part) => part.split('='));
  const t = parts.find(([key]) => key === 't')?.[1];
  if (!t || !(Math.abs(now() - Number(t)) <= HOOK_AGE_S)) return false;
  const expected = mac(secret, `${t}.${body}`);
  // While the secret is changed there are two signatures.
  return parts.some(([key, tag]) => key === 'v1' && same(expected, Buffer.from(tag ?? '', 'hex')));
}

/** The back-end as a request handler. */
export function backend({ api, apiToken, hookSecret, shopKey, sessionKey, settleEveryMs = SETTLE_EVERY_MS }) {
  const live = new Map(); // room → { since, session, node } of its push
  const wallets = new Map(); // user → coins
  const titles = new Map(); // room → what its host calls it
  const orders = new Map(); // id → an order that is paid, and not yet known to be used
  const activities = new Activities(tidewater, credit);
  settleLater();

  /** Changes a wallet, and returns what is in it then. */
  function credit(user, amount) {
    const coins = wallets.get(user) ?? 0;
    if (coins + amount < 0) throw new Refused(402, `that costs ${-amount}, and you have ${coins}`);
    wallets.set(user, coins + amount);
    return coins + amount;
  }

  /** Asks Tidewater. Its errors are problem documents, whose detail says what to do. */
  async function tidewater(method, path, body) {
    const headers = { 'content-type': 'application/json' };
    if (apiToken) headers.authorization = `Bearer ${apiToken}`;
    const answer = await fetch(new URL(path, api), { method, headers, body: JSON.stringify(body) });
    const json = answer.status === 204 ? null : await answer.json();
    if (!answer.ok) throw new Refused(502, `Tidewater: ${json.detail}`, json.code);
    return json;
  }

  /** Who calls. In a mini program, exchange the code of `wx.login` for the openid in `login` below. */
  function user(request) {
    const session = open(sessionKey, String(request.headers.authorization).replace(/^Bearer /, ''));
    if (session === null) throw new Refused(401, 'sign in first: POST /login');
    return session;
  }

  /** Whether the ledger has a gift for an order. */
  function isUsed({ id }) {
    const unknown = (error) => (error.code === 'unknown_order' ? false : Promise.reject(error));
    return tidewater('GET', `/api/v1/orders/${id}`).then(() => true, unknown);
  }

  /**
   * Refunds the orders that have expired without a gift, because it was refused or never sent. A client's word that its
   * gift was refused is not enough: until the order expires, the client can still use it.
   */
  async function settle() {
    for (const order of orders.values()) {
      if (order.exp + LEDGER_DELAY_S >= now()) continue;
      const used = await isUsed(order);
      if (!orders.delete(order.id) || used) continue;
      credit(order.user, order.value);
      const text = `Your ${order.gift} was not delivered: ${order.value} coins refunded`;
      if (titles.has(order.room)) activities.notice(order.room, `refund-${order.id}`, text, order.user).catch(console.error);
    }
  }

  /** While Tidewater is unavailable, orders stay on the list for the next round. */
  function settleLater() {
    setTimeout(() => settle().catch(console.error).then(settleLater), settleEveryMs).unref();
  }

  const routes = {
    /** A session for a name. Replace this with your own way to know people. */
    'POST /login': async (_, { name }) => {
      if (typeof name !== 'string' || !/^.{1,32}$/u.test(name)) throw new Refused(400, 'name: 1 to 32 characters');
      const id = randomUUID();
      wallets.set(id, WELCOME_COINS);
      return { id, coins: WELCOME_COINS, session: sign(sessionKey, { id, name, exp: now() + SESSION_S }) };
    },

    /** The caller's own room, with everything a streamer needs. Ask as often as you like. */
    'POST /rooms': async (request, { title }) => {
      const { id, name } = user(request);
      const room = `live/${id}`;
      const opened = await tidewater('PUT', `/api/v1/rooms/${room}`, { user: id, name, role: 'host', open: true });
      titles.set(room, String(title ?? name).slice(0, 80));
      // The watch page, the room list and the console show these keys.
      for (const [key, value] of [['title', titles.get(room)], ['host', name]]) {
        await activities.call('POST', room, 'moderation', { action: 'set', key, value });
      }
      const { push_url, obs, play, ws, token } = opened;
      return { room, push_url, obs, play, ws, token };
    },

    /** Who is live, the newest first. */
    'GET /rooms': async () =>
      [...live].map(([room, { since }]) => ({ room, since, title: titles.get(room) })).reverse(),

    /** What lets the caller watch a room and talk there. */
    'POST /enter': async (request, { room }) => {
      const { id, name } = user(request);
      if (!titles.has(room)) throw new Refused(404, 'there is no such room');
      const { play, ws, token, expires_unix_s } = await tidewater('PUT', `/api/v1/rooms/${room}`, { user: id, name });
      return { room, title: titles.get(room), play, ws, token, expires_unix_s };
    },

    /** Takes the coins and signs an order, which the app sends with its gift. */
    'POST /orders': async (request, { room, gift, count }) => {
      const { id } = user(request);
      const price = PRICES.get(gift);
      if (price === undefined || !Number.isInteger(count) || count < 1) throw new Refused(400, 'no such gift');
      const value = price * count;
      const coins = credit(id, -value);
      const order = { id: randomUUID(), room, user: id, gift, count, value, exp: now() + ORDER_S };
      orders.set(order.id, order);
      return { order: sign(shopKey, order), coins };
    },

    /** Starts a poll, a product card, a red packet or a lucky draw in the caller's own room. */
    'POST /activities': async (request, wanted) => {
      const { id } = user(request);
      return activities.start(`live/${id}`, id, wanted);
    },

    /** Buys one of the product on a card. */
    'POST /buy': async (request, { id }) => activities.buy(user(request).id, id),

    /** What the caller may spend. */
    'GET /wallet': async (request) => ({ coins: wallets.get(user(request).id) ?? 0 }),

    /** Tidewater asks whether a push may begin, and tells what happens. */
    'POST /hooks': async (request, event, body) => {
      if (!isFromTidewater(hookSecret, request.headers['tidewater-signature'], body)) {
        throw new Refused(401, 'this is not signed by Tidewater');
      }
      switch (event.event) {
        case 'on_publish':
          if (!titles.has(event.room)) return { allow: false, reason: 'open the room in the app first' };
          // Taken off first, so that the newest is the last.
          live.delete(event.room);
          live.set(event.room, { since: event.time, session: event.session, node: event.node });
          break;
        // An encoder that reconnects begins its new push before the old one has ended: only the end of the push
        // on the list takes the room off it.
        case 'on_unpublish':
          if (live.get(event.room)?.session === event.session) live.delete(event.room);
          break;
        case 'on_gift': {
          const { id, order, count, gift } = event.detail;
          orders.delete(order);
          activities.notice(event.room, id, `Thank you for ${count} × ${gift}`, event.user).catch(console.error);
          break;
        }
        case 'on_moderation':
          if (event.detail.action !== 'mute') break;
          activities.notice(event.room, event.id, 'A moderator has muted you', event.detail.target.split(' ')[0]).catch(console.error);
          break;
        case 'on_room_end':
          if (live.get(event.room)?.node === event.node) live.delete(event.room);
          break;
      }
      return { allow: true };
    },
  };

  return async (request, response) => {
    const send = (status, value) => {
      response.writeHead(status, { 'content-type': 'application/json', 'cache-control': 'no-store' });
      response.end(JSON.stringify(value));
    };
    try {
      const path = request.url?.split('?')[0];
      const [file, type] = (request.method === 'GET' && PAGE_FILES.get(path)) || [];
      if (file !== undefined) {
        const text = await readFile(new URL(file, PAGE));
        response.writeHead(200, { 'content-type': `${type}; charset=utf-8`, 'cache-control': 'no-cache' });
        response.end(text);
        return;
      }
      const route = routes[`${request.method} ${path}`];
      if (route === undefined) throw new Refused(404, 'there is nothing here');
      const body = await read(request);
      send(200, await route(request, parse(body), body));
    } catch (error) {
      if (!(error instanceof Refused)) console.error(error);
      send(error.status ?? 500, { error: error instanceof Refused ? error.message : 'something went wrong' });
    }
  };
}

async function read(request) {
  const chunks = [];
  let length = 0;
  for await (const chunk of request) {
    length += chunk.length;
    if (length > MAX_BODY_BYTES) throw new Refused(413, 'too long');
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}

function parse(body) {
  if (body === '') return {};
  try {
    const value = JSON.parse(body);
    if (value !== null && typeof value === 'object') return value;
  } catch {
    // Said below, as for JSON that is no object.
  }
  throw new Refused(400, 'send a JSON object');
}

/** From the environment, so that no secret stands in a process list. */
function settings(environment) {
  const needed = (name) => environment[name] ?? fail(`set ${name}`);
  return {
    api: environment.TIDEWATER_API ?? 'http://127.0.0.1:8081',
    apiToken: environment.TIDEWATER_TOKEN,
    hookSecret: needed('HOOK_SECRET'),
    shopKey: needed('SHOP_KEY'),
    sessionKey: needed('SESSION_KEY'),
  };
}

function fail(why) {
  console.error(why);
  process.exit(2);
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? '').href) {
  const [port, host] = [Number(process.env.PORT ?? 3000), process.env.HOST ?? '127.0.0.1'];
  const server = createServer(backend(settings(process.env)));
  server.listen(port, host, () => console.log(`listening on http://${host}:${server.address().port}`));
}
