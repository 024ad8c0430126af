/** The list of a room's replays on the replay page, with covers, titles and a search by date. */
import { parseDay } from '../page/days';
import { byId, make } from '../page/element';
import { locale, t } from '../page/language';
import type { TokenKeeper } from '../page/token-keeper';
import { clock, RecordingError, type Recordings, type Replay, type Span } from './api';

export class ReplayList {
  private readonly rows = byId('replays', HTMLElement);
  private readonly note = byId('replays-note', HTMLElement);
  private readonly more = byId('more', HTMLButtonElement);
  private readonly since = byId('since', HTMLInputElement);
  private readonly until = byId('until', HTMLInputElement);
  private requests = 0;

  /** `current` gets the newest replay of each page, and returns the broadcast that plays. */
  constructor(
    private readonly recordings: Recordings,
    private readonly access: TokenKeeper,
    private readonly current: (newest: Replay) => number,
  ) {
    for (const input of [this.since, this.until]) input.addEventListener('change', () => void this.load(null));
  }

  /** Appends the page after a broadcast, or starts over. */
  async load(after: number | null): Promise<void> {
    const request = (this.requests += 1);
    const span = { fromMs: parseDay(this.since.value)?.fromMs, toMs: parseDay(this.until.value)?.toMs };
    this.more.hidden = true;
    if (after === null) this.rows.replaceChildren();
    if ((span.fromMs ?? 0) >= (span.toMs ?? Infinity)) return this.say('The first date is after the second.');
    try {
      const { replays, next } = await this.recordings.replays(after, span);
      if (request !== this.requests) return;
      if (replays[0] === undefined) return next === null ? this.end(span) : await this.load(next);
      const current = this.current(replays[0]);
      this.rows.append(...replays.map((replay) => this.row(replay, current)));
      this.say('');
      this.offer('Older', next === null ? null : () => this.load(next));
    } catch (error) {
      if (request === this.requests) this.failed(error, after);
    }
  }

  private end({ fromMs, toMs }: Span): void {
    if (this.rows.childElementCount > 0) this.say('');
    else this.say((fromMs ?? toMs) === undefined ? 'This room has no replays.' : 'There are no replays on these dates.');
  }

  private failed(error: unknown, after: number | null): void {
    const isUnauthorized = error instanceof RecordingError && error.status === 401;
    this.say(error instanceof RecordingError ? error.message : 'The list cannot be loaded now.');
    if (!isUnauthorized) return this.offer('Try again', () => this.load(after));
    const request = this.requests;
    const unsubscribe = this.access.subscribe(() => {
      unsubscribe();
      if (request === this.requests) void this.load(after);
    });
    this.access.rejected();
  }

  private say(text: string): void {
    this.note.textContent = t(text);
  }

  private offer(text: string, action: (() => unknown) | null): void {
    Object.assign(this.more, { textContent: t(text), onclick: action, hidden: action === null });
  }

  private row({ broadcast, title, start_ms: startMs, duration_ms: durationMs }: Replay, current: number): HTMLElement {
    const [row, link, cover, about] = [make('li'), make('a'), make('span', 'cover'), make('span', 'about')];
    const image = Object.assign(make('img'), { alt: '', src: this.recordings.cover(broadcast), onerror: () => image.remove() });
    const start = new Date(startMs).toLocaleString(locale());
    cover.append(image);
    about.append(make('bdi', '', title ?? start), make('small', '', title ? start : ''));
    link.href = this.recordings.page(`?broadcast=${broadcast}`);
    link.setAttribute('aria-current', String(broadcast === current));
    link.append(cover, about, make('span', '', clock(durationMs)));
    row.append(link);
    return row;
  }
}
