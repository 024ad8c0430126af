// @ts-check
/**
 * A live room in a web page: the stream, and cards, chat, gifts and likes below it. Open it with `?room=live/…`; without a
 * room it lists who is live.
 *
 * What is played and who may talk comes from the app's own back-end (docs/examples/backend), which also serves this
 * page. Names and messages are set as text, never as HTML, so that none of them can run a script.
 */
import { play } from './player.js';
import { RoomClient, followNetwork, reasonOf } from './room.js';

/** Lines kept on the screen. */
const MAX_LINES = 100;
/** Pause before the back-end is asked again. */
const RETRY_MS = 5000;
/** Reasons for people why something was not taken. @type {Record<string, string>} */
const WHY = {
  slow_mode: 'Not so fast', rate_limited: 'Not so fast', duplicate: 'You did that already', filtered: 'Some words are not welcome',
  muted: 'You are muted', forbidden: 'You may not talk here', too_long: 'That is too long', bad_order: 'The gift was not paid',
  exhausted: 'All gone', unauthorised: 'That is closed', unknown_counter: 'That is over',
};

/** @param {string} id */
const element = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @param {string} id @param {string | number} text */
function write(id, text) {
  element(id).textContent = String(text);
}

/** A POST, or without `data` a GET. @param {string} path @param {object} [data] */
function send(path, data) {
  const headers = { authorization: `Bearer ${sessionStorage.getItem('session')}`, 'content-type': 'application/json' };
  return fetch(path, data === undefined ? { headers } : { method: 'POST', headers, body: JSON.stringify(data) });
}

/** The back-end's response; signs in when it is needed, and throws what the back-end says is wrong.
 * @param {string} path @param {object} [data] */
async function ask(path, data) {
  let answer = await send(path, data);
  if (answer.status === 401) {
    const signedIn = await send('/login', { name: 'Guest' });
    sessionStorage.setItem('session', (await signedIn.json()).session);
    answer = await send(path, data);
  }
  const json = await answer.json();
  if (!answer.ok) throw new Error(json.error);
  return json;
}

/** @param {{ ok: boolean, code?: string }} answer */
function explain({ ok, code = '' }, more = '') {
  if (!ok && code !== 'held') write('notice', (WHY[code] ?? 'Try again in a moment') + more);
}

function showWallet() {
  ask('/wallet').then(({ coins }) => write('coins', `· ${coins} coins left`), console.error);
}

/** The room's named counters. @type {Record<string, { v: number, by?: Record<string, number> }>} */
let counters = {};
/** One for each button of a card: writes its count. @type {(() => void)[]} */
let labels = [];

/** Shows the keys `card.…` of the room. @param {InstanceType<typeof RoomClient>} client @param {Map<string, string>} keys */
function showCards(client, keys) {
  labels = [];
  element('cards').replaceChildren();
  for (const [key, value] of keys) {
    if (!key.startsWith('card.')) continue;
    /** @type {import('../backend/activities.mjs').Card} */
    const { id, kind, title, max, buttons } = JSON.parse(value);
    const card = element('cards').appendChild(document.createElement('fieldset'));
    card.className = kind;
    card.appendChild(document.createElement('legend')).textContent = title;
    for (const { label, option } of buttons) {
      const button = card.appendChild(document.createElement('button'));
      button.onclick = () => (kind === 'product' ? buy(id) : client.count(id, option).then(explain));
      labels.push(() => {
        const count = (option === undefined ? counters[id]?.v : counters[id]?.by?.[option]) ?? 0;
        button.textContent = `${label} · ${max === undefined ? count : `${max - count} left`}`;
      });
    }
  }
  labels.forEach((update) => update());
}

/** @param {string} id */
function buy(id) {
  return ask('/buy', { id }).then(({ coins }) => write('coins', `· ${coins} coins left`), (error) => write('notice', error.message));
}

/** Lines on the screen by id, the oldest first. @type {Map<string, { line: HTMLElement, uid?: string }>} */
const lines = new Map();

/** @param {string} id */
function remove(id) {
  lines.get(id)?.line.remove();
  lines.delete(id);
}

/** Shows new lines of chat and gifts, and removes what a moderator takes back. @param {readonly any[]} items */
function show(items) {
  for (const item of items) {
    if (item.t === 'del') item.ids.forEach(remove);
    if (item.t === 'clear') for (const [id, { uid }] of lines) if (uid === item.uid) remove(id);
    // Only events of the back-end have no user.
    const isNotice = item.t === 'app' && item.k === 'notice' && item.u === undefined;
    // A notice for this user alone may report a refund or a prize.
    if (isNotice && item.to !== undefined) showWallet();
    if (item.t !== 'chat' && item.t !== 'gift' && !isNotice) continue;
    // Gifts in a row are one line, which counts on.
    const id = item.combo ?? item.id;
    remove(id);
    const [line, name] = [document.createElement('li'), document.createElement('b')];
    name.textContent = isNotice ? 'Shop' : (item.u?.n ?? 'Guest');
    line.append(name, item.t !== 'gift' ? `: ${item.x ?? item.d.text}` : ` gives ${item.n} × ${item.g}`);
    element('lines').append(line);
    lines.set(id, { line, uid: item.u?.id });
    if (lines.size > MAX_LINES) remove([...lines.keys()][0] ?? '');
    element('lines').scrollTop = element('lines').scrollHeight;
  }
}

/** @param {string} room @param {{ ws: string, token: string }} entered */
function connect(room, { ws, token }) {
  const edge = ws.replace(/^ws/, 'http').replace(/\/ws$/, '');
  const player = play(element('video'), { edge, room, token });
  /** @type {InstanceType<typeof RoomClient>} */
  const client = new RoomClient({
    edges: [edge],
    room,
    token,
    async renew() {
      const entered = await ask('/enter', { room });
      player.renewToken(entered.token);
      return entered.token;
    },
    events: {
      keys: (/** @type {Map<string, string>} */ keys) => showCards(client, keys),
      namedCounters(/** @type {typeof counters} */ all) {
        counters = all;
        labels.forEach((update) => update());
      },
      welcome(/** @type {any} */ { state }) {
        write('notice', '');
        if (!state) return;
        // The room anew, with what was shown before.
        [...lines.keys()].forEach(remove);
        show(state.chat);
      },
      items: show,
      counters(/** @type {any} */ { on, like }) {
        write('online', on);
        write('likes', like);
      },
      lost(/** @type {number | null} */ retryInMs, /** @type {number} */ code, /** @type {'socket' | 'http'} */ way) {
        const until = retryInMs === null ? null : Date.now() + retryInMs;
        write('notice', reasonOf({ until, code, way, isOffline: !navigator.onLine }));
      },
    },
  });
  followNetwork(client);
  client.start();
  return client;
}

/** Lets the viewer talk, like and give. @param {string} room @param {ReturnType<typeof connect>} client */
function listen(room, client) {
  const input = /** @type {HTMLInputElement} */ (element('text'));
  element('chat').onsubmit = async (event) => {
    event.preventDefault();
    const text = input.value.trim();
    input.value = '';
    if (text !== '') explain(await client.chat(text));
  };
  element('like').onclick = () => client.like();
  // Paid at the back-end first; the signed order goes with the gift.
  element('rose').onclick = async () => {
    try {
      const { order, coins } = await ask('/orders', { room, gift: 'rose', count: 1 });
      write('coins', `· ${coins} coins left`);
      explain(await client.gift('rose', 1, order), '. Your coins will be refunded');
    } catch (error) {
      write('notice', String(error));
    }
  };
}

/** @param {string} room */
async function enter(room) {
  try {
    const entered = await ask('/enter', { room });
    write('title', entered.title);
    listen(room, connect(room, entered));
  } catch (error) {
    write('notice', `${error}. Trying again in ${RETRY_MS / 1000} s.`);
    setTimeout(() => enter(room), RETRY_MS);
  }
}

async function list() {
  for (const { room, title } of await (await fetch('/rooms')).json()) {
    const [entry, link] = [document.createElement('li'), document.createElement('a')];
    link.href = `?${new URLSearchParams({ room })}`;
    link.textContent = title;
    entry.append(link);
    element('rooms').append(entry);
  }
}

const room = new URLSearchParams(location.search).get('room');
element(room === null ? 'rooms' : 'room').hidden = false;
await (room === null ? list() : enter(room));
