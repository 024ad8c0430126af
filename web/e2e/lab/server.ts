/**
 * A `tidewater dev` with empty data, and the URLs of its rooms.
 */
import type { ChildProcess } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { eventually, file, run, SERVER, start } from './programs.ts';

export const PROTOCOLS = ['HLS', 'FLV', 'RTMP'] as const;
export type Protocol = (typeof PROTOCOLS)[number];

export interface Urls extends Readonly<Record<Protocol, string>> {
  /** MPEG-TS HLS, which has no renditions. */
  readonly ts: string | null;
  /** The watch page, up to the value of its parameter `protocol`. */
  readonly page: string;
}

export interface Server {
  readonly process: ChildProcess;
  urls(room: string, rendition?: string): Urls;
}

/** Starts it with these `--set` values; its log is `{name}.log`. */
export async function startServer(name: string, settings: readonly string[] = []): Promise<Server> {
  run('rm -rf data; : >ready.json');
  const options = ['node.data=data', ...settings].map((setting) => `--set '${setting}'`).join(' ');
  const process = start(name, `'${SERVER}' dev --json ${options} >ready.json`);
  const ready: { rtmp: string; http: string[] } = await eventually(() =>
    JSON.parse(readFileSync(file('ready.json'), 'utf8')),
  );
  const urls = (room: string, rendition?: string): Urls => {
    const [http, query] = [`http://${ready.http[0]}`, rendition === undefined ? '' : `?q=${rendition}`];
    return {
      HLS: `${http}/live/${room}${rendition === undefined ? '' : `/${rendition}`}.m3u8`,
      FLV: `${http}/live/${room}.flv${query}`,
      RTMP: `rtmp://${ready.rtmp}/live/${room}${query}`,
      ts: rendition === undefined ? `${http}/live/${room}/ts.m3u8` : null,
      page: `${http}/watch/live/${room}${query === '' ? '?' : `${query}&`}protocol=`,
    };
  };
  return { process, urls };
}
