/** Replays, clips and DVR as applications import them: `tidewater-client/replay`. */
import { parseRoom, roomLabel } from '../player/room';
import { pathOf, Recordings, type Source } from './api';
import { Playback, type PlaybackFailed } from './playback';

export { clipId, RecordingError, type AppEvent, type ChatPage, type Dvr, type Message, type Replay, type Source, type Span, type Status } from './api';
export { ChatReplay, type ReplayEvents } from './chat';
export type { Playback, Recordings };

export interface RecordingsOptions {
  /** Base URL of an edge: `https://e1.example.org`. */
  readonly edge: string;
  /** `app/name`. */
  readonly room: string;
  readonly token?: string;
}

export interface PlaybackOptions extends RecordingsOptions {
  /** A broadcast's replay or at most three days of it, a clip by its `clipId`, or the DVR window of the live stream. */
  readonly source: Source | 'dvr';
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
  const path = source === 'dvr' ? 'dvr.m3u8' : pathOf(source, 'm3u8');
  return new Playback(video, recordingsOf(options).url(path), startMs, failed);
}
