// @ts-check
/** Packs and installs the client package, checks its types, and uses it without WebSocket and with a wrong clock. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { api, edge } from './api.mjs';

const [web, app] = [join(import.meta.dirname, '..'), mkdtempSync(join(tmpdir(), 'tidewater-package-'))];
process.on('exit', () => rmSync(app, { recursive: true }));
/** @param {string} program @param {string[]} args */
const run = (program, ...args) => execFileSync(program, args, { cwd: app, encoding: 'utf8' }).trim();
writeFileSync(join(app, 'package.json'), '{"type":"module"}');
run('npm', 'install', '--offline', '--no-audit', `./${run('npm', 'pack', '--silent', join(web, 'client'))}`);
writeFileSync(join(app, 'app.ts'), `export { RoomClient } from 'tidewater-client';
  export { socketsOf } from 'tidewater-client/mini-program';
  export type { Player } from 'tidewater-client/player';`);
run(join(web, 'node_modules/.bin/tsc'), '--strict', '--module', 'nodenext', 'app.ts');
/** @type {typeof import('../src/talk/web-page')} */
const { RoomClient } = await import(join(app, 'app.js'));

const { now } = Date;
Date.now = () => now() - 86_400_000;
/** @param {number} ttl_s */
const token = async (ttl_s) => (await api('PUT', '', { user: 'mod', role: 'mod', profile: { ttl_s }, ttl_s })).token;
const room = new EventEmitter();
const client = new RoomClient({
  edges: [edge],
  room: 'live/demo',
  token: await token(1),
  renew: () => token(600),
  open: () => assert.fail('this network has no WebSocket'),
  events: { welcome: () => room.emit('welcome'), items: (items) => items.forEach((item) => room.emit(item.t, item)) },
});
client.start();
await once(room, 'welcome');
await api('PUT', '/counters/taps', { open_to: 'members' });
const [counted] = await Promise.all([client.count('taps', undefined, 5), once(room, 'welcome')]);
assert.equal(counted.ok && counted.value, 5);
const [[event]] = await Promise.all([once(room, 'app'), client.emit('note', { none: null }, { to: 'mod' })]);
assert.deepEqual([event.d, event.u.p], [{ none: null }, { ttl_s: 600 }], 'sent with the renewed token');
client.close();
