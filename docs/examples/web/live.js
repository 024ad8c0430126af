// @ts-check
/**
 * A shop's page with a live room. Open it with `?room=live/…`; without a room it lists who is live.
 *
 * `<tidewater-room>` has the player, the chat and the cards. Tokens and payments come from the app's own back-end
 * (docs/examples/backend), which also serves this page.
 */
// oxlint-disable-next-line import/no-unassigned-import -- It defines the element.
import './element.js';

/** Pause before the back-end is asked again. */
const RETRY_MS = 5000;
/** Refunds and prizes change the wallet without a request of this page. */
const WALLET_MS = 5000;

/** @param {string} id */
const element = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** A POST, or without `data` a GET. @param {string} path @param {object} [data] */
function send(path, data) {
  const headers = { authorization: `Bearer ${sessionStorage.getItem('session')}`, 'content-type': 'application/json' };
  return fetch(path, data === undefined ? { headers } : { method: 'POST', headers, body: JSON.stringify(data) });
}

/** The back-end's response; signs in when it is needed, and throws the back-end's error message.
 * @param {string} path @param {object} [data] */
async function ask(path, data) {
  let response = await send(path, data);
  if (response.status === 401) {
    const signedIn = await send('/login', { name: 'Guest' });
    sessionStorage.setItem('session', (await signedIn.json()).session);
    response = await send(path, data);
  }
  const json = await response.json();
  if (!response.ok) throw new Error(json.error);
  if (json.coins !== undefined) element('coins').textContent = `${json.coins} coins`;
  return json;
}

/** @param {string} room */
async function enter(room) {
  try {
    const { title, ws, token } = await ask('/enter', { room });
    const view = /** @type {HTMLElementTagNameMap['tidewater-room']} */ (document.querySelector('tidewater-room'));
    const edge = ws.replace(/^ws/, 'http').replace(/\/ws$/, '');
    for (const [name, value] of Object.entries({ edge, room, token, title })) view.setAttribute(name, value);
    view.handlers = {
      renew: async () => (await ask('/enter', { room })).token,
      order: async ({ gift, count }) => (await ask('/orders', { room, gift, count })).order,
      buy: ({ id }) => ask('/buy', { id }),
    };
    view.hidden = false;
    document.title = title;
    element('notice').textContent = '';
    showWallet();
  } catch (error) {
    element('notice').textContent = `${error}. Trying again in ${RETRY_MS / 1000} s.`;
    setTimeout(() => void enter(room), RETRY_MS);
  }
}

function showWallet() {
  void ask('/wallet').catch(console.error).finally(() => setTimeout(showWallet, WALLET_MS));
}

async function list() {
  const rooms = await ask('/rooms');
  if (rooms.length === 0) element('notice').textContent = 'Nobody is live.';
  for (const { room, title } of rooms) {
    const [entry, link] = [document.createElement('li'), document.createElement('a')];
    link.href = `?${new URLSearchParams({ room })}`;
    link.textContent = title;
    entry.append(link);
    element('rooms').append(entry);
  }
}

const room = new URLSearchParams(location.search).get('room');
await (room === null ? list() : enter(room));
