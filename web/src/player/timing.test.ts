/** The small clocks of the player: back-off, chaser, stall watch, meters. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { FIRST_RETRY_MS, MAX_DELAY_MS, retryDelayMs } from './backoff';
import { Chaser, follow, shouldJump, START_MS, StartSkip } from './chaser';
import { CounterMeter, SpanMeter } from './meter';
import { bufferedAheadS, bufferedEndS, crossGap } from './playhead';
import { BLIND_MS, STALL_AFTER_MS, StallWatch } from './stall';

describe('back-off', () => {
  test('the first retry comes almost at once, later ones double up to the limit', () => {
    expect(retryDelayMs(0, 0.999)).toBeLessThan(FIRST_RETRY_MS);
    const longest = [1, 2, 3, 4, 5, 6, 20].map((attempt) => retryDelayMs(attempt, 1));
    expect(longest).toEqual([500, 1000, 2000, 4000, 8000, MAX_DELAY_MS, MAX_DELAY_MS]);
  });

  test('no two viewers need come at the same time', () => {
    expect(retryDelayMs(3, 0)).toBe(1000);
    expect(retryDelayMs(3, 0.5)).toBe(1500);
    expect(retryDelayMs(0, 0)).toBe(0);
  });
});

describe('chaser', () => {
  test('jumps rather than chase for a minute', () => {
    expect(shouldJump(5.5, 0.6)).toBe(false);
    expect(shouldJump(6, 0.6)).toBe(true);
  });

  test('skips once at the start, as soon as the buffer allows it', () => {
    const skip = new StartSkip();
    expect(skip.skipS(0, { latencyS: 1.4, targetS: 0.6, aheadS: 0.9 })).toBe(0);
    expect(skip.skipS(100, { latencyS: 1.4, targetS: 0.6, aheadS: 1.3 })).toBeCloseTo(0.8);
    expect(skip.skipS(200, { latencyS: 1.4, targetS: 0.6, aheadS: 1.3 })).toBe(0);
    expect(new StartSkip().skipS(0, { latencyS: 0.7, targetS: 0.6, aheadS: 5 })).toBe(0);
    const late = new StartSkip();
    late.skipS(0, { latencyS: 1.4, targetS: 0.6, aheadS: 0.2 });
    expect(late.skipS(START_MS + 100, { latencyS: 1.4, targetS: 0.6, aheadS: 5 })).toBe(0);
  });
});

describe('chaser in single browsers', () => {
  /** The buffer after 30 s of a steady stream, with a decoder that discards frames whenever `discards`. */
  function settledS(discards: (aheadS: number, nowMs: number) => boolean): number {
    let discarded = 0;
    const [chaser, video] = [new Chaser(() => discarded), { currentTime: -0.3, playbackRate: 1 }];
    for (let nowMs = 100; nowMs <= 30_000; nowMs += 100) {
      video.currentTime += video.playbackRate / 10;
      const aheadS = nowMs / 1000 - video.currentTime;
      if (discards(aheadS, nowMs)) discarded += 20;
      follow(video, chaser.advise(nowMs, video.currentTime, { latencyS: aheadS, targetS: 0.3, aheadS }));
    }
    return 30 - video.currentTime;
  }

  test('widens the buffer until no frames are missing, up to a limit', () => {
    expect(settledS((aheadS) => aheadS < 0.55)).toBeCloseTo(0.7, 1);
    expect(settledS(() => true)).toBeCloseTo(0.9, 1);
  });

  test('keeps the short buffer if frames are discarded only now and then, as by a seek', () => {
    expect(settledS(() => false)).toBeCloseTo(0.3);
    expect(settledS((_, nowMs) => nowMs % 3_000 < 200)).toBeCloseTo(0.3);
  });

  test.each([
    { browser: 'WebKitGTK', vendor: 'Apple Computer, Inc.', platform: 'Linux x86_64', playbackRate: 1 },
    { browser: 'Safari', vendor: 'Apple Computer, Inc.', platform: 'MacIntel', playbackRate: 1.1 },
    { browser: 'Chromium', vendor: 'Google Inc.', platform: 'Linux x86_64', playbackRate: 1.1 },
  ])('$browser skips, and chases at rate $playbackRate', ({ vendor, platform, playbackRate }) => {
    vi.stubGlobal('navigator', { vendor, platform });
    onTestFinished(() => void vi.unstubAllGlobals());
    const video = { currentTime: 0, playbackRate: 1 };
    follow(video, { rate: 1.1, skipS: 2 });
    expect(video).toEqual({ currentTime: 2, playbackRate });
  });
});

describe('stall watch', () => {
  const still = { timeS: 5, expected: true, seeking: false };

  test('counts one stall however long it is, and its time', () => {
    const watch = new StallWatch();
    watch.observe(0, { ...still, timeS: 4.9 }, true);
    watch.observe(100, still, true);
    const began = [];
    for (let now = 200; now <= 2_100; now += 100) began.push(watch.observe(now, still, true).stallBegan);
    expect(began.filter(Boolean)).toHaveLength(1);
    expect(began.indexOf(true)).toBe((STALL_AFTER_MS + 100 - 200) / 100);
    expect(watch.observe(2_200, { ...still, timeS: 5.1 }, true).advanced).toBe(true);
    expect(watch.stalls).toBe(1);
    expect(watch.stalledMs).toBe(2_000);
    expect(watch.isStill).toBe(false);
  });

  test('standing still before the first picture is no stall, but is told', () => {
    const watch = new StallWatch();
    watch.observe(0, still, false);
    expect(watch.observe(1_000, still, false)).toMatchObject({ stillMs: 1_000, stallBegan: false });
    expect(watch.stalls).toBe(0);
  });

  test('a pause is no stall', () => {
    const watch = new StallWatch();
    watch.observe(0, still, true);
    watch.observe(100, { ...still, expected: false }, true);
    expect(watch.observe(1_000, still, true).stillMs).toBe(0);
    expect(watch.observe(1_200, still, true).stallBegan).toBe(false);
  });

  test('says nothing about time in which nobody looked', () => {
    const watch = new StallWatch();
    watch.observe(0, still, true);
    expect(watch.observe(BLIND_MS + 1, still, true).stillMs).toBe(0);
  });

  test('a seek is no progress until something is shown of it', () => {
    const watch = new StallWatch();
    watch.observe(0, still, false);
    expect(watch.observe(100, { ...still, timeS: 9, seeking: true }, false)).toMatchObject({ advanced: false, stillMs: 100 });
    expect(watch.observe(200, { ...still, timeS: 9 }, false)).toMatchObject({ advanced: false, stillMs: 200 });
    expect(watch.observe(300, { ...still, timeS: 9.1 }, false)).toMatchObject({ advanced: true, stillMs: 0 });
  });

  test('a jump back is movement, not progress', () => {
    const watch = new StallWatch();
    watch.observe(0, still, true);
    expect(watch.observe(100, { ...still, timeS: 3 }, true)).toMatchObject({ advanced: false, stillMs: 0 });
  });
});

describe('meters', () => {
  test('a span meter averages by duration and forgets what is past its window', () => {
    const meter = new SpanMeter(2);
    expect(meter.perSecond()).toBeNull();
    meter.add(9_000, 1);
    meter.add(1_000, 1);
    meter.add(1_000, 1);
    expect(meter.perSecond()).toBe(1_000);
    meter.add(500, 0);
    expect(meter.perSecond()).toBe(1_000);
  });

  test('a counter meter reads growth, and starts anew when the counter does', () => {
    const meter = new CounterMeter(2_000);
    for (let i = 0; i <= 30; i++) meter.read(i * 100, i * 3);
    expect(meter.perSecond()).toBeCloseTo(30);
    meter.read(3_100, 0);
    expect(meter.perSecond()).toBeNull();
  });
});

describe('playhead', () => {
  const ranges = (...pairs: [number, number][]): Pick<TimeRanges, 'length' | 'start' | 'end'> => ({
    length: pairs.length,
    start: (i) => pairs[i]![0],
    end: (i) => pairs[i]![1],
  });

  test('measures to the end of the range it is in, over small gaps only', () => {
    expect(bufferedAheadS(ranges([0, 10]), 8)).toBe(2);
    expect(bufferedAheadS(ranges([0, 10], [10.05, 12]), 8)).toBe(4);
    expect(bufferedAheadS(ranges([0, 10], [11, 12]), 8)).toBe(2);
    expect(bufferedAheadS(ranges([0, 10]), 12)).toBe(0);
    expect(bufferedAheadS(ranges(), 1)).toBe(0);
    expect(bufferedEndS(ranges([0, 10], [11, 12]))).toBe(12);
    expect(bufferedEndS(ranges())).toBeNull();
  });

  test.each([
    ['before the first media', 0, 1, 5.001],
    ['far from a gap', 9, 4, 9],
    ['at a gap', 9.9, 4, 10.081],
    ['starved before a gap', 9.7, 2, 10.081],
    ['at the end', 12, 2, 12],
  ])('goes to the right place when it is %s', (_, currentTime, readyState, expected) => {
    const video = { buffered: ranges([5, 10], [10.08, 12]), currentTime, readyState, seeking: false, HAVE_FUTURE_DATA: 3 } as const;
    crossGap(video);
    expect(video.currentTime).toBeCloseTo(expected, 4);
  });

  test.each([
    ['leaves a rest that is too short to complete it', 9.8, 10.081],
    ['stays where there is enough', 8, 8],
  ])('in a seek, %s', (_, currentTime, expected) => {
    const video = { buffered: ranges([5, 10], [10.08, 12]), currentTime, readyState: 1, seeking: true, HAVE_FUTURE_DATA: 3 } as const;
    crossGap(video);
    expect(video.currentTime).toBeCloseTo(expected, 4);
  });
});
