/**
 * The control bar: buttons that run commands and show what the player is at.
 *
 * In: clicks, the player's state. Out: commands. All keys have a button here and all buttons a key, but for
 * picture-in-picture.
 */
import type { Player } from '../player/player';
import type { Choice } from '../player/protocol';
import { AUDIO } from '../player/renditions';
import type { State } from '../player/supervisor';
import { byId, setIcon } from '../page/element';
import { t } from '../page/language';
import type { SeekBar } from '../recording/dvr';
import type { Absence } from './absence';
import type { Command } from './keys';
import type { Stage } from './stage';

/** Behind its target by more than this, the player is not live any more. */
const LIVE_TOLERANCE_S = 2.5;
/** How often the distance to the live edge is checked. */
const LIVE_CHECK_MS = 1_000;

const PILLS: Record<State['name'], string> = {
  loading: 'Loading',
  playing: 'Live',
  paused: 'Paused',
  waiting: 'Waiting',
  reconnecting: 'Reconnecting',
  offline: 'Offline',
  ended: 'Ended',
  failed: 'Error',
};

/** States in which there is something to pause or to go on with. */
const PLAYABLE: ReadonlySet<State['name']> = new Set(['loading', 'playing', 'paused', 'waiting']);

export class Controls {
  private readonly play = byId('play', HTMLButtonElement);
  private readonly bigPlay = byId('big-play', HTMLButtonElement);
  private readonly mute = byId('mute', HTMLButtonElement);
  private readonly volume = byId('volume', HTMLInputElement);
  private readonly live = byId('live', HTMLButtonElement);
  private readonly sound = byId('sound', HTMLButtonElement);
  private readonly pill = byId('pill', HTMLElement);
  private readonly fullscreen = byId('fullscreen', HTMLButtonElement);

  constructor(
    private readonly player: Player<Choice>,
    private readonly seekBar: SeekBar,
    private readonly absence: Absence,
    stage: Stage,
    run: (command: Command) => void,
  ) {
    const buttons: [HTMLElement, Command][] = [
      [this.play, 'toggle-play'],
      [this.bigPlay, 'toggle-play'],
      [this.mute, 'toggle-mute'],
      [this.live, 'go-live'],
      [byId('info', HTMLInputElement), 'toggle-overlay'],
      [byId('help-button', HTMLButtonElement), 'help'],
      [this.fullscreen, 'toggle-fullscreen'],
    ];
    for (const [button, command] of buttons) button.addEventListener('click', () => run(command));
    this.sound.addEventListener('click', () => {
      player.setMuted(false);
      // A busy browser delays `volumechange`.
      this.refresh();
    });
    this.volume.addEventListener('input', () => player.setVolume(Number(this.volume.value)));
    const pip = byId('pip', HTMLButtonElement);
    pip.hidden = !stage.canPictureInPicture;
    pip.addEventListener('click', () => stage.togglePictureInPicture());
    document.addEventListener('fullscreenchange', () => this.refresh());
    player.video.addEventListener('resize', () => this.refresh());
    setInterval(() => this.refreshLive(), LIVE_CHECK_MS);
  }

  refresh(): void {
    const { state, video } = this.player;
    const { past } = this.seekBar;
    const resting = past?.paused ?? (state.name === 'paused' || state.name === 'failed');
    relabel(this.play, resting ? 'play' : 'pause', resting ? 'Play' : 'Pause');
    this.play.hidden = past === null && !PLAYABLE.has(state.name);
    this.bigPlay.hidden = state.name !== 'paused';
    const silent = video.muted || video.volume === 0;
    relabel(this.mute, silent ? 'muted' : 'sound', silent ? 'Unmute' : 'Mute');
    this.volume.value = String(silent ? 0 : video.volume);
    this.sound.hidden = !this.player.soundBlocked || state.name !== 'playing';
    const full = document.fullscreenElement !== null;
    relabel(this.fullscreen, full ? 'shrink' : 'expand', full ? 'Leave full screen' : 'Full screen');
    const isWaiting = this.player.awaitsVideo || (this.absence.isAway && state.name === 'playing');
    const shown = isWaiting ? 'waiting' : state.name;
    this.pill.textContent = t(past === null ? PILLS[shown] : 'Replay');
    this.pill.dataset['state'] = past === null ? shown : 'past';
    this.refreshLive();
  }

  /** Offers the way back only to a viewer who is behind. Over WebRTC, video also stops and returns without an event. */
  private refreshLive(): void {
    const { state, edge_latency_s, target_latency_s, width, rendition } = this.player.stats();
    byId('sound-only', HTMLElement).hidden = state !== 'playing' || (width > 0 && rendition !== AUDIO);
    const behindS = edge_latency_s === null ? 0 : edge_latency_s - (target_latency_s ?? edge_latency_s);
    this.live.hidden = this.seekBar.past === null && (state !== 'playing' || behindS < LIVE_TOLERANCE_S);
  }
}

function relabel(button: HTMLButtonElement, icon: string, label: string): void {
  setIcon(button, icon);
  button.setAttribute('aria-label', t(label));
  button.title = t(label);
}
