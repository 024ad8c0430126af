/**
 * A class on a network that only a TURN server can leave: the studio shares a tab with its sound and the camera, and a
 * page publishes simulcast. Needs `tidewater dev` with RELAY as its `webrtc.advertise`, and that TURN server.
 *
 *     npm run e2e:classroom -- http://127.0.0.1:8080 RELAY 127.0.0.1:8189 TURN_IP
 */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Page } from 'playwright-core';
import { openBrowser } from './browser.mjs';
import { startRelay } from './relay.ts';

const [edge = '', listen = '', port = '', turn = ''] = process.argv.slice(2);
const relay = Object.assign(startRelay(listen, port), { tcp: false, only: turn });
const flags = ['--use-fake-device-for-media-stream', '--auto-accept-camera-and-microphone-capture', '--auto-select-tab-capture-source-by-title=Slides', '--allow-loopback-in-peer-connection'];
const [host, guest] = [await openBrowser({ flags, audible: true }), await openBrowser({ camera: true })];
const [studio, viewer]: [Page, Page] = [host.page, guest.page];
const TONE_HZ = 3_000;

/** The page's content security policy forbids Playwright's own polling. */
async function until(holds: () => Promise<boolean>): Promise<void> {
  for (const deadline = Date.now() + 45_000; !(await holds()); await sleep(200)) assert(Date.now() < deadline, `never true: ${String(holds)}`);
}

/** Waits until the viewer's picture has this colour at its top, and the camera's green in its corner or not. */
async function shows(channel: number, hasCamera: boolean): Promise<void> {
  const check = ([top, corner]: number[]): boolean => {
    const canvas = new OffscreenCanvas(20, 20).getContext('2d', { willReadFrequently: true })!;
    canvas.drawImage(document.querySelector('video')!, 0, 0, 20, 20);
    const isMostly = (at: number, wanted?: number): boolean => {
      const pixel = canvas.getImageData(at, at, 1, 1).data.slice(0, 3);
      return pixel.every((value, index) => index === wanted || value + 50 < pixel[wanted!]!);
    };
    return isMostly(1, top) && isMostly(19, corner);
  };
  await until(() => viewer.evaluate(check, [channel, hasCamera ? 1 : channel]));
}

async function hearsTheTab(): Promise<void> {
  // The first packet of audio may follow the first frame.
  await until(() => viewer.evaluate("document.querySelector('video').srcObject.getAudioTracks().length > 0"));
  const analyser = await viewer.evaluateHandle(() => {
    const context = new AudioContext({ sampleRate: 48_000 });
    const node = new AnalyserNode(context, { fftSize: 2_048 });
    context.createMediaStreamSource(document.querySelector('video')!.srcObject as MediaStream).connect(node);
    return node;
  });
  const isLoud = ([node, hz]: readonly [AnalyserNode, number]): boolean => {
    const levels = new Float32Array(node.frequencyBinCount);
    node.getFloatFrequencyData(levels);
    return levels[(hz * node.fftSize) / 48_000]! > -40;
  };
  await until(() => viewer.evaluate(isLoud, [analyser, TONE_HZ] as const));
}

async function sharesSlides(): Promise<void> {
  const slides = await studio.context().newPage();
  await slides.setViewportSize({ width: 640, height: 360 });
  await slides.setContent('<title>Slides</title><body style="background: red">');
  await slides.evaluate((frequency) => {
    const context = new AudioContext();
    const tone = new OscillatorNode(context, { frequency });
    tone.connect(context.destination);
    tone.start();
  }, TONE_HZ);
  await studio.goto(`${edge}/studio/live/c`);
  for (const id of ['screen', 'inset', 'mute', 'go']) await studio.click(`#${id}`);
  await studio.locator('#pill[data-state=live]').waitFor();
  await slides.bringToFront();
  await viewer.goto(`${edge}/watch/live/c?protocol=webrtc`);
  await shows(0, true);
  await hearsTheTab();
  await slides.evaluate("document.body.style.background = 'blue'");
  await shows(2, true);
  await studio.click('#inset');
  await shows(2, false);
  assert.equal(await viewer.evaluate('window.tidewater.stats().protocol'), 'webrtc');
  await Promise.all([studio.click('#go'), slides.close()]);
}

/** The small layer comes first, as in most examples. */
async function publishesSimulcast(): Promise<void> {
  Object.assign(relay, { only: null });
  await Promise.all([studio.goto(`${edge}/healthz`), viewer.goto('about:blank')]);
  await studio.evaluate(async () => {
    const stream = await navigator.mediaDevices.getUserMedia({ video: { width: 640, height: 360 }, audio: true });
    const peer = new RTCPeerConnection({ bundlePolicy: 'max-bundle' });
    const sendEncodings = [{ rid: 'l', scaleResolutionDownBy: 2 }, { rid: 'h' }];
    for (const track of stream.getTracks()) peer.addTransceiver(track, { direction: 'sendonly', ...(track.kind === 'video' && { sendEncodings }) });
    await peer.setLocalDescription();
    const response = await fetch('/whip/live/s', { method: 'POST', headers: { 'content-type': 'application/sdp' }, body: peer.localDescription!.sdp });
    await peer.setRemoteDescription({ type: 'answer', sdp: await response.text() });
    Object.assign(window, { peer });
  });
  const isListed = async (): Promise<boolean> => /x360\b[^]*x180\b|x180\b[^]*x360\b/.test(await (await studio.request.get(`${edge}/live/s.m3u8`)).text());
  await until(isListed);
  for (const [query, height] of [['', 360], ['&q=180p', 180]] as const) {
    await viewer.goto(`${edge}/watch/live/s?protocol=llhls${query}`);
    const plays = (): Promise<boolean> => viewer.evaluate((wanted) => window.tidewater?.stats().height === wanted && window.tidewater.stats().frames > 45, height);
    await until(plays);
  }
}

try {
  await sharesSlides();
  assert(relay.bytes.udp > 0 && relay.bytes.tcp === 0);
  await publishesSimulcast();
} catch (error) {
  console.error(await viewer.evaluate('window.tidewater?.stats()'), await studio.locator('body').innerText(), host.complaints.console, guest.complaints.console);
  throw error;
} finally {
  await Promise.all([host.close(), guest.close()]);
}
