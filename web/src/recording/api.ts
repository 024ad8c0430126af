/** The recordings of a room at an edge: their URLs and their JSON. Times are milliseconds since 1970. */
import { readDetail } from '../base/problem';
import { sentenceOf } from '../player/fault';
import type { ItemOf } from '../talk/items';

export interface Dvr {
  readonly broadcast: number;
  readonly start_ms: number;
  readonly end_ms: number;
}

export interface Status {
  readonly enabled: boolean;
  readonly replays: boolean;
  readonly dvr: Dvr | null;
}

export interface Replay {
  readonly broadcast: number;
  readonly start_ms: number;
  readonly duration_ms: number;
  /** Absent at edges of earlier releases, like `title`. */
  readonly end_ms?: number;
  readonly title?: string | null;
}

/** A span of program time; either end may be open. */
export interface Span {
  readonly fromMs?: number | undefined;
  readonly toMs?: number | undefined;
}

/** A broadcast's replay or a span of it, or a clip by its `clipId`. */
export type Source = ({ readonly broadcast: number } & Span) | { readonly clip: string };

/** An application event, as members received it. */
export type AppEvent = ItemOf<'app'>;

export interface Message {
  readonly at_ms: number;
  readonly user: string;
  readonly name?: string;
  readonly text?: string;
  readonly gift?: string;
  readonly count?: number;
}

export interface ChatPage {
  readonly messages: readonly Message[];
  readonly events?: readonly AppEvent[];
  readonly next: number | null;
}

/** The server's limit. */
const MAX_CLIP_MS = 3_600_000;

/** A request that the edge refused. The message is for viewers. */
export class RecordingError extends Error {
  constructor(
    readonly status: number,
    /** The server's explanation. */
    readonly reason: string | undefined,
  ) {
    super(explain(status, reason));
  }
}

export class Recordings {
  /** `base` is the room's URL: `{server}/{app}/{name}`. */
  constructor(
    private readonly base: string,
    private token: string | null,
  ) {}

  setToken(token: string): void {
    this.token = token;
  }

  url(path: string): string {
    const url = new URL(`${this.base}/${path}`);
    if (this.token !== null) url.searchParams.set('token', this.token);
    return url.href;
  }

  /** The replay page. Links carry no token. */
  page(query = ''): string {
    return `${this.base}/replay${query}`;
  }

  status(): Promise<Status> {
    return this.json('recording.json');
  }

  /** A page of the replays that overlap `span`, the newest first. An empty page may have a `next`. */
  replays(after: number | null = null, span: Span = {}): Promise<{ replays: Replay[]; next: number | null }> {
    return this.json(`replays.json${queryOf({ after, from: span.fromMs, to: span.toMs })}`);
  }

  /** The URL of a replay's cover. It responds 404 if there is none. */
  cover(broadcast: number): string {
    return this.url(`replay/${broadcast}.jpg`);
  }

  /** The URL of an MP4 file, counted from 1. */
  file(source: Source, number = 1): string {
    return this.url(pathOf(source, 'mp4', number > 1 ? number : undefined));
  }

  /** The URLs of all MP4 files: a change of codec begins another. The edge counts this request as a download. */
  async files(source: Source): Promise<string[]> {
    const response = await fetch(this.file(source), { method: 'HEAD', cache: 'no-store' });
    if (!response.ok) throw new RecordingError(response.status, undefined);
    return Array.from({ length: Number(response.headers.get('tidewater-files')) || 1 }, (_, at) => this.file(source, at + 1));
  }

  chat(broadcast: number, fromMs: number): Promise<ChatPage> {
    return this.json(`replay/${broadcast}.json?from=${Math.floor(fromMs)}`);
  }

  private async json<T>(path: string): Promise<T> {
    const response = await fetch(this.url(path));
    if (!response.ok) throw new RecordingError(response.status, await readDetail(response));
    return (await response.json()) as T;
  }
}

/** The path of a playlist or a file, below the room's URL. */
export function pathOf(source: Source, extension: 'm3u8' | 'mp4', file?: number): string {
  if ('clip' in source) return `clips/${encodeURIComponent(source.clip)}.${extension}${queryOf({ file })}`;
  return `replay/${source.broadcast}.${extension}${queryOf({ from: source.fromMs, to: source.toMs, file })}`;
}

/** A query of the numbers that are given, with its question mark. */
export function queryOf(numbers: Readonly<Record<string, number | null | undefined>>): string {
  const pairs = Object.entries(numbers).flatMap(([name, value]) => (value === null || value === undefined ? [] : `${name}=${Math.floor(value)}`));
  return pairs.length === 0 ? '' : `?${pairs.join('&')}`;
}

/** The name of a clip; null for a span that the server refuses. */
export function clipId(broadcast: number, startMs: number, endMs: number): string | null {
  const durationMs = Math.round(endMs - startMs);
  return durationMs > 0 && durationMs <= MAX_CLIP_MS ? `${broadcast}-${Math.round(startMs)}-${durationMs}` : null;
}

/** A failure in a viewer's words. */
export function explain(status: number | undefined, reason?: string): string {
  if (status === 403 && reason !== undefined) return `The server refused playback. ${sentenceOf(reason)}`;
  if (status === 401 || status === 403) return 'This needs a valid token for the room.';
  if (status === 404) return 'This was not recorded, or has been deleted.';
  return 'The recording cannot be played now. Try again in a moment.';
}

/** `1:05` or `2:01:05`. */
export function clock(ms: number): string {
  const s = Math.max(0, Math.round(ms / 1000));
  const two = (value: number): string => String(Math.floor(value) % 60).padStart(2, '0');
  return s < 3600 ? `${Math.floor(s / 60)}:${two(s)}` : `${Math.floor(s / 3600)}:${two(s / 60)}:${two(s)}`;
}
