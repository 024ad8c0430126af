/** The button that turns captions on and off. It shows while the stream has captions, and remembers the choice. */
import { byId } from '../page/element';
import { store, stored } from '../page/storage';
import type { Player } from '../player/player';
import type { Choice } from '../player/protocol';
import { DEFAULT_PROTOCOL, type Protocol } from '../player/protocol';
import { Cues } from './cues';

export class CaptionButton {
  private readonly button = byId('captions', HTMLButtonElement);
  private readonly cues: Cues;
  private isWanted = stored('captions') === 'on';

  constructor(
    private readonly player: Player<Choice>,
    choose: (protocol: Protocol) => void,
  ) {
    this.cues = new Cues(player.video);
    player.showCaptions(this.isWanted);
    this.button.addEventListener('click', () => {
      this.isWanted = !this.isPressed;
      store('captions', this.isWanted ? 'on' : 'off');
      player.showCaptions(this.isWanted);
      if (this.isWithoutCaptions) choose(DEFAULT_PROTOCOL);
      this.refresh();
    });
    player.video.textTracks.addEventListener('addtrack', ({ track }) => {
      if (this.isWanted && track?.kind === 'captions') track.mode = 'showing';
    });
  }

  refresh(): void {
    this.button.hidden = !this.player.hasCaptions;
    this.button.setAttribute('aria-pressed', String(this.isPressed));
    this.cues.draw();
  }

  /** FLV and WebRTC are played without captions. */
  private get isWithoutCaptions(): boolean {
    return !['stream', 'llhls', 'hls'].includes(this.player.protocol);
  }

  private get isPressed(): boolean {
    return this.isWanted && !this.isWithoutCaptions;
  }
}
