/**
 * Renditions of a stream: what the multivariant playlist offers beside the stream itself, and where each is.
 *
 * In: the playlist's text, the URLs of a room. Out: names as the server has them (`main`, `480p`, `audio`) and URLs of
 * single renditions. Which one suits the network is decided by the engine and `adapter.ts`.
 */

/** The stream as the encoder sends it. */
export const MAIN = 'main';
/** Its sound alone. */
export const AUDIO = 'audio';

export interface Rendition {
  readonly name: string;
  /** Lines of the picture; null for sound alone. */
  readonly height: number | null;
  /** Its peak. */
  readonly bitrateBps: number;
  readonly averageBps?: number;
  /** The name of its video codec, if this browser has no decoder for it. */
  readonly missingCodec?: string;
}

/** A rendition by its name, or the engine's own choice. */
export type Quality = string | null;

const NAME = /^[a-z0-9][a-z0-9-]{0,15}$/;

/** Reads the name in `…?q=480p`; null if there is none. */
export function parseQuality(text: string | null): Quality {
  return text !== null && NAME.test(text) ? text : null;
}

/** The renditions in a multivariant playlist, in its order. `missingOf` gets the CODECS attribute of each. */
export function readRenditions(text: string, missingOf?: (codecs: string) => string | undefined): Rendition[] {
  const lines = text.split(/\r?\n/);
  return lines.flatMap((line, index) => {
    if (!line.startsWith('#EXT-X-STREAM-INF:')) return [];
    const name = renditionOf(lines[index + 1] ?? '');
    const height = /RESOLUTION=\d+x(\d+)/.exec(line)?.[1];
    const bitrateBps = Number(/[:,]BANDWIDTH=(\d+)/.exec(line)?.[1] ?? 0);
    if (name === null) return [];
    const averageBps = Number(/AVERAGE-BANDWIDTH=(\d+)/.exec(line)?.[1] ?? 0);
    const rendition = { name, height: height === undefined ? null : Number(height), bitrateBps, ...(averageBps > 0 && { averageBps }) };
    const missingCodec = missingOf?.(/[:,]CODECS="([^"]*)"/.exec(line)?.[1] ?? '');
    return [missingCodec === undefined ? rendition : { ...rendition, missingCodec }];
  });
}

/** The name in a media playlist's URL; null if it is none of ours. */
export function renditionOf(url: string): string | null {
  return /\/([^/?]+)\.m3u8(\?|$)/.exec(url)?.[1] ?? null;
}

/** The media playlist of one rendition, by the URL of the multivariant playlist. */
export function playlistUrl(multivariantUrl: string, name: string): string {
  return multivariantUrl.replace(/\.m3u8(\?|$)/, `/${name}.m3u8$1`);
}

/** `url` for a request that the edge is not to count as a viewer of HLS. With `measures`, its TCP looks for a higher rate. */
export const asProbe = (url: string, measures = false): string => `${url}${url.includes('?') ? '&' : '?'}tw_probe=${measures ? 'rate' : 1}`;

/** The reverse of {@link playlistUrl}. */
export function multivariantUrl(mediaUrl: string): string {
  return mediaUrl.replace(/\/[^/?]+\.m3u8(\?|$)/, '.m3u8$1');
}

/** The FLV of one rendition, by that of the stream. */
export function flvUrl(url: string, quality: Quality): string {
  if (quality === null || quality === MAIN) return url;
  return `${url}${url.includes('?') ? '&' : '?'}q=${quality}`;
}

/** What people call it. */
export function renditionLabel({ name, height }: Rendition): string {
  if (height === null) return 'Audio only';
  return name === MAIN ? `${height}p (source)` : name.replace('-', ' · ');
}
