/**
 * WHIP and WHEP with media of real size on real links. Tidewater and MediaMTX run each row at the same time, each with
 * its own link and its own player page in Chromium.
 *
 * It prints medians of what the viewer decodes, and asserts nothing about time.
 */
import { writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { FULL_HD } from './camera.ts';
import { encode, file, printHead, printRow, ROWS, run, slug } from './programs.ts';
import { Venue, type Reading } from './venue.ts';

/** By name and unit. Infinity is never, NaN not applicable. */
type Figures = Record<string, number>;
/** Plays a row, and returns what computes its figures. */
type Row = (venue: Venue) => Promise<(readings: Reading[]) => Figures>;

const RUNS = Number(process.env['LAB_RUNS'] ?? 3);
const FPS = 25;
/** A picture that stands for over half a second is frozen. It is sampled every 100 ms. */
const FROZEN_MS = 550;
const GOOD = { rateBps: 20e6, roundTripMs: 80, queueMs: 100 };
/** ffmpeg does not pace its packets, so a key frame would overflow the queue of a slower uplink. */
const FAST = { ...GOOD, upBps: 100e6 };
const SLIDE_MS = 10_000;

/** 1080p at 6 Mbit/s without B-frames, 360p, and Opus. */
function clip(gopS: number): string {
  const [name, tracks] = [`webrtc-${gopS}.flv`, `-filter_complex "${FULL_HD.pictures}" -filter_complex sine=r=48000[s] -map [a] -map [c] -map [s]`];
  encode(name, `${tracks} -t 8 -c:v libx264 ${FULL_HD.options} -bf:v:0 0 -x264-params:v:0 ipratio=1.7 -qp:v:0 29 -g ${gopS * FPS} -c:a libopus -ac 2`);
  return name;
}

const between = (readings: Reading[], fromMs: number, toMs = Infinity): Reading[] => readings.filter(({ atMs }) => atMs >= fromMs && atMs <= toMs);
const growth = (readings: Reading[], key: keyof Reading): number => readings.at(-1)![key] - readings[0]![key];
const secondsTo = (reading: Reading | undefined, fromMs: number): number => ((reading?.atMs ?? Infinity) - fromMs) / 1000;
const heardPercent = (readings: Reading[]): number => (1e5 * growth(readings, 'heardS')) / growth(readings, 'atMs');

/** The times for which a count stood still, each with its end. */
function stills(readings: Reading[], key: keyof Reading = 'frames'): { ms: number; end: Reading }[] {
  const changes = readings.filter((it, at) => at === 0 || at === readings.length - 1 || it[key] !== readings[at - 1]![key]);
  return changes.slice(1).map((end, at) => ({ ms: end.atMs - changes[at]!.atMs, end }));
}

/** The reading from which the picture moves to the end of these. */
function smoothFrom(readings: Reading[]): Reading | undefined {
  const from = stills(readings).findLast(({ ms }) => ms > FROZEN_MS)?.end ?? readings[0];
  return from === readings.at(-1) ? undefined : from;
}

const longestS = (readings: Reading[]): number => Math.max(...stills(readings).map(({ ms }) => ms)) / 1000;

const loss: Row = async (venue) => {
  venue.link.set(FAST);
  venue.publish(clip(2), 'over the link');
  await sleep(3_000);
  await venue.watch();
  await sleep(6_000);
  venue.link.set({ ...FAST, lossPercent: 2 });
  const fromMs = Date.now();
  await sleep(60_000);
  return (all) => {
    const readings = between(all, fromMs);
    const share = (1e5 * growth(readings, 'frames')) / FPS / growth(readings, 'atMs');
    return { 'frames, %': share, 'longest freeze, s': longestS(readings), 'audio, %': heardPercent(readings) };
  };
};

const slides: Row = async (venue) => {
  venue.link.set({ ...GOOD, upBps: 1e6, queueMs: 200 });
  const [slide, studio] = [await venue.newTab(), await venue.newTab()];
  const words = Array.from({ length: 480 }, (_, at) => Math.trunc(Math.sin(at) * 1e9).toString(36)).join(' ');
  await slide.setViewportSize({ width: 1920, height: 1080 });
  await slide.setContent(`<title>Slides</title><body style="font: 20px/1.6 serif; margin: 60px 300px">${words}
    <div id=square style="position: fixed; left: 0; top: 0; width: 200px; height: 200px; background: #000"></div>`);
  await studio.click('body');
  await studio.evaluate(shareTab, venue.whip);
  await sleep(8_000);
  await venue.watch(true);
  await sleep(6_000);
  const changes: { shade: number; atMs: number }[] = [];
  for (let shade = 40; shade <= 240; shade += 40) {
    await slide.evaluate(`square.style.background = 'rgb(${shade} ${shade} ${shade})'`);
    changes.push({ shade, atMs: Date.now() });
    await sleep(SLIDE_MS);
  }
  return (readings) => {
    const delays = changes.map(({ shade, atMs }) => secondsTo(between(readings, atMs).find((it) => Math.abs(it.shade - shade) < 15), atMs));
    return { 'changes shown of 6': delays.filter(Number.isFinite).length, 'median delay, s': median(delays), 'longest delay, s': Math.max(...delays) };
  };
};

/** Runs in the page, with the settings of the studio. */
async function shareTab(endpoint: string): Promise<void> {
  const [peer, sound] = [new RTCPeerConnection({ bundlePolicy: 'max-bundle' }), new AudioContext({ latencyHint: 'playback' })];
  const [tone, microphone] = [new OscillatorNode(sound), sound.createMediaStreamDestination()];
  tone.connect(microphone);
  tone.start();
  const screen = await navigator.mediaDevices.getDisplayMedia({ video: { width: { max: 1920 }, height: { max: 1080 }, frameRate: 30 } });
  const video = peer.addTransceiver(screen.getVideoTracks()[0]!, { direction: 'sendonly', sendEncodings: [{ maxBitrate: 2_500_000 }] });
  video.setCodecPreferences(RTCRtpReceiver.getCapabilities('video')!.codecs.filter(({ mimeType }) => /H264|rtx/.test(mimeType)));
  peer.addTransceiver(microphone.stream.getTracks()[0]!, { direction: 'sendonly' });
  await peer.setLocalDescription();
  const response = await fetch(endpoint, { method: 'POST', headers: { 'content-type': 'application/sdp' }, body: peer.localDescription!.sdp });
  await peer.setRemoteDescription({ type: 'answer', sdp: await response.text() });
  await video.sender.setParameters({ ...video.sender.getParameters(), degradationPreference: 'maintain-resolution' });
  Object.assign(window, { peer });
}

const narrowing = (way: 'nearby' | 'rtmp'): Row => async (venue) => {
  venue.link.set(GOOD);
  venue.publish(clip(2), way);
  await sleep(3_000);
  await venue.watch();
  await sleep(9_000 + 2_000 * Math.random());
  venue.link.set({ ...GOOD, rateBps: 3e6 });
  const fromMs = Date.now();
  await sleep(20_000);
  venue.link.set(GOOD);
  const toMs = Date.now();
  await sleep(24_000);
  return (all) => {
    const [narrow, after] = [between(all, fromMs, toMs), between(all, toMs)];
    const stopped = stills(narrow, 'videoPackets').find(({ ms }) => ms > 1_500);
    const lowerS = way === 'rtmp' ? secondsTo(narrow.find(({ height }) => height < FULL_HD.height), fromMs) : secondsTo(stopped?.end, fromMs + (stopped?.ms ?? 0));
    return {
      [way === 'rtmp' ? 'rendition after, s' : 'audio alone after, s']: lowerS,
      'frames, %': (1e5 * growth(narrow, 'frames')) / FPS / growth(narrow, 'atMs'),
      'audio, %': heardPercent(narrow),
      'frozen, s': stills(narrow).reduce((sum, { ms }) => sum + (ms > FROZEN_MS ? ms / 1000 : 0), 0),
      'stalls that the page reports, s': growth(narrow, 'stalledS'),
      '1080p back after, s': secondsTo(after.find((it, at) => it.height === FULL_HD.height && it.frames > (after[at - 1]?.frames ?? Infinity)), toMs),
    };
  };
};

const joining: Row = async (venue) => {
  venue.link.set({ ...GOOD, rateBps: 12e6 });
  venue.publish(clip(8), 'nearby');
  await sleep(5_000);
  await venue.watch();
  await sleep(14_000);
  return (all) => {
    const firstKeyMs = (all.findLast((it, at) => it.keyFrames > (all[at - 1]?.keyFrames ?? 0))?.atMs ?? NaN) - 8_000;
    return {
      'first frame, s': secondsTo(all.find(({ frames }) => frames > 0), all[0]!.atMs),
      'smooth, s after the next key frame': secondsTo(smoothFrom(all), firstKeyMs),
    };
  };
};

const moving: Row = async (venue) => {
  venue.link.set(GOOD);
  venue.publish(clip(2), 'nearby');
  await sleep(3_000);
  await venue.watch();
  await sleep(6_000 + 2_000 * Math.random());
  const changedMs = Date.now();
  venue.link.changeAddress();
  await sleep(15_000);
  return (all) => ({ 'smooth after, s': secondsTo(smoothFrom(between(all, changedMs)), changedMs) });
};

const returning: Row = async (venue) => {
  venue.link.set(GOOD);
  venue.publish(clip(2), 'rtmp');
  await sleep(3_000);
  await venue.watch();
  await sleep(9_000);
  await venue.unpublish();
  const leftMs = Date.now();
  await sleep(2_000);
  venue.publish(clip(2), 'rtmp');
  await sleep(8_000);
  const bufferS = (readings: Reading[]): number => growth(readings, 'bufferedS') / growth(readings, 'frames');
  return (all) => ({ 'buffer before, s': bufferS(between(all, leftMs - 3_000, leftMs)), 'buffer 5 s later, s': bufferS(between(all, leftMs + 7_000)) });
};

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? NaN;
}

const TABLE: Record<string, Row> = {
  '80 ms and 2 % loss, both ways': loss,
  'slides over 1 Mbit/s': slides,
  'downlink at half the bitrate': narrowing('nearby'),
  'the same, with a rendition': narrowing('rtmp'),
  'joining an 8 s GOP at 12 Mbit/s': joining,
  'a new address': moving,
  'the encoder returns after 2 s': returning,
};

run('rm -rf data');
[2, 8].forEach(clip);
const venues = (['Tidewater', 'MediaMTX'] as const).slice(0, process.env['LAB_GROUP'] === 'own' ? 1 : 2).map((name) => new Venue(name));
for (const venue of venues) await venue.start();
printHead(['condition', 'figure', ...venues.map(({ name }) => name)]);
for (const [name, row] of Object.entries(TABLE).filter(([name]) => ROWS.test(name))) {
  const runs: Figures[][] = [];
  for (let count = 0; count < RUNS; count += 1) {
    await Promise.all(venues.map((venue) => venue.open()));
    const judges = await Promise.all(venues.map(row));
    const readings = await Promise.all(venues.map((venue) => venue.close()));
    runs.push(judges.map((judge, at) => judge(readings[at]!)));
    writeFileSync(file(`${slug(name)}-${count}.json`), JSON.stringify({ figures: runs.at(-1), readings }));
  }
  for (const [line, figure] of Object.keys(runs[0]![0]!).entries()) {
    const values = venues.map((_, at) => median(runs.map((figures) => figures[at]![figure]!)));
    printRow([line === 0 ? name : '', figure, ...values.map((value) => (Number.isNaN(value) ? '' : Number.isFinite(value) ? value.toFixed(2) : 'never'))]);
  }
}
