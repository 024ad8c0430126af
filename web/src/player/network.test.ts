/** The player on bad networks, in virtual time: catching up, choosing renditions, prefetching, finding an edge. */
import { afterEach, describe, expect, test, vi } from 'vitest';
import { Adapter, UP_AFTER_MS } from './adapter';
import { Chaser, follow } from './chaser';
import { HEAD_START_MS, lookUpAny, type Verdict } from './lookup';
import { Prefetcher } from './prefetch';
import { probe } from './probe';

afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllGlobals();
});

describe('catching up', () => {
  /** Plays for `seconds` with a target of 0.6 s; media arrives at once, except while the link `isDown`. */
  function play(seconds: number, isDown: (nowS: number) => boolean) {
    const [chaser, video] = [new Chaser(), { currentTime: -0.6, playbackRate: 1 }];
    let [endS, stalls, skips, wasStill] = [0, 0, 0, false];
    for (let nowMs = 100; nowMs <= seconds * 1000; nowMs += 100) {
      if (!isDown(nowMs / 1000)) endS = nowMs / 1000;
      const isStill = endS - video.currentTime < 0.01;
      const timeS = (video.currentTime = Math.min(endS, video.currentTime + video.playbackRate / 10));
      if (isStill && !wasStill) {
        stalls += 1;
        chaser.stalled(nowMs);
      }
      wasStill = isStill;
      const advice = chaser.advise(nowMs, timeS, { latencyS: nowMs / 1000 - timeS, targetS: 0.6, aheadS: endS - timeS });
      skips += Number(advice.skipS > 0);
      follow(video, advice);
    }
    return { latencyS: Number((seconds - video.currentTime).toFixed(1)), stalls, skips };
  }

  test('skips once after an outage', () => {
    expect(play(9, (nowS) => nowS > 2 && nowS < 7)).toEqual({ latencyS: 0.6, stalls: 1, skips: 1 });
  });

  test('speeds up after a short stall', () => {
    expect(play(8, (nowS) => nowS > 2 && nowS < 2.95)).toEqual({ latencyS: 0.6, stalls: 1, skips: 0 });
  });

  test('keeps the buffer while outages recur', () => {
    const isDown = (nowS: number) => nowS < 60 && nowS % 6 > 4.5;
    expect(play(59, isDown).stalls).toBe(3);
    expect(play(70, isDown).latencyS).toBe(0.6);
  });
});

describe('choosing renditions', () => {
  const RATES: Record<string, number> = { main: 4_000, '480p': 1_000, audio: 100 };
  const ladder = Object.entries(RATES).map(([name, bitrateBps]) => ({ name, bitrateBps, height: null }));

  /** The ceilings within `ms` on a link of `linkBps`, while the edge gets `upstream` seconds of media a second. */
  async function watch(ms: number, linkBps: (nowMs: number) => number, upstream = 1) {
    let [nowMs, endS, probes] = [0, 0, 0];
    const ceilings: (string | null)[] = [];
    const speed = (name: string) => linkBps(nowMs) / RATES[name]!;
    const measure = async (name: string) => {
      probes += 1;
      return speed(name);
    };
    const adapter: Adapter = new Adapter(measure, () => ceilings.push(adapter.ceiling));
    for (; nowMs < ms; nowMs += 100) {
      const playing = adapter.ceiling ?? 'main';
      const arrival = Math.min(upstream, speed(playing));
      endS += arrival / 10;
      await adapter.observe(nowMs, { ladder, playing, endS, isLow: arrival < 1 });
    }
    return { ceilings, probes };
  }

  test.each([
    { link: 2_000, upstream: 1, ceilings: ['480p'] },
    { link: 500, upstream: 1, ceilings: ['audio'] },
    { link: 0, upstream: 1, ceilings: [] },
    { link: 9_000, upstream: 0.5, ceilings: [] },
  ])('link $link, upstream $upstream: $ceilings', async ({ link, upstream, ceilings }) => {
    expect((await watch(20_000, () => link, upstream)).ceilings).toEqual(ceilings);
  });

  test('returns when the link does', async () => {
    const { ceilings } = await watch(2 * UP_AFTER_MS.first, (nowMs) => (nowMs < 5_000 ? 500 : 9_000));
    expect(ceilings).toEqual(['audio', null]);
  });

  test('probes a link that stays slow less and less', async () => {
    expect(await watch(180_000, () => 2_000)).toEqual({ ceilings: ['480p'], probes: 5 });
  });

  test('a probe counts what has arrived at its time limit', async () => {
    vi.useFakeTimers();
    const quarter = new ReadableStream({ start: (body) => body.enqueue(new Uint8Array(25)) });
    const answers: Record<string, Response> = {
      'http://edge/c/main.m3u8': new Response('#EXTINF:1.0,\nmain/s1.m4s\n#EXTINF:2.0,\nmain/s2.m4s\n'),
      'http://edge/c/main/s2.m4s': new Response(quarter, { headers: { 'content-length': '100' } }),
    };
    vi.stubGlobal('fetch', async (url: URL) => answers[String(url)]);
    const speed = probe('http://edge/c/main.m3u8');
    await vi.runAllTimersAsync();
    expect(await speed).toBe(2);
  });
});

test('parts are prefetched on long round trips only, once, and few at a time', () => {
  const asked: string[] = [];
  vi.stubGlobal('fetch', (url: string) => new Promise(() => asked.push(url)));
  const prefetcher = new Prefetcher();
  prefetcher.loaded('p1', 200);
  prefetcher.listed(['p2'], 200);
  prefetcher.loaded('p2', 200);
  prefetcher.listed(['p3', 'p4'], 200);
  prefetcher.loaded('p3', 1);
  prefetcher.listed(['p4', 'p5', 'p6'], 200);
  expect(asked).toEqual(['p3', 'p4', 'p5']);
});

test('a look-up passes over edges that hang or are gone', async () => {
  vi.useFakeTimers();
  const ask = vi.fn(async (url: string): Promise<Verdict> => {
    if (url === 'hangs') await new Promise(() => {});
    return url === 'gone' ? { kind: 'unreachable', detail: '' } : { kind: 'ended' };
  });
  const found = lookUpAny(['hangs', 'gone', 'works', 'spare'], ask);
  await vi.advanceTimersByTimeAsync(5 * HEAD_START_MS);
  expect((await found).url).toBe('works');
  expect(ask).toHaveBeenCalledTimes(3);
});
