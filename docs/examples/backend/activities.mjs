// @ts-check
/**
 * A poll, a product card, a red packet and a lucky draw (docs/chat/app-events.md).
 *
 * Each is a named counter, which decides who is counted, and a key `card.ID`, which pages show while it lasts.
 * Results go out as events. Members vote and claim at their edge: no request of theirs comes here but a purchase.
 */
import { randomInt, randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';

/** Pause between two looks at a red packet, and before a call is repeated. */
const PAUSE_MS = 500;
/** Attempts of a call while a room moves. */
const ATTEMPTS = 60;
/** Seconds for which a counter outlives its card, and for which a notice waits for its recipient. */
const KEPT_S = 300;

export class Refused extends Error {
  /** @param {number} status @param {string} message @param {string} [code] Tidewater's, if it refused. */
  constructor(status, message, code) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

/** @param {string} name @param {unknown} value @param {number} least @param {number} most */
function integer(name, value, least, most) {
  if (typeof value === 'number' && Number.isInteger(value) && value >= least && value <= most) return value;
  throw new Refused(400, `${name}: from ${least} to ${most}`);
}

/** Random amounts of at least 1 that add up to `coins`. @param {number} coins @param {number} shares */
function split(coins, shares) {
  const cuts = new Set([0, coins]);
  while (cuts.size <= shares) cuts.add(randomInt(coins));
  const sorted = [...cuts].sort((a, b) => a - b);
  return sorted.slice(1).map((cut, at) => cut - (sorted[at] ?? 0));
}

/** @typedef {{ id: string, kind: string, title: string, price?: string, max?: number, buttons?: { label: string, option?: string }[] }} Card */
/** @typedef {{ id: string, room: string, host: string, title: string, seconds: number }} Activity */

export class Activities {
  /** Products on offer, by the ids of their cards. @type {Map<string, Activity & { price: number }>} */
  products = new Map();

  /**
   * @param {(method: string, path: string, body?: object) => Promise<any>} tidewater
   * @param {(user: string, coins: number) => number} credit Changes a wallet; throws if it has too little.
   */
  constructor(tidewater, credit) {
    this.tidewater = tidewater;
    this.credit = credit;
  }

  /** @param {string} room @param {string} host @param {Record<string, unknown>} wanted */
  async start(room, host, { kind, title = kind, seconds = 60, options, price, stock, coins, shares }) {
    const activity = { id: randomUUID(), room, host, title: String(title).slice(0, 80), seconds: integer('seconds', seconds, 1, 3600) };
    if (kind === 'poll') await this.poll(activity, Array.isArray(options) ? options.map(String) : []);
    else if (kind === 'product') await this.product(activity, integer('price', price, 1, 1e6), integer('stock', stock, 1, 1e6));
    else if (kind === 'packet') await this.packet(activity, integer('shares', shares, 1, 500), integer('coins', coins, Number(shares), 1e6));
    else if (kind === 'draw') await this.draw(activity);
    else throw new Refused(400, 'kind: poll, product, packet or draw');
    return { id: activity.id };
  }

  /** @param {Activity} activity @param {string[]} labels */
  async poll(activity, labels) {
    integer('number of options', labels.length, 2, 16);
    const buttons = labels.map((label, at) => ({ label, option: String(at) }));
    const close = await this.open(activity, { kind: 'poll', buttons }, { options: buttons.map(({ option }) => option) });
    after(activity.seconds, async () => {
      const { options } = await close();
      await this.notice(activity.room, activity.id, `${activity.title} ${labels.map((label, at) => `${label}: ${options[at]}`).join(', ')}`);
    });
  }

  /** @param {Activity} activity @param {number} price @param {number} max */
  async product(activity, price, max) {
    this.products.set(activity.id, { ...activity, price });
    after(activity.seconds, async () => void this.products.delete(activity.id));
    await this.open(activity, { kind: 'product', max, price: `${price} coins` }, { open_to: 'api', once: false });
  }

  /** The counter keeps the shop from selling more than it has. @param {string} user @param {string} id */
  async buy(user, id) {
    const product = this.products.get(id);
    if (product === undefined) throw new Refused(404, 'this offer has ended');
    const [c, coins] = [randomUUID(), this.credit(user, -product.price)];
    await this.call('POST', product.room, 'messages', { t: 'count', c, k: id, u: { id: user } }).catch((error) => {
      this.credit(user, product.price);
      throw error.code === 'exhausted' ? new Refused(409, 'sold out') : error;
    });
    await this.notice(product.room, c, `You bought ${product.title}`, user).catch(console.error);
    return { coins };
  }

  /** Entry n of the counter has share n; the rest goes back to the host. @param {Activity} activity @param {number} max @param {number} coins */
  async packet(activity, max, coins) {
    const { id, room, host, seconds } = activity;
    const [amounts, end] = [split(coins, max), Date.now() + seconds * 1000];
    this.credit(host, -coins);
    const close = await this.open(activity, { kind: 'packet', max, buttons: [{ label: 'Open' }] }).catch((error) => {
      this.credit(host, coins);
      throw error;
    });
    const pay = async () => {
      for (const { user, number } of (await this.call('GET', room, `counters/${id}/entries?after=${max - amounts.length}`)).entries) {
        const amount = amounts.shift() ?? 0;
        this.credit(user, amount);
        await this.notice(room, `${id}-${number}`, `You got ${amount} coins`, user).catch(console.error);
      }
    };
    after(0, async () => {
      // A failed look must not end the job, which owes the host the rest.
      while (amounts.length > 0 && Date.now() < end) await sleep(PAUSE_MS).then(pay).catch(console.error);
      await close();
      await pay();
      for (const amount of amounts) this.credit(host, amount);
    });
  }

  /** @param {Activity} activity */
  async draw(activity) {
    const { id, room, title } = activity;
    const close = await this.open(activity, { kind: 'draw', buttons: [{ label: 'Take part' }] });
    after(activity.seconds, async () => {
      const { value } = await close();
      if (value === 0) return;
      const [winner] = (await this.call('GET', room, `counters/${id}/entries?limit=1&after=${randomInt(value)}`)).entries;
      await this.notice(room, id, `${title}: ticket ${winner.number} of ${value} wins`);
      await this.notice(room, `${id}-won`, `You won: ${title}`, winner.user);
    });
  }

  /** Tells the room, or one member. @param {string} room @param {string} c @param {string} text @param {string} [to] */
  notice(room, c, text, to) {
    return this.call('POST', room, 'messages', { t: 'app', c, k: 'notice', d: { text }, to, ttl: KEPT_S });
  }

  /** Creates counter and card. The result closes the counter and resolves with its final state.
   * @param {Activity} activity @param {Omit<Card, 'id' | 'title'>} card @param {object} [more] */
  async open({ id, room, title, seconds }, card, more) {
    const rules = { open_to: 'members', once: true, max: card.max, ttl: seconds + KEPT_S, ...more };
    await this.call('PUT', room, `counters/${id}`, rules);
    await this.call('POST', room, 'moderation', { action: 'set', key: `card.${id}`, value: JSON.stringify({ id, title, ...card }), ttl: seconds });
    return () => this.call('PUT', room, `counters/${id}`, { ...rules, open_to: 'api' });
  }

  /** Every call here may be repeated. @param {string} method @param {string} room @param {string} path @param {object} [body] */
  async call(method, room, path, body) {
    for (let attempt = 1; ; attempt += 1) {
      try {
        return await this.tidewater(method, `/api/v1/rooms/${room}/${path}`, body);
      } catch (error) {
        const isFinal = error instanceof Refused && error.code !== 'unavailable' && error.code !== 'rate_limited';
        if (isFinal || attempt === ATTEMPTS) throw error;
        await sleep(PAUSE_MS);
      }
    }
  }
}

/** @param {number} seconds @param {() => Promise<void>} job */
function after(seconds, job) {
  sleep(seconds * 1000).then(job).catch(console.error);
}
