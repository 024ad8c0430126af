/**
 * Content steering in Chromium: hls.js with its defaults and the player page watch live/c while the edge that they play
 * from drains, the next one hangs, and the third is killed. `tests/it/playback/steering.rs` starts the four edges and runs it.
 *
 *     npm run e2e:steering -- ADMIN TOKEN '[{"id":"e1","host":"127.0.0.1:8080","pid":1234}, …]'
 */
import assert from 'node:assert/strict';
import type { Page } from 'playwright-core';
import { openBrowser } from './browser.mjs';
import { playOnSite } from './site.ts';

interface Edge {
  id: string;
  host: string;
  pid: number;
}

const [admin, token, described = '[]'] = process.argv.slice(2);
const edges: Edge[] = JSON.parse(described);
const failed = new Set<Edge>();

const FAULTS: Record<string, (edge: Edge) => unknown> = {
  drains: async ({ id }) => {
    const answer = await fetch(`http://${admin}/api/v1/cluster/nodes/${id}/drain`, { method: 'POST' });
    assert(answer.ok, await answer.text());
  },
  hangs: ({ pid }) => process.kill(pid, 'SIGSTOP'),
  dies: ({ pid }) => process.kill(pid, 'SIGKILL'),
};

/** Waits until `page` loads media from an edge that has not failed, and plays beyond what it had. Returns that edge. */
async function playsFrom(page: Page, name: string): Promise<Edge> {
  const edgeOf = (url: string) => edges.find((edge) => !failed.has(edge) && edge.host === new URL(url).host);
  const media = await page.waitForResponse((got) => got.ok() && got.url().includes('.m4s') && !!edgeOf(got.url()));
  // One evaluation, because a player that changes edges may empty its buffer between two.
  const buffered = await page.waitForFunction(() => {
    const ranges = document.querySelector('video')?.buffered;
    return ranges?.length ? ranges.end(ranges.length - 1) : 0;
  });
  const end = await buffered.jsonValue();
  await page.waitForFunction((end) => (document.querySelector('video')?.currentTime ?? 0) > end + 1, end);
  console.log(`${name} plays from ${edgeOf(media.url())?.id} at ${process.uptime().toFixed(1)} s`);
  return edgeOf(media.url()) ?? assert.fail();
}

const { page, close } = await openBrowser();
try {
  const stock = await page.context().newPage();
  const entry = `http://${edges[0]?.host}`;
  await page.setViewportSize({ width: 320, height: 240 });
  await page.goto(`${entry}/watch/live/c?protocol=llhls#token=${token}`);
  await playOnSite(stock, 'hls.js', `${entry}/live/c.m3u8?token=${token}`);
  const bothPlayFrom = async (): Promise<Edge> => {
    const [edge, other] = await Promise.all([playsFrom(stock, 'hls.js'), playsFrom(page, 'the page')]);
    assert.equal(edge, other, 'viewers of a room gather at one edge');
    return edge;
  };
  let edge = await bothPlayFrom();
  assert.equal(edge, edges[0], 'players stay at an edge that works');
  for (const [name, cause] of Object.entries(FAULTS)) {
    console.log(`${edge.id} ${name} at ${process.uptime().toFixed(1)} s`);
    failed.add(edge);
    await cause(edge);
    edge = await bothPlayFrom();
  }
} finally {
  await close();
}
