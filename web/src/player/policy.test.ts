/** The adaptive policy on network traces, in virtual time: a pushed stream through a link whose rate changes. */
import { expect, test } from 'vitest';
import { Adapter, firstCeiling } from './adapter';
import { PaddingProbe } from './padding-probe';
import { HOLD_MS, MAX_RESERVE_S, Reserve } from './reserve';

const RATES: Record<string, number> = { main: 2_500_000, '480p': 1_000_000, '240p': 400_000, audio: 70_000 };
const ladder = Object.entries(RATES).map(([name, bitrateBps]) => ({ name, bitrateBps, height: name === 'audio' ? null : parseInt(name) || 1080 }));
const [TICK_MS, PART_MS, ROUND_TRIP_MS] = [100, 200, 100];

/** Plays for `seconds`; the edge produces `upstream` seconds of media a second. Returns switches as `second name`. */
async function watch(seconds: number, linkBps: (second: number) => number, { first = null as string | null, upstream = 1, listed = ladder } = {}) {
  const [switches, reserve] = [[] as string[], new Reserve()];
  let queue: { left: number; endS: number | null }[] = [];
  let [nowMs, bytes, padBytes, producedS, endS, playheadS, frozenS] = [0, 0, 0, 0, 0, -1, 0];
  let probing: { probe: PaddingProbe; resolve: (bps: number) => void } | null = null;
  const probe = (goalBps: number) =>
    new Promise<number>((resolve) => (probing = { probe: new PaddingProbe(goalBps, ROUND_TRIP_MS, nowMs, bytes, padBytes), resolve }));
  const adapter: Adapter = new Adapter(
    () => expect.unreachable('an engine with a link downloads nothing'),
    (isUrgent) => {
      switches.push(`${Math.floor(nowMs / 1000)} ${adapter.ceiling ?? 'main'}`);
      if (isUrgent) queue = [];
    },
  );
  adapter.began(first);
  for (; nowMs < seconds * 1000; nowMs += TICK_MS) {
    const playing = adapter.ceiling ?? 'main';
    while (producedS + PART_MS / 1000 <= (nowMs / 1000) * upstream + 1e-6) {
      queue.push({ left: (RATES[playing]! * PART_MS) / 8_000, endS: (producedS += PART_MS / 1000) });
    }
    for (let room = (linkBps(nowMs / 1000) * TICK_MS) / 8_000, next; room > 0 && (next = queue[0]); ) {
      const taken = Math.min(room, next.left);
      [room, next.left, bytes, padBytes] = [room - taken, next.left - taken, bytes + taken, padBytes + (next.endS === null ? taken : 0)];
      if (next.left === 0) endS = queue.shift()?.endS ?? endS;
    }
    const running = probing as { probe: PaddingProbe; resolve: (bps: number) => void } | null;
    const step = running?.probe.step(nowMs, bytes, padBytes);
    if (step !== undefined && 'bps' in step) probing = running?.resolve(step.bps) ?? null;
    else if (step?.request) queue.push({ left: step.request, endS: null });

    if (playheadS + TICK_MS / 1000 <= endS + 1e-6) playheadS += TICK_MS / 1000;
    else {
      frozenS += TICK_MS / 1000;
      reserve.stalled(nowMs);
    }
    const link = { bytes, isBehind: queue.some((it) => it.endS !== null), roundTripMs: ROUND_TRIP_MS, probe };
    void adapter.observe(nowMs, { ladder: listed, playing, endS, aheadS: endS - playheadS, targetS: 1 + reserve.seconds(nowMs), link });
    await new Promise((resolve) => setImmediate(resolve));
  }
  return { switches, frozenS: Number(frozenS.toFixed(1)) };
}

const names = (switches: string[]) => switches.map((it) => it.split(' ')[1]);

test('a link that suffices changes nothing', async () => {
  expect(await watch(120, () => 3e6)).toEqual({ switches: [], frozenS: 0 });
});

test('a low start on a fast link is left within seconds', async () => {
  const { switches, frozenS } = await watch(5, () => 10e6, { first: '240p' });
  expect([names(switches), frozenS]).toEqual([['main'], 0]);
});

test('probes of a link that stays slow freeze nothing', async () => {
  expect(await watch(300, () => 800e3, { first: '240p' })).toEqual({ switches: [], frozenS: 0 });
});

test('a probe of a full link ends soon and adds little delay, even if the handshake was slow', () => {
  // The link has 40 kB/s to spare, and a round trip of 150 ms. A lost packet holds everything back for half a second.
  const probe = new PaddingProbe(3e6, 450, 0, 0, 0);
  const requests: { nowMs: number; bytes: number }[] = [];
  let [nowMs, passed, arrived, mostOutstanding] = [0, 0, 0, 0];
  const requestedBy = (ms: number) => requests.filter((it) => it.nowMs <= ms).reduce((sum, { bytes }) => sum + bytes, 0);
  for (let step; 'request' in (step = probe.step(nowMs, arrived + nowMs * 60, arrived)); nowMs += 10) {
    requests.push({ nowMs, bytes: step.request });
    passed = Math.min(passed + 400, requestedBy(nowMs - 150));
    if (nowMs < 400 || nowMs >= 900) arrived = passed;
    mostOutstanding = Math.max(mostOutstanding, requestedBy(nowMs) - arrived);
  }
  expect(nowMs).toBeLessThan(3_000);
  expect(mostOutstanding, 'a queue of 300 ms holds it').toBeLessThan(30_000);
});

test('a fall of the rate costs a short stall, and the top rendition returns', async () => {
  const { switches, frozenS } = await watch(50, (second) => (second >= 10 && second < 30 ? 800e3 : 10e6));
  expect(switches[0]).toBe('11 240p');
  expect([names(switches), frozenS < 1]).toEqual([['240p', 'main'], true]);
});

test('a link that pauses briefly keeps its rendition, and one that is a little too slow does not', async () => {
  const pausing = (second: number) => (second % 10 >= 5 && second % 10 < 6.2 ? 2e6 : 4e6);
  expect(await watch(60, pausing)).toEqual({ switches: [], frozenS: 0 });
  expect(names((await watch(20, () => 2e6)).switches)).toEqual(['480p']);
});

test('the pauses of BBR cost no rendition on a link with little to spare', async () => {
  const pausing = (second: number) => (second % 10 >= 5 && second % 10 < 5.45 ? 0 : 2.65e6);
  expect(await watch(60, pausing)).toEqual({ switches: [], frozenS: 0 });
});

test('a rendition that keeps failing is tried ever more rarely, until it has held', async () => {
  const unsteady = (second: number) => (second < 300 && second % 15 >= 10 ? 800e3 : 10e6);
  const downs = (await watch(300, unsteady)).switches.filter((it) => it.endsWith('240p'));
  expect(downs.length).toBeLessThanOrEqual(6);
  const { switches } = await watch(540, (second) => (second >= 500 && second < 505 ? 800e3 : unsteady(second)));
  expect(switches.slice(-2)).toEqual(['501 240p', expect.stringMatching(/^50\d main$/)]);
});

test('a source that has outgrown the mean of its opening slide is left, and not tried again', async () => {
  const listed = ladder.map((it) => ({ ...it, averageBps: it.name === 'main' ? 300_000 : it.bitrateBps }));
  expect(names((await watch(60, () => 1e6, { listed })).switches)).toEqual(['240p']);
  const stale = listed.map((it) => ({ ...it, bitrateBps: it.averageBps }));
  expect(names((await watch(5, () => 1e6, { listed: stale })).switches)).toEqual(['240p']);
});

test('sound alone is the last resort', async () => {
  expect(names((await watch(30, () => 200e3)).switches)).toEqual(['240p', 'audio']);
});

test('a failed return to a large picture does not prolong audio-only', async () => {
  const rates: [number, number][] = [[5, 10e6], [10, 800e3], [25, 10e6], [41, 200e3], [99, 10e6]];
  const { switches } = await watch(43, (second) => rates.find(([until]) => second < until)![1]);
  expect(names(switches)).toEqual(['240p', 'main', '240p', 'audio', 'main']);
});

test('audio-only is left although its buffer stays thin', async () => {
  const adapter = new Adapter(async () => 9, () => undefined);
  adapter.began('240p');
  for (let nowMs = 0; nowMs <= 2_000; nowMs += TICK_MS) adapter.starting(nowMs, ladder, nowMs / 5_000);
  expect(adapter.ceiling).toBe('audio');
  for (let nowMs = 2_000; nowMs <= 7_000; nowMs += TICK_MS) {
    await adapter.observe(nowMs, { ladder, playing: 'audio', endS: nowMs / 1000, aheadS: 0.5, targetS: 3.5 });
  }
  expect(adapter.ceiling).toBeNull();
});

test.each([
  { name: 'a choked link', bps: (ms: number) => (ms % 2_000 < 1_200 ? 300e3 : 0), isBehind: (ms: number) => ms % 2_000 < 1_200, ceiling: 'audio' },
  { name: 'a slow publisher', bps: () => 180e3, isBehind: (ms: number) => ms % 2_000 < 400, ceiling: '240p' },
  { name: 'an outage', bps: (ms: number) => (ms < 6_000 || ms > 10_500 ? 400e3 : 0), isBehind: (ms: number) => ms > 6_200, ceiling: '240p' },
])('the smallest picture, with $name: $ceiling', async ({ bps, isBehind, ceiling }) => {
  const adapter = new Adapter(() => expect.unreachable(), () => undefined);
  adapter.began('240p');
  for (let nowMs = 0, bytes = 0; nowMs <= 11_000; nowMs += TICK_MS) {
    bytes += (bps(nowMs) * TICK_MS) / 8_000;
    const link = { bytes, isBehind: isBehind(nowMs), roundTripMs: 200, probe: async () => null };
    await adapter.observe(nowMs, { ladder, playing: '240p', endS: (bytes * 8) / RATES['240p']!, aheadS: 0.1, targetS: 1, link });
  }
  expect(adapter.ceiling).toBe(ceiling);
});

test.each([
  { name: 'a small window of TCP that grows', growth: 2.6, least: 400e3, withinMs: 2_500 },
  { name: 'a narrow link', growth: 0, least: 0, withinMs: 1_700 },
])('a probe for a needed rate lasts while the rate rises to it: $name', ({ growth, least, withinMs }) => {
  const probe = new PaddingProbe(3e6, 200, 0, 0, 0, 400e3);
  const requests: { nowMs: number; bytes: number }[] = [];
  let [nowMs, arrived] = [0, 0];
  let step;
  for (; 'request' in (step = probe.step(nowMs, arrived + nowMs * 10, arrived - (arrived % 4096))); nowMs += 10) {
    requests.push({ nowMs, bytes: step.request });
    // Audio takes 10 bytes a millisecond.
    const packetsPerRoundTrip = 3 + (growth * nowMs) / 1000;
    arrived = Math.min(arrived + (packetsPerRoundTrip * 1448) / 20 - 100, requests.filter((it) => it.nowMs <= nowMs - 200).reduce((sum, { bytes }) => sum + bytes, 0));
  }
  expect(step.bps).toBeGreaterThan(least);
  expect(nowMs).toBeLessThan(withinMs);
});

test('neither an outage nor a slow publisher changes the rendition', async () => {
  expect((await watch(30, (second) => (second >= 10 && second < 15 ? 0 : 10e6))).switches).toEqual([]);
  expect((await watch(30, () => 10e6, { upstream: 0.5 })).switches).toEqual([]);
});

test.each([
  ['responses arrive', (nowMs: number) => nowMs, '240p'],
  ['nothing arrives', () => 0, null],
])('a probe that times out beside unfinished downloads steps down only if %s', async (_, heardMs, ceiling) => {
  let timeOut: ((speed: number) => void) | undefined;
  const adapter = new Adapter(() => new Promise((resolve) => (timeOut ??= resolve)), () => undefined);
  for (let nowMs = 0; nowMs <= 3_000; nowMs += TICK_MS) {
    const endS = nowMs < 500 ? 10 : 10.2;
    void adapter.observe(nowMs, { ladder, playing: 'main', endS, aheadS: 0, targetS: 1, heardMs: heardMs(nowMs) });
  }
  timeOut?.(0);
  await new Promise((resolve) => setImmediate(resolve));
  expect(adapter.ceiling).toBe(ceiling);
});

test('a key frame that takes seconds to arrive leads to a step down', async () => {
  const adapter = new Adapter(() => Promise.resolve(0.2), () => undefined);
  for (let nowMs = 0; nowMs <= 3_000; nowMs += TICK_MS) {
    await adapter.observe(nowMs, { ladder, playing: 'main', endS: 10, aheadS: 0, targetS: 1, heardMs: nowMs });
  }
  expect(adapter.ceiling).toBe('240p');
});

test('playback begins with the best picture that fits', () => {
  expect([9e6, 2e6, 0].map((bps) => firstCeiling(ladder, bps))).toEqual([null, '480p', '240p']);
});

test('the reserve follows the round trip, grows with stalls and shrinks slowly', () => {
  const reserve = new Reserve();
  expect(reserve.seconds(0)).toBe(0);
  reserve.roundTripS = 0.12;
  [0, 100].forEach((nowMs) => reserve.stalled(nowMs));
  expect([0, HOLD_MS, HOLD_MS + 10_000, 2 * HOLD_MS].map((nowMs) => reserve.seconds(nowMs).toFixed(1))).toEqual(['0.8', '0.8', '0.6', '0.4']);
  for (let nowMs = 0; nowMs < 60_000; nowMs += 3_000) reserve.stalled(nowMs);
  expect(reserve.seconds(60_000)).toBe(MAX_RESERVE_S);
});
