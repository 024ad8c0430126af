/**
 * One room in full: its publisher, its stream, where else it goes, who watches, and what can be done about it.
 *
 * In: the room as the list has it, and the nodes it could move to. Out: the panel at the side, filled again with
 * every refresh; `changed` after something was done.
 */
import { byId, make } from '../page/element';
import { factList, warningBox } from '../page/facts';
import { Analytics } from './analytics';
import { ask, targets, viewers, type Node, type Room, type Target, type Viewers } from './api';
import { confirm } from './confirm';
import { Moderation } from './moderation';
import { targetList } from './targets';
import { count, duration, notes, streamFacts } from './words';

/** For how long pushes can be forbidden here, in seconds; 0 is for good. */
const TERMS = [['600', '10 minutes'], ['3600', 'an hour'], ['86400', 'a day'], ['0', 'until somebody allows them again']] as const;

export class Detail {
  private shown: string | null = null;
  private readonly panel = byId('detail', HTMLElement);
  private readonly body = byId('detail-body', HTMLElement);
  private readonly analytics = new Analytics(byId('analytics', HTMLElement), () => this.changed());
  private readonly moderation = new Moderation(byId('moderation', HTMLElement));

  constructor(
    private readonly changed: () => void,
    private readonly closed: () => void,
  ) {
    byId('detail-close', HTMLButtonElement).addEventListener('click', () => this.close());
    addEventListener('keydown', (event) => {
      if (event.key === 'Escape' && !byId('confirm', HTMLDialogElement).open) this.close();
    });
  }

  get room(): string | null {
    return this.shown;
  }

  close(): void {
    this.shown = null;
    this.panel.hidden = true;
    document.body.classList.remove('beside');
    this.closed();
  }

  async show(room: Room, origins: readonly Node[]): Promise<void> {
    const isNew = this.shown !== room.room;
    this.shown = room.room;
    byId('detail-title', HTMLElement).textContent = room.room;
    this.panel.hidden = false;
    document.body.classList.add('beside');
    if (isNew) this.body.replaceChildren(this.actions(room, origins), ...this.facts(room, null, null));
    void this.analytics.show(room.room);
    void this.moderation.show(room.room);
    const [seen, pushedTo] = await Promise.all([viewers(room.room).catch(() => null), targets(room.room).catch(() => null)]);
    if (this.shown === room.room) this.body.replaceChildren(this.actions(room, origins), ...this.facts(room, seen, pushedTo));
  }

  private facts(room: Room, seen: Viewers | null, pushedTo: readonly Target[] | null): HTMLElement[] {
    const warnings = notes(room).map((text) => warningBox(room.warnings.find((known) => known.text === text) ?? { code: '', text }));
    const stream = streamFacts(room);
    const publisher: [string, string][] = [
      ['Health', room.health ?? '–'],
      ['From', room.source ?? 'nobody publishes'],
      ['Encoder', room.encoder ?? '–'],
      ['Live for', duration(room.uptime_s)],
      ['Home', room.ingest === null || room.ingest === room.home ? room.home : `${room.home}, pushed to ${room.ingest}`],
    ];
    return [
      ...warnings,
      factList('Publisher', publisher),
      ...(stream.length > 0 ? [factList('Stream', stream)] : []),
      ...(pushedTo === null ? [] : [targetList(room.room, pushedTo, this.changed)]),
      ...(seen === null ? [] : watching(seen)),
    ];
  }

  private actions(room: Room, origins: readonly Node[]): HTMLElement {
    const actions = make('div', 'actions');
    const button = (text: string, question: () => Parameters<typeof confirm>[0]): void => {
      const made = make('button', 'quiet small', text);
      made.type = 'button';
      made.addEventListener('click', () => void confirm(question()).then((done) => done && this.changed()));
      actions.append(made);
    };
    const others = origins.filter((node) => node.id !== room.home && node.state === 'up');
    if (others.length > 0) {
      button('Move…', () => ({
        title: `Move ${room.room}`,
        text: 'Another origin takes the room over. Viewers go on without a break; the publisher stays connected.',
        yes: 'Move the room',
        choice: { label: 'To', options: [['', 'the best one'], ...others.map((node) => [node.id, `${node.id} (${node.region}, ${node.rooms} rooms)`] as const)] },
        // Only the room that is shown: if it has moved meanwhile, somebody else was at it.
        act: (to) => ask('POST', `rooms/${room.room}/place`, to === '' ? {} : { to }, `"${room.epoch.toString(16)}"`),
      }));
    }
    if (room.state === 'live' || room.state === 'grace') {
      button('End stream…', () => ({
        title: `End the stream of ${room.room}`,
        text: `${count(room.viewers)} viewers see its end at once. The streamer may push again.`,
        yes: 'End the stream',
        harm: true,
        act: () => ask('POST', `rooms/${room.room}/push/stop`),
      }));
    }
    button('Forbid pushes…', () => ({
      title: `Forbid pushes to ${room.room}`,
      text: 'The stream ends at once, and nobody can push to the room until then.',
      yes: 'Forbid pushes',
      harm: true,
      choice: { label: 'For', options: TERMS },
      act: (seconds) => ask('POST', `rooms/${room.room}/push/forbid`, seconds === '0' ? {} : { seconds: Number(seconds) }),
    }));
    return actions;
  }
}

function watching(seen: Viewers): HTMLElement[] {
  const sums = factList('Viewers', [
    ['Now', count(seen.viewers)],
    ['At most', count(seen.peak_viewers)],
    ['Watched', `${count(seen.watched_minutes)} minutes in all`],
  ]);
  const shares = [['Protocol', seen.by_protocol], ['Region', seen.by_region], ['Program', seen.by_client]] as const;
  for (const [title, share] of shares) {
    const entries = Object.entries(share).sort(([, one], [, other]) => other - one);
    if (entries.length === 0) continue;
    const bars = make('ul', 'shares');
    bars.setAttribute('aria-label', title);
    for (const [name, viewers] of entries) {
      const bar = make('li');
      const meter = Object.assign(make('meter'), { max: Math.max(1, seen.viewers), value: viewers });
      bar.append(make('span', '', name), meter, make('span', 'number', count(viewers)));
      bars.append(bar);
    }
    sums.append(bars);
  }
  return [sums];
}
