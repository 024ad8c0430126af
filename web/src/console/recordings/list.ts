/**
 * The view of recordings: a search, and a page of its results. It requests nothing while it is hidden, and is refreshed
 * less often than rooms are: without a catalog, a page is read from the store.
 */
import { byId, make } from '../../page/element';
import { ask, type Recording, type Recordings } from '../api';
import { Table, type Cell, type Row } from '../tables';
import { duration, size } from '../words';
import { cover } from './cover';
import { RecordingPanel } from './panel';
import { queryOf, readPage } from './search';
import { expiry, explain, idOf, missingSummary, nameOf, time } from './words';

const REFRESH_MS = 15_000;
const NOTHING: Recordings = { recordings: [], next: null };

export class RecordingList {
  private readonly table = new Table(byId('recordings', HTMLElement), [4, 5], (id) => this.open(id));
  private readonly panel = new RecordingPanel(() => void this.load(), () => this.draw());
  private readonly note = byId('recordings-note', HTMLElement);
  private readonly previous = byId('recordings-previous', HTMLButtonElement);
  private readonly next = byId('recordings-next', HTMLButtonElement);
  /** Null for a search that cannot match. */
  private search: URLSearchParams | null = new URLSearchParams();
  /** The cursors of the pages after the first, up to the one that is shown. */
  private cursors: readonly string[] = [];
  private page = NOTHING;
  private isShown = false;
  private requests = 0;
  private dueMs = 0;

  constructor() {
    const form = byId('search', HTMLFormElement);
    form.addEventListener('submit', (event) => {
      event.preventDefault();
      this.search = queryOf(new FormData(form));
      this.turnTo([]);
    });
    for (const box of form.querySelectorAll('[type=checkbox]')) box.addEventListener('change', () => form.requestSubmit());
    this.previous.addEventListener('click', () => this.turnTo(this.cursors.slice(0, -1)));
    this.next.addEventListener('click', () => this.page.next !== null && this.turnTo([...this.cursors, this.page.next]));
  }

  setShown(isShown: boolean): void {
    this.isShown = isShown;
    this.panel.close();
    if (isShown) this.turnTo(this.cursors);
  }

  /** Requests the page again, unless the last request is recent or still waits. */
  refresh(): void {
    if (!this.isShown || performance.now() < this.dueMs) return;
    void this.load();
    void this.panel.refresh();
  }

  private turnTo(cursors: readonly string[]): void {
    this.cursors = cursors;
    this.fill(NOTHING, 'Loading…');
    void this.load();
  }

  private async load(): Promise<void> {
    const request = (this.requests += 1);
    if (this.search === null) return this.fill(NOTHING, 'The first date is after the second.');
    this.dueMs = Infinity;
    try {
      const page = await readPage(this.search, this.cursors.at(-1) ?? null, (query) => ask('GET', `recordings?${query.toString()}`));
      if (request === this.requests) this.fill(page, page.recordings.length > 0 ? '' : this.emptyNote(page));
    } catch (error) {
      if (request === this.requests) this.fill(NOTHING, explain(error));
    } finally {
      if (request === this.requests) this.dueMs = performance.now() + REFRESH_MS;
    }
  }

  private emptyNote({ next }: Recordings): string {
    if (next !== null) return 'No match so far. “Next” continues the search.';
    if (this.cursors.length > 0) return 'There are no more recordings.';
    return this.search?.toString() === '' ? 'Nothing has been recorded yet.' : 'No recording matches the search.';
  }

  private fill(page: Recordings, note: string): void {
    this.page = page;
    this.note.hidden = note === '';
    if (this.note.textContent !== note) this.note.textContent = note;
    this.previous.hidden = this.cursors.length === 0;
    this.next.hidden = page.next === null;
    this.draw();
  }

  private draw(): void {
    this.table.show(this.page.recordings.map((recording) => row(recording, this.panel.id)));
  }

  private open(id: string): void {
    const recording = this.page.recordings.find((recording) => idOf(recording) === id);
    if (recording !== undefined) this.panel.open(recording);
    this.draw();
  }
}

function row(recording: Recording, chosen: string | null): Row {
  const { state = '', bytes, hold, hold_by: holder } = recording;
  const isKnown = state !== 'unreadable';
  const cells: Cell[] = [
    // A cover may be stored after the first media.
    { key: `cover ${state} ${recording.duration_ms > 30_000}`, make: () => cover(recording) },
    lines(nameOf(recording), ''),
    recording.room,
    time(recording.start_unix_ms),
    isKnown ? duration(recording.duration_ms / 1000) : '–',
    isKnown ? size(bytes) : '–',
    lines(state, missingSummary(recording), 'state'),
    recording.visibility ?? '–',
    hold ? lines(holder ? `by ${holder}` : 'on hold', recording.hold_reason ?? '') : '–',
    expiry(recording),
  ];
  return { id: idOf(recording), cells, state, chosen: idOf(recording) === chosen };
}

/** A text with a remark below it; both are shortened to fit. */
function lines(text: string, remark: string, className = ''): Cell {
  const build = (): HTMLElement => {
    const holder = Object.assign(make('div', 'lines'), { title: `${text}\n${remark}`.trim() });
    holder.append(make('bdi', className, text), make('bdi', 'dim', remark));
    return holder;
  };
  return { key: JSON.stringify([text, remark]), make: build };
}
