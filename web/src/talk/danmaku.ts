/**
 * Messages that fly over the video.
 *
 * In: messages, settings. Out: elements that cross the picture once, each in a lane that is free; those that find none
 * are not shown, they stand in the list. The animation is the browser's.
 */
import { make } from '../page/element';
import { withEmotes } from './emotes';
import type { Item } from './frames';
import { setting } from './settings';

/** Height of a lane in font sizes, as in the style sheet. */
const LANE_EM = 1.5;
/** How long a message takes to cross the picture. */
const CROSSING_MS = 8_000;
/** How long a lane is taken: until the message has left the edge it came from. */
const LANE_MS = 3_000;

export class Danmaku {
  /** When each lane is free again. */
  private readonly free: number[] = [];
  private readonly size: HTMLInputElement;
  private readonly area = setting('danmaku-area');

  constructor(private readonly layer: HTMLElement) {
    this.size = setting('danmaku-size', ({ value }) => (layer.style.fontSize = `${value}px`));
    setting('danmaku-opacity', ({ value }) => (layer.style.opacity = `${value}%`));
    setting('danmaku-on', ({ checked }) => {
      layer.hidden = !checked;
      layer.replaceChildren();
    });
  }

  /** Takes a deleted message off the picture. */
  remove(id: string): void {
    for (const line of this.layer.querySelectorAll('span')) if (line.dataset['id'] === id) line.remove();
  }

  show(item: Item): void {
    if (this.layer.hidden || document.hidden || matchMedia('(prefers-reduced-motion: reduce)').matches) return;
    const now = performance.now();
    const height = (this.layer.clientHeight * this.area.valueAsNumber) / 100;
    const length = Math.max(1, Math.floor(height / (this.size.valueAsNumber * LANE_EM)));
    const lane = Array.from({ length }, (_, at) => this.free[at] ?? 0).findIndex((at) => at <= now);
    if (lane < 0) return;
    this.free[lane] = now + LANE_MS;
    const line = make('span', 'danmaku-line', withEmotes(item.x ?? ''));
    line.dir = 'auto';
    line.dataset['id'] = item.id;
    line.style.setProperty('--lane', String(lane));
    line.style.animationDuration = `${CROSSING_MS}ms`;
    line.addEventListener('animationend', () => line.remove());
    this.layer.append(line);
  }
}
