/** Replays, clips and DVR as applications import them: `tidewater-client/replay`. */
import { parseRoom, roomLabel } from '../player/room';
import { Recordings } from './api';
import { Playback, type PlaybackFailed } from './playback';

export { clipId, RecordingError, type ChatPage, type Dvr, type Message, type Replay, type Status } from './api';
export { ChatReplay } from './chat';
export type { Playback, Recordings };

export interface RecordingsOptions {
  /** Base URL of an edge: `https://e1.example.org`. */
  readonly edge: string;
  /** `app/name`. */
  readonly room: string;
  readonly token?: string;
}

export interface PlaybackOptions extends RecordingsOptions {
  /** A broadcast's replay, a clip by its `clipId`, or the DVR window of the live stream. */
  readonly source: { readonly broadcast: number } | { readonly clip: string } | 'dvr';
  /** Program time to start at, in milliseconds since 1970; by default the beginning. */
  readonly startMs?: number;
  readonly failed?: PlaybackFailed;
}

/** Lists a room's replays, and reads their chat and the DVR window. */
export function recordingsOf({ edge, room, token }: RecordingsOptions): Recordings {
  const parsed = parseRoom(room);
  if (parsed === null) throw new Error(`invalid room ${room}; use app/name`);
  // `play` takes an edge relative to the page, too.
  return new Recordings(new URL(`${edge.replace(/\/$/, '')}/${roomLabel(parsed)}`, globalThis.location?.href).href, token ?? null);
}

/** Plays a recording in a video element until `close`. */
export function playRecording(video: HTMLVideoElement, options: PlaybackOptions): Playback {
  const { source, startMs = null, failed = () => undefined } = options;
  const path = source === 'dvr' ? source : 'clip' in source ? `clips/${encodeURIComponent(source.clip)}` : `replay/${source.broadcast}`;
  return new Playback(video, recordingsOf(options).url(`${path}.m3u8`), startMs, failed);
}
