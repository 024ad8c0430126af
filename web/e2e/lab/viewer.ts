/**
 * A viewer on the player page, watched from outside the player: what its screen shows, ten times a second.
 */
import type { Page } from 'playwright-core';
import type { Choice } from '../../src/player/protocol.ts';
import { STALL_AFTER_MS } from '../../src/player/stall.ts';
import type { Stats } from '../../src/player/stats.ts';
import { CELLS, type Camera } from './camera.ts';

export interface Sample {
  readonly atMs: number;
  readonly isMoving: boolean;
  /** Age of the picture; without one, the latency that the player reports. */
  readonly latencyS: number;
  readonly stats: Stats<Choice>;
}

type Reading = Omit<Sample, 'latencyS'> & { readonly frame: number | null };

/** Latency is normal up to this much above that before the fault, */
const TOLERANCE_S = 0.3;
/** once it has stayed there for this long. It is also the time over which a latency is taken. */
const STEADY_MS = 3_000;

/** Opens `url` and waits until it plays. Returns a function that fetches the samples since then. */
export async function watch(page: Page, url: string, camera: Camera): Promise<() => Promise<Sample[]>> {
  await page.setViewportSize({ width: 240, height: 160 });
  await page.goto(url);
  await page.waitForSelector('#stage[data-state=playing]', { state: 'attached' });
  const readings = await page.evaluateHandle(read, CELLS);
  return async () =>
    (await readings.jsonValue()).map(({ frame, ...reading }) => ({
      ...reading,
      latencyS: frame === null ? (reading.stats.latency_s ?? Infinity) : camera.ageS(frame, reading.atMs),
    }));
}

/** Runs in the page; the list grows until it closes. */
function read(cells: number): Reading[] {
  const readings: Reading[] = [];
  const video = document.querySelector('video')!;
  const context = new OffscreenCanvas(cells, 1).getContext('2d', { willReadFrequently: true })!;
  context.imageSmoothingEnabled = false;
  setInterval(() => {
    const stats = window.tidewater!.stats();
    const hasData = video.readyState >= video.HAVE_CURRENT_DATA && !video.seeking;
    let frame = null;
    if (hasData && video.videoWidth > 0) {
      context.drawImage(video, 0, 0, video.videoWidth, video.videoHeight / 4, 0, 0, cells, 1);
      const reds = context.getImageData(0, 0, cells, 1).data.filter((_, index) => index % 4 === 0);
      frame = reds.reduce((sum, red, bit) => sum + (red > 127 ? 2 ** bit : 0), 0);
    }
    const isMoving = hasData && stats.currentTime !== readings.at(-1)?.stats.currentTime;
    readings.push({ atMs: Date.now(), isMoving, frame, stats });
  }, 100);
  return readings;
}

/** Stalls, latencies, time to normal latency and renditions, for a fault from `fromMs` to `toMs`. */
export function summarise(samples: readonly Sample[], fromMs: number, toMs: number): string[] {
  const endMs = samples.at(-1)?.atMs ?? toMs;
  const until = (ms: number) => samples.filter(({ atMs }) => atMs >= ms - STEADY_MS && atMs <= ms);
  const latencyS = (ms: number) => median(until(ms).map((sample) => sample.latencyS));
  const normalS = latencyS(fromMs) + TOLERANCE_S;
  const staysNormal = (ms: number) => until(ms + STEADY_MS).every((sample) => sample.latencyS <= normalS);
  const normal = samples.find(({ atMs }) => atMs >= toMs && atMs + STEADY_MS <= endMs && staysNormal(atMs));

  const moving = samples.filter(({ atMs, isMoving }) => isMoving && atMs >= fromMs);
  const times = [fromMs, ...moving.map(({ atMs }) => atMs), endMs];
  const stalls = times.map((ms, index) => ms - (times[index - 1] ?? ms)).filter((ms) => ms > STALL_AFTER_MS);
  const names = moving.flatMap(({ stats }) => stats.rendition ?? []);
  const seconds = (ms: number) => `${(ms / 1000).toFixed(1)} s`;
  return [
    stalls.length === 0 ? '0' : `${stalls.length}, ${seconds(stalls.reduce((sum, ms) => sum + ms))}`,
    `${[fromMs, toMs, endMs].map((ms) => latencyS(ms).toFixed(1)).join(' / ')} s`.replaceAll('Infinity', '–'),
    normal === undefined ? `over ${seconds(endMs - STEADY_MS - toMs)}` : seconds(normal.atMs - toMs),
    names.filter((name, index) => name !== names[index - 1]).join(' → '),
  ];
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? Infinity;
}
