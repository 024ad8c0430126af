// @ts-check
/** The node under test, as the command line names it: its edge, then its admin listener. */
import assert from 'node:assert/strict';

export const [, , edge = '', admin = ''] = process.argv;

/** Calls a route of the room live/demo. @param {string} method @param {string} path @param {object} body */
export async function api(method, path, body) {
  const answer = await fetch(`${admin}/api/v1/rooms/live/demo${path}`, { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) });
  const text = await answer.text();
  assert.ok(answer.ok, text);
  return text === '' ? null : JSON.parse(text);
}
