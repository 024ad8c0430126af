/** The player as applications import it: `tidewater-client/player`. */
import { detectAbilities } from './abilities';
import { Player } from './player';
import { DEFAULT_PROTOCOL, type Protocol } from './protocol';
import { parseRoom } from './room';

export { Player, type Protocol };
export { faultSentence, type Fault } from './fault';
export type { Stats } from './stats';
export type { State } from './supervisor';

export interface PlayOptions {
  /** Base URL of an edge: `https://e1.example.org`. */
  readonly edge: string;
  /** `app/name`. */
  readonly room: string;
  readonly token?: string;
  readonly protocol?: Protocol;
  /** False sends no reports of start-up time, stalls and latency to the edge. */
  readonly qoe?: boolean;
  /** State, volume or muting changed. */
  readonly changed?: (player: Player) => void;
}

/** Plays a room in a video element until `destroy`; waits for its stream and reconnects by itself. */
export function play(video: HTMLVideoElement, { edge, room, token, protocol = DEFAULT_PROTOCOL, qoe = true, changed = () => undefined }: PlayOptions): Player {
  const parsed = parseRoom(room);
  if (parsed === null) throw new Error(`${room} is no room: use app/name`);
  const events = { changed: (): void => changed(player), leaving: (): void => undefined };
  const player = new Player(video, parsed, edge.replace(/\/$/, ''), detectAbilities(video), protocol, events, token);
  player.start({ qoe });
  return player;
}
