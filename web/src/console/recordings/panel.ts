/**
 * One recording in full: its properties, missing ranges, legal hold and audit trail, and what can be done about it.
 *
 * In: the recording as the list has it. Out: the panel at the side; `changed` after something was done.
 */
import { copyRow } from '../../page/copy';
import { byId, make, makeButton } from '../../page/element';
import { factList } from '../../page/facts';
import { Problem, ask, type Recording, type RoomOpened } from '../api';
import { confirm, type Question } from '../confirm';
import { duration, size } from '../words';
import { AuditTrail } from './audit';
import { staffLinks } from './links';
import * as questions from './questions';
import { expiry, explain, idOf, missingRanges, nameOf, pathOf, time } from './words';

export class RecordingPanel {
  private shown: Recording | null = null;
  private isDeleted = false;
  private requests = 0;
  private readonly panel = byId('recording', HTMLElement);
  private readonly note = byId('recording-note', HTMLElement);
  private readonly actions = byId('recording-actions', HTMLElement);
  private readonly links = byId('recording-links', HTMLElement);
  private readonly facts = byId('recording-facts', HTMLElement);
  private readonly audit = new AuditTrail(byId('recording-audit', HTMLElement));

  constructor(
    private readonly changed: () => void,
    private readonly closed: () => void,
  ) {
    byId('recording-close', HTMLButtonElement).addEventListener('click', () => this.close());
    addEventListener('keydown', (event) => {
      if (event.key === 'Escape' && !byId('confirm', HTMLDialogElement).open) this.close();
    });
  }

  get id(): string | null {
    return this.shown === null ? null : idOf(this.shown);
  }

  open(recording: Recording): void {
    this.reset();
    this.panel.hidden = false;
    document.body.classList.add('beside');
    this.draw(recording);
    void this.refresh();
    void this.audit.show(recording);
  }

  close(): void {
    if (this.shown === null) return;
    this.reset();
    this.panel.hidden = true;
    document.body.classList.remove('beside');
    this.closed();
  }

  /** Requests the recording itself: a list has only its first missing ranges. */
  async refresh(): Promise<void> {
    if (this.shown === null || this.isDeleted) return;
    const request = (this.requests += 1);
    try {
      const recording = await ask<Recording>('GET', pathOf(this.shown));
      if (request !== this.requests) return;
      this.say('');
      if (JSON.stringify(recording) !== JSON.stringify(this.shown)) this.draw(recording);
    } catch (error) {
      if (request !== this.requests) return;
      if (error instanceof Problem && error.code === 'unknown_recording') this.deleted('The store has no such recording.');
      else this.say(explain(error));
    }
  }

  private reset(): void {
    [this.shown, this.isDeleted] = [null, false];
    this.requests += 1;
    this.say('');
    this.links.replaceChildren();
    this.audit.clear();
  }

  private say(text: string): void {
    this.note.hidden = text === '';
    this.note.textContent = text;
  }

  private deleted(outcome: string): void {
    this.isDeleted = true;
    this.requests += 1;
    this.say(outcome);
    for (const part of [this.actions, this.links, this.facts]) part.replaceChildren();
  }

  private draw(recording: Recording): void {
    this.shown = recording;
    byId('recording-title', HTMLElement).textContent = nameOf(recording);
    // The panel may show another recording by the time a slow request is done.
    const isShown = (): boolean => this.id === idOf(recording);
    const run = async (question: Question): Promise<void> => {
      await confirm(question);
      // Also after a cancelled question: an attempt that timed out may have had its effect.
      this.changed();
      if (isShown()) await Promise.all([this.refresh(), this.audit.show(recording)]);
    };
    const button = (text: string, question: Question): HTMLElement => makeButton('quiet small', text, () => void run(question));
    const actions = make('div', 'actions');
    if (recording.bytes > 0) actions.append(button('Watch or download…', questions.watch(recording, (access) => isShown() && this.showLinks(recording, access))));
    actions.append(button('Edit…', questions.edit(recording)));
    if (recording.hold) actions.append(button('Release hold…', questions.release(recording)));
    else actions.append(button('Place hold…', questions.hold(recording)), button('Delete…', questions.erase(recording, (outcome) => isShown() && this.deleted(outcome))));
    this.actions.replaceChildren(actions);
    this.facts.replaceChildren(...facts(recording));
  }

  private showLinks(recording: Recording, access: RoomOpened): void {
    const [links, rows] = [staffLinks(recording, access), make('ul')];
    const about = make('p', typeof links === 'string' ? 'trouble' : '');
    if (typeof links === 'string') {
      about.append(links);
    } else {
      const page = Object.assign(make('a', '', 'Open the replay page'), { href: links.page, target: '_blank', rel: 'noreferrer' });
      about.append(page, ' to watch it or save its MP4 files.', access.expires_unix_s ? ` The links expire at ${time(access.expires_unix_s * 1000)}.` : '');
      rows.append(copyRow('Page', links.page), copyRow('MP4', links.mp4));
    }
    rows.append(copyRow('Export', `tidewater recording export ${recording.room} ${recording.broadcast}`));
    this.links.replaceChildren(make('h3', '', 'Watch or download'), about, rows);
  }
}

function facts(recording: Recording): HTMLElement[] {
  const { state = '–', visibility = '–', hold } = recording;
  const media: [string, string][] = [
    ['Start', time(recording.start_unix_ms)],
    ['End', time(recording.end_unix_ms)],
    ['Duration', duration(recording.duration_ms / 1000)],
    ['Size', size(recording.bytes)],
  ];
  const lists: Record<string, [string, string][]> = {
    Recording: [
      ['Room', recording.room],
      ['Broadcast', String(recording.broadcast)],
      ['State', state === 'unreadable' ? 'unreadable: the store cannot read it; it is retried every hour' : state],
      ...(state === 'unreadable' ? [] : media),
      ['Visibility', recording.own_visibility ? visibility : `${visibility}, as its room`],
      ['Expires', expiry(recording)],
    ],
    'Legal hold': hold ? [['Since', time(recording.hold_unix_ms)], ['By', recording.hold_by ?? '–'], ['Reason', recording.hold_reason ?? '–']] : [],
    'Missing ranges': missingRanges(recording),
  };
  return Object.entries(lists).flatMap(([title, rows]) => (rows.length === 0 ? [] : [factList(title, rows)]));
}
