/** The thumbnail on a room's card. Until there is one, as for a room that needs a token, the card shows a letter. */
import { make } from '../page/element';

const REFRESH_MS = 10_000;
const RETRY_MS = 60_000;

export class Cover {
  private image: HTMLImageElement | null = null;
  private due = 0;

  constructor(
    private readonly holder: HTMLElement,
    private readonly label: string,
  ) {}

  /** Loads a newer picture if one is due and the card is on or near the screen. */
  refresh(): void {
    const now = Date.now();
    if (now < this.due || Math.abs(this.holder.getBoundingClientRect().top) > 2 * innerHeight) return;
    this.due = now + RETRY_MS;
    const next = make('img', 'cover');
    next.alt = '';
    next.onload = () => {
      this.image?.remove();
      this.image = this.holder.appendChild(next);
      this.due = now + REFRESH_MS;
    };
    next.src = `${this.label}/cover.jpg?t=${Math.floor(now / REFRESH_MS)}`;
  }
}
