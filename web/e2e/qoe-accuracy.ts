/**
 * Compares the sums of the API with a probe in the page, which uses no event of the video and nothing of the reporter:
 * it reads the playhead every 5 ms. Stalls are made by holding requests for media.
 */
import assert from 'node:assert/strict';
import type { Page } from 'playwright-core';

const SESSIONS = 4;
const STALLS = 2;
const TOLERANCE = 0.02;

type Figures = Record<'starts' | 'startup_ms' | 'played_ms' | 'stalls' | 'stalled_ms' | 'latency_samples' | 'latency_ms', number>;

declare global {
  interface Window {
    probe: Figures;
  }
}

function installProbe(): void {
  const figures = (window.probe = { starts: 0, startup_ms: 0, played_ms: 0, stalls: 0, stalled_ms: 0, latency_samples: 0, latency_ms: 0 });
  let [position, movedMs] = [0, 0];
  // The page sets this just before it starts the player.
  let page: Window['tidewater'];
  Object.defineProperty(window, 'tidewater', { get: () => page, set: (value: typeof page) => ([page, movedMs] = [value, performance.now()]) });
  setInterval(() => {
    const [video, now] = [document.querySelector('video'), performance.now()];
    if (video === null) return;
    const [stepMs, stillMs] = [(video.currentTime - position) * 1000, now - movedMs];
    position = video.currentTime;
    if (video.seeking || video.readyState < HTMLMediaElement.HAVE_CURRENT_DATA || stepMs <= 0) return;
    movedMs = now;
    // The playhead began to move one step ago, unless that step is the seek to the live edge.
    if (figures.starts === 0) Object.assign(figures, { starts: 1, startup_ms: stillMs - (stepMs < 100 ? stepMs : 0) });
    else if (stillMs - stepMs < 300) figures.played_ms += stillMs;
    else Object.assign(figures, { stalls: figures.stalls + 1, stalled_ms: figures.stalled_ms + stillMs });
  }, 5);
}

/** Ends the session; the latency is that of the player's overlay at this moment. */
function finish(): Figures {
  const latencyMs = (window.tidewater?.stats().latency_s ?? 0) * 1000;
  document.querySelector<HTMLButtonElement>('#play')?.click();
  return { ...window.probe, latency_samples: 1, latency_ms: latencyMs };
}

export async function compareQoe(page: Page, edge: string, room: string): Promise<void> {
  let outage = Promise.resolve();
  await page.addInitScript(installProbe);
  await page.route(/\.m4s/, (route) => outage.then(() => route.continue()).catch(() => undefined));
  const sessions: Figures[] = [];
  while (sessions.length < SESSIONS) {
    await page.goto(`${edge}/watch/live/demo?protocol=llhls`);
    await page.waitForFunction(() => window.probe.played_ms > 3_000);
    for (let stall = 0; stall < STALLS; stall += 1) {
      await (outage = page.waitForTimeout(3_000 + 2_000 * stall));
      const playedMs = await page.evaluate(() => window.probe.played_ms);
      await page.waitForFunction((since) => window.probe.played_ms > since + 5_000, playedMs);
    }
    const [figures] = await Promise.all([page.evaluate(finish), page.waitForResponse(/\/qoe\//)]);
    sessions.push(figures);
  }
  // The edge stores its sums every second.
  await page.waitForTimeout(3_000);
  const { totals } = (await (await page.request.get(`${room}/stats`)).json()) as { totals: { qoe: Figures } };
  const rows = (Object.keys(sessions[0] ?? {}) as (keyof Figures)[]).map((figure) => {
    const probe = Math.round(sessions.reduce((sum, session) => sum + session[figure], 0));
    return { figure, probe, api: totals.qoe[figure], error: Number((totals.qoe[figure] / probe - 1).toFixed(4)) };
  });
  console.table(rows);
  assert(rows.every(({ error }) => Math.abs(error) <= TOLERANCE));
}
