/** The player on bad networks, in virtual time: catching up, choosing renditions, prefetching, finding an edge. */
import type { ErrorData } from 'hls.js/light';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { Adapter } from './adapter';
import { Chaser, follow, widened } from './chaser';
import { explained, HlsAccess } from './hls-access';
import { markLoaded } from './loaded-parts';
import { HEAD_START_MS, lookUpAny, type Verdict } from './lookup';
import { UP_AFTER_MS } from './patience';
import type { Pool } from './pool';
import { MAX_SILENCE_MS, Prefetcher } from './prefetch';
import { prefetchLoader } from './prefetch-loader';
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

  test('chases instead of skipping where a seek is slow', () => {
    const skipAfter = (seekMs: number) => {
      const chaser = new Chaser();
      const advise = (nowMs: number, timeS: number) => chaser.advise(nowMs, timeS, { latencyS: 1.6, targetS: 0.6, aheadS: 1.6 }).skipS;
      expect([advise(0, 0), advise(100, 0.1)]).toEqual([0, 1]);
      return advise(200 + seekMs, 0.2 + seekMs / 1000);
    };
    expect([skipAfter(0), skipAfter(600)]).toEqual([1, 0]);
  });

  test('slows down until the latency has reached its target', () => {
    const rate = (before: number, latencyS: number) => widened({ rate: 1, skipS: 0 }, before, { latencyS, targetS: 1 }).rate;
    expect([rate(1, 0.92), rate(1, 0.8), rate(0.92, 0.92), rate(0.92, 0.96)]).toEqual([1, 0.92, 0.92, 1]);
  });

  test('keeps the buffer while outages recur', () => {
    const isDown = (nowS: number) => nowS < 60 && nowS % 6 > 4.5;
    expect(play(59, isDown).stalls).toBe(3);
    expect(play(70, isDown).latencyS).toBe(0.6);
  });
});

describe('choosing renditions', () => {
  const RATES: Record<string, number> = { main: 4_000, '480p': 1_000, audio: 100 };
  const HEIGHTS: Record<string, number> = { main: 720, '480p': 480 };
  const ladder = Object.entries(RATES).map(([name, bitrateBps]) => ({ name, bitrateBps, height: HEIGHTS[name] ?? null }));

  /** The ceilings within `ms` on a link of `linkBps`, while the edge gets `upstream` seconds of media a second. */
  async function watch(ms: number, linkBps: (nowMs: number) => number, upstream = 1) {
    let [nowMs, endS, probes] = [0, 0, 0];
    const ceilings: (string | null)[] = [];
    const speed = (name: string) => linkBps(nowMs) / RATES[name]!;
    const measure = async (name: string) => {
      probes += 1;
      // A stream that is behind takes half of the link.
      return speed(adapter.ceiling ?? 'main') < 1 ? speed(name) / 2 : speed(name);
    };
    const adapter: Adapter = new Adapter(measure, () => ceilings.push(adapter.ceiling));
    for (; nowMs < ms; nowMs += 100) {
      const playing = adapter.ceiling ?? 'main';
      const arrival = Math.min(upstream, speed(playing));
      endS += arrival / 10;
      await adapter.observe(nowMs, { ladder, playing, endS, aheadS: arrival < 1 ? 0.1 : 1, targetS: 1 });
    }
    return { ceilings, probes };
  }

  test.each([
    { link: 2_000, upstream: 1, ceilings: ['480p'] },
    { link: 500, upstream: 1, ceilings: ['480p', 'audio'] },
    { link: 0, upstream: 1, ceilings: [] },
    { link: 9_000, upstream: 0.5, ceilings: [] },
  ])('link $link, upstream $upstream: $ceilings', async ({ link, upstream, ceilings }) => {
    expect((await watch(20_000, () => link, upstream)).ceilings).toEqual(ceilings);
  });

  test('a stream that catches up during a slow probe stays', async () => {
    let finish = (_speed: number) => {};
    const adapter = new Adapter(() => new Promise((resolve) => (finish = resolve)), () => {});
    const observed = [];
    for (let nowMs = 0; nowMs <= 3_000; nowMs += 100) {
      const endS = (nowMs > 2_000 && nowMs < 2_500 ? 2_000 : nowMs) / 1000;
      observed.push(adapter.observe(nowMs, { ladder, playing: 'main', endS, aheadS: endS + 0.6 - nowMs / 1000, targetS: 0.6 }));
    }
    finish(0.1);
    await Promise.all(observed);
    expect(adapter.ceiling).toBeNull();
  });

  test('a link with three quarters of the rate is left, although the probe gets half of it', async () => {
    let finish = (_speed: number) => {};
    const adapter = new Adapter(() => new Promise((resolve) => (finish = resolve)), () => {});
    const observed = [];
    for (let nowMs = 0; nowMs <= 3_000; nowMs += 100) {
      const endS = (Math.min(nowMs, 1_000) * 0.75 + Math.max(0, nowMs - 1_000) * 0.375) / 1000;
      observed.push(adapter.observe(nowMs, { ladder, playing: 'main', endS, aheadS: 0.1, targetS: 1 }));
    }
    finish(0.375);
    await Promise.all(observed);
    expect(adapter.ceiling).toBe('480p');
  });

  test('sound alone is chosen only on an empty buffer, and left although segments keep less than their target', async () => {
    const adapter = new Adapter(async (name) => (name === 'audio' || adapter.ceiling === 'audio' ? 9 : 0.1), () => {});
    const rungs = ladder.filter(({ name }) => name !== '480p');
    let [nowMs, endS] = [0, 0];
    const play = async (seconds: number, speed: number, aheadS: number) => {
      for (const untilMs = nowMs + seconds * 1000; nowMs < untilMs; nowMs += 100) {
        await adapter.observe(nowMs, { ladder: rungs, playing: adapter.ceiling ?? 'main', endS: (endS += speed / 10), aheadS, targetS: 6 });
      }
      return adapter.ceiling;
    };
    expect([await play(5, 0.6, 0.6), await play(1, 0.6, 0.1), await play(10, 1, 2)]).toEqual([null, 'audio', null]);
  });

  test.each([[0.9, null], [0.4, 'audio']])('the last picture arrives at speed %s beside a probe that waits: %s', async (speed, ceiling) => {
    let finish = (_speed: number) => {};
    const adapter = new Adapter(() => new Promise((resolve) => (finish = resolve)), () => {});
    const [rungs, observed] = [ladder.filter(({ name }) => name !== '480p'), [] as Promise<void>[]];
    for (let nowMs = 0; nowMs <= 5_000; nowMs += 100) {
      const endS = (Math.min(nowMs, 3_000) * 0.6 + Math.max(0, nowMs - 3_000) * speed) / 1000;
      observed.push(adapter.observe(nowMs, { ladder: rungs, playing: 'main', endS, aheadS: 0.1, targetS: 3 }));
    }
    finish(0);
    await Promise.all(observed);
    expect(adapter.ceiling).toBe(ceiling);
  });

  test.each([
    { name: 'at once', atMs: 5_000, isMuted: false, isShort: true, ceiling: 'audio' },
    { name: 'behind a long backlog', atMs: 5_000, isMuted: false, isShort: false, ceiling: '480p' },
    { name: 'while muted', atMs: 5_000, isMuted: true, isShort: true, ceiling: '480p' },
    { name: 'much later', atMs: 60_000, isMuted: false, isShort: true, ceiling: '480p' },
  ])('silence after a step down to the smallest picture, $name: $ceiling', async ({ atMs, isMuted, isShort, ceiling }) => {
    const adapter = new Adapter(async () => 0.05, () => {});
    const rungs = ladder.filter(({ name }) => name !== 'audio' || !isMuted);
    for (let nowMs = 0; nowMs < 2_000; nowMs += 100) {
      await adapter.observe(nowMs, { ladder: rungs, playing: 'main', endS: nowMs / 20_000, aheadS: 0.1, targetS: 1 });
    }
    adapter.unanswered(atMs, rungs, isShort);
    expect(adapter.ceiling).toBe(ceiling);
  });

  test('an outage is followed by the smallest picture, and a probe', async () => {
    const adapter = new Adapter(async () => 9, () => {});
    for (let attempt = 0; attempt < 3; attempt += 1) adapter.unanswered(0, ladder, true);
    expect(adapter.ceiling).toBe('480p');
    await adapter.observe(0, { ladder, playing: '480p', endS: 2, aheadS: 2, targetS: 1 });
    expect(adapter.ceiling).toBeNull();
  });

  test.each([
    { first: '480p', speed: 0.5, ceiling: 'audio' },
    { first: '480p', speed: 1.2, ceiling: '480p' },
    { first: '480p', speed: 0, ceiling: '480p' },
    { first: null, speed: 0.5, ceiling: null },
  ])('a start with $first at speed $speed: $ceiling', ({ first, speed, ceiling }) => {
    const adapter = new Adapter(async () => null, () => {});
    adapter.began(first);
    for (let nowMs = 0; nowMs <= 2_500; nowMs += 100) adapter.starting(nowMs, ladder, 30 + (speed * nowMs) / 1000);
    expect(adapter.ceiling).toBe(ceiling);
  });

  /** At 1 s, by a step down or from the start. Later probes fail. */
  async function atSmallestPicture(hasFallen: boolean) {
    const adapter = new Adapter(async (name) => (name === 'main' ? 0.05 : null), () => {});
    adapter.began(hasFallen ? null : '480p');
    for (let nowMs = 0; hasFallen && nowMs <= 1_000; nowMs += 100) {
      await adapter.observe(nowMs, { ladder, playing: 'main', endS: nowMs / 20_000, aheadS: 0.1, targetS: 1 });
    }
    expect(adapter.ceiling).toBe('480p');
    adapter.interrupt();
    return adapter;
  }

  test.each([
    { hasFallen: true, fromMs: 2_000, speed: 0.5, ceiling: 'audio' },
    { hasFallen: true, fromMs: 2_000, speed: 0.9, ceiling: '480p' },
    { hasFallen: true, fromMs: 30_000, speed: 0.5, ceiling: '480p' },
    { hasFallen: false, fromMs: 2_000, speed: 0.5, ceiling: '480p' },
  ])('the smallest picture at speed $speed from $fromMs ms, after a fall: $hasFallen', async ({ hasFallen, fromMs, speed, ceiling }) => {
    const adapter = await atSmallestPicture(hasFallen);
    for (let ms = 0; ms <= 3_000; ms += 100) {
      await adapter.observe(fromMs + ms, { ladder, playing: '480p', endS: (speed * ms) / 1000, aheadS: 0.3, targetS: 1 });
    }
    expect(adapter.ceiling).toBe(ceiling);
  });

  test.each([
    { hasFallen: true, bps: 250, ceiling: 'audio' },
    { hasFallen: true, bps: 900, ceiling: '480p' },
    { hasFallen: true, bps: 0, ceiling: '480p' },
    { hasFallen: false, bps: 250, ceiling: '480p' },
  ])('a first keyframe that arrives at a rate of $bps, after a fall: $hasFallen', async ({ hasFallen, bps, ceiling }) => {
    const adapter = await atSmallestPicture(hasFallen);
    for (let ms = 0; ms <= 2_000; ms += 100) adapter.starting(2_000 + ms, ladder, null, { bytes: (bps * ms) / 8_000, isBehind: true });
    expect(adapter.ceiling).toBe(ceiling);
  });

  test.each([['main', '480p'], ['main', 'audio']])('an edge that hangs changes nothing: %s, %s', async (...names) => {
    const changed = vi.fn();
    const adapter = new Adapter(async () => 0, changed);
    const rungs = ladder.filter(({ name }) => names.includes(name));
    for (let nowMs = 0; nowMs < 20_000; nowMs += 100) {
      const endS = Math.min(nowMs, 5_000) / 1000;
      await adapter.observe(nowMs, { ladder: rungs, playing: 'main', endS, aheadS: Math.max(0.1, endS + 1 - nowMs / 1000), targetS: 1 });
    }
    expect(changed).not.toHaveBeenCalled();
  });

  test('returns when the link does', async () => {
    const { ceilings } = await watch(3 * UP_AFTER_MS.first, (nowMs) => (nowMs < 5_000 ? 500 : 9_000));
    expect(ceilings).toEqual(['480p', 'audio', null]);
  });

  test.each([10_000, 20_000, 25_000])('video returns within 3 s of a link that carried only audio for %i ms', async (untilMs) => {
    const { ceilings } = await watch(untilMs + 3_000, (nowMs) => (nowMs < untilMs ? 500 : 9_000));
    expect(ceilings).toEqual(['480p', 'audio', null]);
  });

  test('video returns on a link that carries the smallest rendition without headroom', async () => {
    const { ceilings } = await watch(60_000, (nowMs) => (nowMs < 10_000 ? 400 : 1_050));
    expect(ceilings).toEqual(['480p', 'audio', '480p']);
  });

  test('video is tried once on a link that nearly carries it', async () => {
    const { ceilings } = await watch(120_000, (nowMs) => (nowMs < 10_000 ? 400 : 650));
    expect(ceilings).toEqual(['480p', 'audio', '480p', 'audio']);
  });

  test('probes a link that stays slow less and less', async () => {
    const [early, all] = [await watch(90_000, () => 2_000), await watch(180_000, () => 2_000)];
    expect(all.ceilings).toEqual(['480p']);
    expect([early.probes, all.probes - early.probes]).toEqual([8, 2]);
  });

  /** The result of a probe and the ranges that it requests, on a link that delivers a segment of 500 kB at `speed`. */
  async function probed(speed: number, playlistMs = 0, isBrief = false) {
    vi.useFakeTimers();
    const ranges: string[] = [];
    vi.stubGlobal('fetch', async (url: string, { headers: { range }, signal }: { headers: { range?: string }; signal: AbortSignal }) => {
      const bytes = Number(range?.split('-')[1]) + 1;
      await new Promise((resolve, reject) => {
        setTimeout(resolve, range ? (bytes / 500_000 / speed) * 2_000 : playlistMs);
        signal.onabort = reject;
      });
      if (range === undefined) return new Response('#EXTINF:1.0,\nmain/s1.m4s\n#EXTINF:2.0,\nmain/s2.m4s\n');
      ranges.push(`${url} ${range}`);
      return new Response(new Uint8Array(bytes), { headers: { 'content-range': `bytes 0-${bytes - 1}/500000` } });
    });
    const result = probe('http://edge/c/main.m3u8', { isBrief });
    await vi.runAllTimersAsync();
    return { speed: Number((await result)?.toFixed(1)), ranges };
  }

  test('a probe loads more only while its result is in doubt', async () => {
    expect(await probed(0.3)).toEqual({ speed: 0.3, ranges: ['http://edge/c/main/s2.m4s bytes=0-23999'] });
    expect((await probed(8)).ranges).toHaveLength(1);
    expect(await probed(2)).toMatchObject({ speed: 2, ranges: { length: 3 } });
  });

  test('a brief probe loads once, and reports only a link that is clearly too slow', async () => {
    expect(await probed(0.3, 0, true)).toMatchObject({ speed: 0.3, ranges: { length: 1 } });
    expect(await probed(0.7, 0, true)).toMatchObject({ speed: NaN, ranges: { length: 1 } });
  });

  test('only the probe before audio-only is brief', async () => {
    const measure = vi.fn(async () => 0.1);
    for (const playing of ['main', '480p']) {
      const adapter = new Adapter(measure, () => {});
      for (let nowMs = 0; nowMs <= 3_000; nowMs += 100) await adapter.observe(nowMs, { ladder, playing, endS: nowMs / 5_000, aheadS: 0.1, targetS: 1 });
    }
    expect(measure.mock.calls).toEqual([['main', false], ['480p', true]]);
  });

  test('a probe that waits behind the stream finds the link full', async () => {
    expect(await probed(8, 2_000)).toEqual({ speed: 0, ranges: [] });
    expect(await probed(0.05)).toEqual({ speed: 0, ranges: [] });
  });
});

test('parts are prefetched on long round trips only, once, and few at a time', async () => {
  vi.useFakeTimers();
  const asked: string[] = [];
  vi.stubGlobal('fetch', (url: string) => new Promise((respond) => asked.push(url) && setTimeout(respond, 200, new Response(''))));
  const prefetcher = new Prefetcher(String);
  for (const url of ['p1', 'p2']) {
    prefetcher.listed([url], 200);
    expect(asked).not.toContain(url);
    prefetcher.take(url);
    await vi.advanceTimersByTimeAsync(200);
  }
  prefetcher.listed(['p3', 'p4'], 200);
  prefetcher.take('p3');
  prefetcher.listed(['p4', 'p5', 'p6', 'p7'], 200);
  expect(asked).toEqual(['p1', 'p2', 'p3', 'p4', 'p5', 'p6']);
});

test('a slow download reports its progress, and fails only when it falls silent', async () => {
  vi.useFakeTimers();
  let body!: ReadableStreamDefaultController;
  vi.stubGlobal('fetch', async (_: string, { signal }: RequestInit) => {
    signal?.addEventListener('abort', () => body.error());
    return new Response(new ReadableStream({ start: (controller) => void (body = controller) }));
  });
  const [prefetcher, ended] = [new Prefetcher(String), vi.fn()];
  void prefetcher.take('key-frame').data.then(ended);
  for (let piece = 0; piece < 3; piece += 1) {
    body.enqueue(new Uint8Array(1));
    await vi.advanceTimersByTimeAsync(MAX_SILENCE_MS - 1);
    expect([performance.now() - prefetcher.heardMs, ended.mock.calls]).toEqual([MAX_SILENCE_MS - 1, []]);
  }
  await vi.advanceTimersByTimeAsync(1);
  expect(ended).toHaveBeenCalledWith(null);
});

test('a segment that was loaded in one rendition is not loaded again in the next', () => {
  const part = (fragment: { sn: number }, video: object | null = null) => ({
    fragment,
    elementaryStreams: { video },
    get loaded() {
      return this.elementaryStreams.video !== null;
    },
  });
  const partList = [{ sn: 7 }, { sn: 8 }].flatMap((fragment) => [part(fragment), part(fragment)]);
  markLoaded({ partList } as never, part({ sn: 7 }, {}) as never);
  expect(partList.map(({ loaded }) => loaded)).toEqual([true, true, false, false]);
});

test('the first parts are prefetched, the later ones as requests end', async () => {
  const asked: string[] = [];
  vi.stubGlobal('fetch', async (url: string) => new Response(String(asked.push(url))));
  const [prefetcher, parts] = [new Prefetcher(String), ['p1', 'p2', 'p3', 'p4', 'p5', 'p6']];
  prefetcher.began(80);
  prefetcher.listed(parts, 200);
  expect(asked).toHaveLength(4);
  await vi.waitFor(() => expect(asked).toEqual(parts));
});

test('hls.js gets prefetched parts without a request, and loads those that fail itself', async () => {
  const [asked, direct] = [new Map<string, (response: Response) => void>(), [] as string[]];
  vi.stubGlobal('fetch', (url: string) => new Promise((respond) => asked.set(url, respond)));
  const prefetcher = new Prefetcher((url) => `${url}?token=two`);
  class Base {
    stats = {};
    load({ url }: { url: string }): void {
      direct.push(url);
    }
  }
  const Loader = prefetchLoader(Base as never, prefetcher);
  const [onSuccess, onAbort] = [vi.fn(), vi.fn()];
  prefetcher.began(80);
  prefetcher.listed(['loads', 'fails', 'aborted', 'unused', 'queued'], 200);
  for (const url of ['loads', 'fails', 'aborted', 'queued']) {
    const loader = new Loader({} as never);
    loader.load({ url } as never, {} as never, { onSuccess, onAbort } as never);
    if (url === 'aborted') loader.abort();
  }
  for (const [url, respond] of asked) respond(new Response('part', { status: url.startsWith('fails') ? 404 : 200 }));
  await vi.waitFor(() => expect([direct, onSuccess.mock.calls.map(([{ url, data }]) => [url, data.byteLength])]).toEqual([['fails'], [['loads', 4], ['queued', 4]]]));
  expect([onAbort.mock.calls.length, [...asked.keys()].slice(3)]).toEqual([1, ['unused?token=two', 'queued?token=two']]);
});

test("an edge's refusal on the other pool has its reason, and a proxy's is none", async () => {
  vi.stubGlobal('XMLHttpRequest', Date);
  const error = (type: string) => {
    const networkDetails = new Response('{"detail":"watching elsewhere"}', { status: 403, headers: { 'content-type': type } });
    return { details: 'fragLoadError', networkDetails } as unknown as ErrorData;
  };
  const refused = error('application/problem+json');
  expect(await explained(new HlsAccess().refusalOf(refused)!, refused)).toMatchObject({ kind: 'denied', status: 403, reason: 'watching elsewhere' });
  expect(new HlsAccess().refusalOf(error('text/html'))).toBeNull();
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

describe('a connection that has gone silent', () => {
  const PLAYLIST = 'http://edge/live/c.m3u8';

  /** A look-up from a page of `origin`, to which the pools respond with these statuses, or never. */
  async function lookUpFrom(origin: string, statuses: Partial<Record<Pool, number>>) {
    vi.useFakeTimers();
    vi.stubGlobal('location', { origin });
    vi.stubGlobal('fetch', (_url: string, { credentials, signal }: { credentials: Pool; signal: AbortSignal }) => {
      const status = statuses[credentials];
      return status === undefined ? new Promise((_, reject) => (signal.onabort = reject)) : Promise.resolve(new Response('', { status }));
    });
    const found = lookUpAny([PLAYLIST]);
    await vi.runAllTimersAsync();
    const { pool, verdict } = await found;
    return [pool, verdict.kind];
  }

  test('is left for the other pool', async () => {
    expect(await lookUpFrom('http://edge', { omit: 404 })).toEqual(['omit', 'absent']);
    expect(await lookUpFrom('http://edge', { 'same-origin': 404, omit: 404 })).toEqual(['same-origin', 'absent']);
  });

  test('is awaited where cookies are needed, or there is no other pool', async () => {
    expect(await lookUpFrom('http://edge', { omit: 401 })).toEqual(['same-origin', 'unreachable']);
    expect(await lookUpFrom('http://shop', { omit: 404 })).toEqual(['same-origin', 'unreachable']);
  });
});
