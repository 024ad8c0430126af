/** The last hour of a room in its panel: a chart by the minute, viewers' experience, locations and reports. */
import { barChart } from '../page/chart';
import { make, makeButton } from '../page/element';
import { factList } from '../page/facts';
import { ask, type Events, type Qoe, type Stats } from './api';
import { reportActions } from './moderation';
import { count, seconds } from './words';

const MINUTE_MS = 60_000;
const MINUTES = 60;
/** Locations shown, and reports. */
const MAX_ROWS = 10;
const SERIES = { online: 'Online', joins: 'Joins', leaves: 'Leaves', messages: 'Messages', likes: 'Likes', gift_value: 'Gift value' } as const;

type Series = keyof typeof SERIES;
/** The `detail` of a report event, which the OpenAPI document leaves open. */
type Report = Readonly<Record<'reason' | 'note' | 'message' | 'author' | 'text', string | null>>;

export class Analytics {
  private room = '';
  private series: Series = 'online';
  private minutes: Stats['minutes'] = [];
  private readonly chart = make('div');
  private readonly lists = make('div');
  private readonly buttons = (Object.keys(SERIES) as Series[]).map((series) => makeButton('quiet small', SERIES[series], () => this.draw(series)));

  constructor(
    holder: HTMLElement,
    private readonly changed: () => void,
  ) {
    const choice = make('div', 'series');
    choice.append(...this.buttons);
    holder.append(make('h3', '', 'Last hour'), choice, this.chart, this.lists);
  }

  async show(room: string): Promise<void> {
    if (room !== this.room) this.fill([], []);
    this.room = room;
    try {
      const [stats, reports] = await Promise.all([ask<Stats>('GET', `rooms/${room}/stats?since=1h`), ask<Events>('GET', `reports?since=1h&room=${room}`)]);
      if (room === this.room) this.fill(stats.minutes, [...sums(stats), ...reportList(room, reports, this.changed)]);
    } catch (error) {
      if (room === this.room) this.fill(this.minutes, [make('p', 'dim', `No statistics: ${error instanceof Error ? error.message : ''}`)]);
    }
  }

  private fill(minutes: Stats['minutes'], lists: readonly HTMLElement[]): void {
    this.minutes = minutes;
    this.lists.replaceChildren(...lists);
    this.draw(this.series);
  }

  private draw(series: Series): void {
    this.series = series;
    for (const button of this.buttons) button.setAttribute('aria-pressed', String(button.textContent === SERIES[series]));
    const first = Math.floor(Date.now() / MINUTE_MS) - MINUTES + 1;
    const starts = Array.from({ length: MINUTES }, (_, at) => (first + at) * MINUTE_MS);
    const bars = starts.map((start) => ({ label: clock(start), value: this.minutes.find((minute) => minute.at_ms === start)?.[series] ?? 0 }));
    this.chart.replaceChildren(barChart(`${SERIES[series]} by the minute`, bars, count));
  }
}

function sums({ totals, locations }: Stats): HTMLElement[] {
  const watched = Object.entries(totals.watched_ms_by_protocol).filter(([, ms]) => ms > 0);
  const lists: Record<string, [string, string][]> = {
    'Watch time': watched.map(([protocol, ms]) => [protocol, `${count(Math.round(ms / 6_000) / 10)} minutes`]),
    'Viewer experience': experience(totals.qoe),
    'Joins by location': locations.slice(0, MAX_ROWS).map(({ country, province, joins }) => [count(joins), `${country} ${province}`]),
  };
  return Object.entries(lists).flatMap(([title, rows]) => (rows.length === 0 ? [] : [factList(title, rows)]));
}

function experience(qoe: Qoe): [string, string][] {
  if (Object.values(qoe).every((value) => value === 0)) return [];
  const mean = (sumMs: number, samples: number): string => (samples === 0 ? '–' : `${seconds(sumMs / samples)}, mean of ${count(samples)}`);
  const stalledPercent = (100 * qoe.stalled_ms) / (qoe.stalled_ms + qoe.played_ms || 1);
  return [
    ['Start-up', mean(qoe.startup_ms, qoe.starts)],
    ['Stalls', `${count(qoe.stalls)}, ${stalledPercent.toFixed(1)} % of the time`],
    ['Latency', mean(qoe.latency_ms, qoe.latency_samples)],
    ['Failures', count(qoe.errors)],
  ];
}

function reportList(room: string, { events, next }: Events, changed: () => void): HTMLElement[] {
  const lines = events.slice(-MAX_ROWS).reverse().map(({ at_ms: atMs, user, detail }) => {
    const { reason, note, message, author, text } = detail as Report;
    const line = make('div', 'report');
    const subject = message === null ? 'The room' : `${author ?? 'Message'}: ${text ?? message}`;
    line.append(make('p', 'dim', `${clock(atMs)} · ${reason} · by ${user}`), make('p', '', subject), make('p', 'dim', note ?? ''), reportActions(room, message, author, changed));
    return line;
  });
  return lines.length === 0 ? [] : [make('h3', '', `Reports: ${count(events.length)}${next === null ? '' : ' or more'}`), ...lines];
}

function clock(unixMs: number): string {
  return new Date(unixMs).toTimeString().slice(0, 5);
}
