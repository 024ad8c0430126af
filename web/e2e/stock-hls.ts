/**
 * Plays a room from its start to its end with the default settings of hls.js. Fails on a fatal error or a long stall.
 *
 *     npm run e2e:stock-hls -- http://127.0.0.1:8080/live/demo.m3u8
 */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type Library from 'hls.js';
import { openBrowser } from './browser.mjs';

declare const Hls: typeof Library;
const MAX_STALL_SECONDS = 2;
/** The last frames wait for the playlist's end, which follows `room.publish_grace`. */
const LAST_SECONDS = 3;

interface Playback {
  played: number;
  /** Positions are in seconds from the end, and so negative. */
  stalls: { position: number; seconds: number }[];
}

/** Runs in the page. */
function play(url: string): Promise<Playback> {
  const video = document.body.appendChild(Object.assign(document.createElement('video'), { muted: true, autoplay: true }));
  const [hls, stalls] = [new Hls(), [] as Playback['stalls']];
  const errors: string[] = [];
  const describe = (): string => {
    const buffered = Array.from({ length: video.buffered.length }, (_, at) => `${video.buffered.start(at)} to ${video.buffered.end(at)}`);
    const playlist = hls.latestLevelDetails?.m3u8.split('\n').slice(-25).join('\n');
    return `at ${video.currentTime} of ${video.duration} s; buffered: ${buffered.join(', ')}; errors: ${errors.slice(-5).join(', ')}\n${playlist}`;
  };
  hls.loadSource(url);
  hls.attachMedia(video);
  return new Promise((resolve, reject) => {
    let [position, since] = [0, performance.now()];
    const finish = (): void => {
      const early = stalls.map((stall) => ({ ...stall, position: stall.position - video.currentTime }));
      resolve({ played: video.currentTime - video.played.start(0), stalls: early });
    };
    setInterval(() => {
      const seconds = (performance.now() - since) / 1000;
      // hls.js 1.7 fires no `ended` if a gap below `maxBufferHole` lies behind the playhead (`_streamEnded`), or if the
      // last part has come with the playlist's end (`getFragmentAtPosition`).
      const details = hls.latestLevelDetails;
      if (seconds > 2 && details?.live === false && details.edge - position < 0.5) finish();
      if (seconds > 30) reject(new Error(`stopped ${describe()}`));
      if (video.currentTime === position) return;
      if (video.played.length > 0 && position > video.played.start(0) && seconds > 0.25) stalls.push({ position, seconds });
      [position, since] = [video.currentTime, performance.now()];
    }, 50);
    hls.on(Hls.Events.ERROR, (_, { fatal, details }) => {
      errors.push(`${details} at ${position.toFixed(1)} s`);
      if (fatal) reject(new Error(`failed ${describe()}`));
    });
    video.onended = finish;
  });
}

const [url = ''] = process.argv.slice(2);
const { page, close } = await openBrowser();
try {
  for (let attempts = 0; attempts < 60 && !(await page.request.get(url)).ok(); attempts++) await sleep(500);
  await page.addScriptTag({ path: 'node_modules/hls.js/dist/hls.min.js' });
  const { played, stalls } = await page.evaluate(play, url);
  const seconds = stalls.filter(({ position }) => position < -LAST_SECONDS).map((stall) => stall.seconds);
  const longest = Math.max(0, ...seconds);
  console.log(`hls.js played ${played.toFixed(0)} s with ${seconds.length} stalls, the longest ${longest.toFixed(2)} s`);
  assert.ok(longest <= MAX_STALL_SECONDS, 'a stall was too long');
} finally {
  await close();
}
