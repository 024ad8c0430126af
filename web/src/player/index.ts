/** The player as applications import it: `tidewater-client/player`. */
import { detectAbilities } from './abilities';
import { Player } from './player';
import { DEFAULT_PROTOCOL, type Choice, type Protocol } from './protocol';
import { parseRoom } from './room';

export { Player, type Choice, type Protocol };
export { faultSentence, type Fault } from './fault';
export type { Stats } from './stats';
export type { State } from './supervisor';

export interface PlayOptions<Chosen extends Choice = Protocol> {
  /** Base URL of an edge: `https://e1.example.org`. */
  readonly edge: string;
  /** `app/name`. */
  readonly room: string;
  readonly token?: string;
  readonly protocol?: Chosen;
  /** False sends no reports of start-up time, stalls and latency to the edge. */
  readonly qoe?: boolean;
  /** State, volume or muting changed. */
  readonly changed?: (player: Player<Chosen>) => void;
  /** The video has replaced its connection, or given up a silent one: call `wake(true)` on the room's client. */
  readonly reconnected?: () => void;
}

/** Plays a room in a video element until `destroy`; waits for its stream and reconnects by itself. */
export function play(video: HTMLVideoElement, options: PlayOptions): Player;
export function play(video: HTMLVideoElement, options: PlayOptions<Choice>): Player<Choice>;
export function play(video: HTMLVideoElement, given: PlayOptions | PlayOptions<Choice>): Player<Choice> {
  // The overloads ensure that a handler gets the type that it declares.
  const options = given as PlayOptions<Choice>;
  const { edge, room, token, protocol = DEFAULT_PROTOCOL, qoe = true, changed = () => undefined, reconnected = () => undefined } = options;
  const parsed = parseRoom(room);
  if (parsed === null) throw new Error(`${room} is no room: use app/name`);
  const events = { changed: (): void => changed(player), leaving: (): void => undefined, reconnected };
  const player: Player<Choice> = new Player<Choice>(video, parsed, edge.replace(/\/$/, ''), detectAbilities(video), protocol, events, token);
  player.start({ qoe });
  return player;
}
