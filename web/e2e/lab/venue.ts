/**
 * A WebRTC server in a namespace of its own, and Chromium behind a link to it.
 */
import type { ChildProcess } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import type { Page } from 'playwright-core';
import { BROWSER, openBrowser } from '../browser.mjs';
import { addHost, Link } from './link.ts';
import { eventually, FFMPEG, file, run, SERVER, start, stop } from './programs.ts';

/** The state of a viewer's newest connection. Counts are of all its connections. */
export interface Reading {
  readonly atMs: number;
  readonly frames: number;
  readonly keyFrames: number;
  readonly height: number;
  readonly videoPackets: number;
  /** Seconds of audio that were not made up. */
  readonly heardS: number;
  readonly bufferedS: number;
  /** The brightness of the picture's upper left corner. */
  readonly shade: number;
  /** What Tidewater's page reports. */
  readonly stalledS: number;
}

export class Venue {
  readonly link: Link;
  readonly name: 'Tidewater' | 'MediaMTX';
  private readonly host: string;
  private room = 0;
  private encoder: ChildProcess | null = null;
  private browser: Awaited<ReturnType<typeof openBrowser>> | null = null;

  constructor(name: 'Tidewater' | 'MediaMTX') {
    this.name = name;
    this.host = name.toLowerCase();
    [this.host, `${this.host}-client`].forEach(addHost);
    this.link = new Link(this.host, `${this.host}-client`);
  }

  get isOurs(): boolean {
    return this.name === 'Tidewater';
  }

  get whip(): string {
    return this.isOurs ? `${this.base}/whip/live/r${this.room}` : `${this.base}/live/r${this.room}/whip`;
  }

  get page(): Page {
    return this.browser!.page;
  }

  private get base(): string {
    return `http://${this.link.serverIp}:${this.isOurs ? 8080 : 8889}`;
  }

  async start(): Promise<void> {
    await this.link.ready();
    const { serverIp } = this.link;
    writeFileSync(file('mediamtx.yml'), readFileSync('../bench/peers/mediamtx-realtime.yml', 'utf8').replaceAll('{ip}', serverIp));
    const settings = [`http.listen=${serverIp}:8080`, `webrtc.listen=${serverIp}:8189`, 'record.store=off', 'transcode.viewers=1000000'];
    const ours = `'${SERVER}' dev --data data ${settings.map((setting) => `--set ${setting}`).join(' ')}`;
    start(this.host, `ip netns exec ${this.host} ${this.isOurs ? ours : `'${resolve('../target/mediamtx/bin/mediamtx')}' mediamtx.yml`}`);
    await eventually(() => run(`ip netns exec ${this.host} curl --noproxy '*' ${this.isOurs ? '--fail' : ''} ${this.base}/readyz`));
  }

  /** Begins a run, with a new room and a new browser. */
  async open(): Promise<void> {
    this.room += 1;
    this.link.routeByDefault();
    const launcher = file(`${this.host}.sh`);
    writeFileSync(launcher, `#!/bin/sh\nexec nsenter --net=/run/netns/${this.host}-client '${BROWSER}' "$@"\n`, { mode: 0o755 });
    const flags = ['--auto-select-tab-capture-source-by-title=Slides', `--unsafely-treat-insecure-origin-as-secure=${this.base}`, '--window-size=1920,1080'];
    this.browser = await openBrowser({ launcher, flags });
    await this.page.setViewportSize({ width: 240, height: 160 });
    await this.page.emulateMedia({ reducedMotion: 'reduce' });
  }

  /** Publishes a clip in a loop over WHIP. With `rtmp`, Tidewater gets all its tracks over RTMP. */
  publish(clip: string, way: 'over the link' | 'nearby' | 'rtmp'): void {
    const whip = `-map 0:v:0 -map 0:a -c copy -ts_buffer_size 4000000 -rtp_history 2048 -f whip ${this.whip}`;
    const output = way === 'rtmp' && this.isOurs ? `-map 0 -c copy -f flv rtmp://127.0.0.1/live/r${this.room}` : whip;
    const host = way === 'over the link' ? `${this.host}-client` : this.host;
    this.encoder = start(`${this.host}-encoder`, `ip netns exec ${host} env -u http_proxy '${FFMPEG}' -nostdin -re -stream_loop -1 -i ${clip} ${output}`);
  }

  async unpublish(): Promise<void> {
    if (this.encoder !== null) await stop(this.encoder);
  }

  /** A tab of the server's origin without a content security policy. */
  async newTab(): Promise<Page> {
    const tab = await this.page.context().newPage();
    await tab.route('**/blank', (route) => route.fulfill({ contentType: 'text/html', body: '<body style="height: 99vh">' }));
    await tab.goto(`${this.base}/blank`);
    return tab;
  }

  /** Opens the server's own player page. */
  async watch(readsShade = false): Promise<void> {
    await this.page.addInitScript(sample, readsShade);
    await this.page.goto(this.isOurs ? `${this.base}/watch/live/r${this.room}?protocol=webrtc` : `${this.base}/live/r${this.room}/`, { waitUntil: 'commit' });
  }

  /** Ends the run, and returns what the viewer has had. */
  async close(): Promise<Reading[]> {
    const readings = await this.page.evaluate<Reading[]>('window.readings');
    await Promise.all([this.browser?.close(), this.unpublish()]);
    this.link.reset();
    this.link.set({});
    return readings;
  }
}

/** Runs in the page. */
function sample(readsShade: boolean): void {
  const [readings, peers] = [[] as Reading[], [] as RTCPeerConnection[]];
  const tracks = new Map<string, RTCInboundRtpStreamStats>();
  const canvas = new OffscreenCanvas(1, 1).getContext('2d', { willReadFrequently: true })!;
  class Observed extends RTCPeerConnection {
    constructor(configuration?: RTCConfiguration) {
      super(configuration);
      peers.push(this);
    }
  }
  Object.assign(window, { readings, RTCPeerConnection: Observed });
  const read = async (): Promise<void> => {
    const report = await peers.at(-1)?.getStats().catch(() => undefined);
    report?.forEach((entry: RTCInboundRtpStreamStats) => entry.type === 'inbound-rtp' && tracks.set(`${peers.length} ${entry.id}`, entry));
    const sum = (kind: string, of: (track: RTCInboundRtpStreamStats) => number | undefined): number =>
      [...tracks.values()].reduce((total, track) => total + (track.kind === kind ? (of(track) ?? 0) : 0), 0);
    const video = document.querySelector('video');
    if (readsShade && video !== null && video.videoWidth > 0) canvas.drawImage(video, 32, 32, 8, 8, 0, 0, 1, 1);
    readings.push({
      atMs: Date.now(),
      frames: sum('video', (it) => it.framesDecoded),
      keyFrames: sum('video', (it) => it.keyFramesDecoded),
      height: video?.videoHeight ?? 0,
      videoPackets: sum('video', (it) => it.packetsReceived),
      heardS: sum('audio', (it) => (it.totalSamplesReceived ?? 0) - (it.concealedSamples ?? 0)) / 48_000,
      bufferedS: sum('video', (it) => it.jitterBufferDelay),
      shade: canvas.getImageData(0, 0, 1, 1).data[1]!,
      stalledS: window.tidewater?.stats().stalled_s ?? NaN,
    });
  };
  setInterval(() => void read(), 100);
}
