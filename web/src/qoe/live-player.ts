/** Connects WeChat's `<live-player>` to a reporter. */
import { CONTENT_TYPE, QoeReporter, type PlayState } from './reporter';

/** Codes of the event `statechange`. */
const STATES: Readonly<Record<number, PlayState>> = { 2003: 'playing', 2004: 'playing', 2006: 'ended', 2007: 'stalled', 2103: 'stalled', [-2301]: 'failed' };
const FLV_URL = /^(https?:.+)\/([^/?]+\/[^/?]+)\.flv(\?.*)?$/;

export interface QoeRequest {
  readonly url: string;
  readonly method: 'POST';
  readonly header: Readonly<Record<string, string>>;
  readonly data: string;
  success(answer: { readonly statusCode: number }): void;
  fail(): void;
}

export class LivePlayerQoe {
  private readonly reporter: QoeReporter;
  private url: string | null = null;
  private bufferedMs: number | null = null;
  private isDestroyed = false;

  constructor(wx: { request(options: QoeRequest): unknown }) {
    const send = (data: string): Promise<number> =>
      new Promise((resolve, fail) => {
        if (this.url === null) fail(new Error('no stream of HTTP-FLV'));
        else wx.request({ url: this.url, method: 'POST', header: { 'content-type': CONTENT_TYPE }, data, success: ({ statusCode }) => resolve(statusCode), fail });
      });
    this.reporter = new QoeReporter({ send, now: () => Date.now(), latencyMs: () => this.bufferedMs });
  }

  /** The player is given this URL of HTTP-FLV. Reports go to the same edge with the same credentials. */
  start(src: string): void {
    this.stop();
    this.url = FLV_URL.test(src) ? src.replace(FLV_URL, '$1/qoe/$2$3') : null;
    this.isDestroyed = false;
    this.reporter.start('flv');
  }

  /** Takes the `detail` of `statechange`. */
  stateChanged({ code }: { readonly code: number }): void {
    const state = STATES[code];
    if (state !== undefined && !this.isDestroyed) this.reporter.enter(state);
  }

  /** Takes the `detail` of `netstatus`. WeChat's typings declare its `info` as a string, although it is an object. */
  netStatus({ info }: { readonly info: { readonly videoCache?: number } | string }): void {
    this.bufferedMs = typeof info === 'string' ? null : (info.videoCache ?? null);
  }

  /** The page is hidden. Reports continue when the player plays again. */
  stop(): void {
    this.reporter.enter('quit');
  }

  /** The page is closed. Late events of the player are ignored. */
  destroy(): void {
    this.isDestroyed = true;
    this.stop();
  }
}
