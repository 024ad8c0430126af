/** Gifts and audience of all rooms, by the hour or by the day in the browser's time zone. */
import { count } from '../page/figures';
import { call } from './api';
import { href, type Route } from './route';
import { t } from './text';
import { Chart, Shares } from './ui/chart';
import { DAY_S } from './ui/fields';
import { Loaded, Pager, Parameter, RoomLink, Section, Table, Tiles, tabOf } from './ui/layout';
import { ON_CHANGE, SLOW_MS, useApi, useQuery } from './ui/query';
import { clock, duration, time } from './words';

const PERIODS = { '24h': 1, '7d': 7, '30d': 30 };
const PAGE = 25;
/** Kinds of gifts in their chart. */
const MAX_KINDS = 10;

/** The starts of the bars, and the end of the last. Days are not all 24 hours long. */
function boundaries(days: number): number[] {
  const [bars, now] = [days === 1 ? 24 : days, new Date()];
  const hourMs = new Date(now).setMinutes(0, 0, 0);
  const at = (offset: number): number => (days === 1 ? hourMs + offset * 3_600_000 : new Date(now.getFullYear(), now.getMonth(), now.getDate() + offset).getTime());
  return Array.from({ length: bars + 1 }, (_, bar) => at(bar + 1 - bars));
}

/** The API sums a range, so each bar is a request. They go one after the other: each scans its part of the store. */
async function readFigures(days: number) {
  const sums = async (since: number | undefined, until: number | undefined) => {
    const [gifts, { totals }] = await Promise.all([call('GET /events/totals', { query: { since, until } }), call('GET /broadcasts', { query: { since, until, limit: 1 } })]);
    return { gifts, audience: totals };
  };
  const edges = boundaries(days);
  const bars = [];
  for (const [at, start] of edges.slice(0, -1).entries()) bars.push({ label: days === 1 ? clock(start) : time(start).slice(5, 10), ...(await sums(start, edges[at + 1])) });
  return { bars, ...(await sums(edges[0], edges.at(-1))) };
}

export function FiguresView({ route }: { route: Route }) {
  const [period, days] = tabOf(PERIODS, route.query.get('period') ?? undefined);
  const figures = useQuery(['figures', days], () => readFigures(days), ON_CHANGE);
  const options = Object.entries(PERIODS).map(([name, length]) => [name, t('Last {time}', { time: duration(length * DAY_S) })] as const);
  return (
    <>
      <div class="title"><h1>{t('Figures')}</h1><span class="actions"><Parameter name="period" label={t('Period')} value={period} options={options} /></span></div>
      <Loaded query={figures}>
        {({ bars, gifts, audience }) => {
          const chart = (title: string, value: (bar: (typeof bars)[number]) => number) => <Chart title={title} bars={bars.map((bar) => ({ label: bar.label, value: value(bar) }))} />;
          const kinds = (of: 'count' | 'value') => Object.fromEntries(gifts.by_gift.slice(0, MAX_KINDS).map((kind) => [kind.gift, kind[of]]));
          return (
            <>
              <Tiles rows={[[t('Gifts'), count(gifts.count)], [t('Gift value'), count(gifts.value)], [t('Broadcasts'), count(audience.broadcasts)], [t('Minutes watched'), count(audience.watched_minutes)]]} />
              <div class="plots">
                {chart(t('Gift value'), (bar) => bar.gifts.value)}
                {chart(t('Gifts'), (bar) => bar.gifts.count)}
                {chart(t('Minutes watched'), (bar) => bar.audience.watched_minutes)}
                {chart(t('Largest audience of a broadcast'), (bar) => bar.audience.peak_viewers)}
                <Shares title={t('Value by gift')} shares={kinds('value')} />
                <Shares title={t('Number by gift')} shares={kinds('count')} />
              </div>
              <p class="dim">{t('A broadcast is counted when it ends. Values are in the currency’s smallest unit.')}</p>
            </>
          );
        }}
      </Loaded>
      <Broadcasts route={route} since={period} />
    </>
  );
}

export function Broadcasts({ route, room, since }: { route: Route; room?: string; since: string }) {
  const page = useApi('GET /broadcasts', { query: { room, since, limit: PAGE, after: route.query.get('after') } }, SLOW_MS);
  return (
    <Section title={t('Broadcasts')}>
      <Loaded query={page}>
        {({ broadcasts, next }) => (
          <>
            <Table label={t('Broadcasts')} rows={broadcasts} id={(one) => `${one.room} ${one.id}`} empty={t('No broadcast has ended in this period.')} columns={[
              { name: t('Room'), cell: (one) => <RoomLink room={one.room} /> },
              { name: t('Start'), cell: (one) => time(one.since_unix_ms) },
              { name: t('Duration'), kind: 'number', cell: (one) => duration((one.until_unix_ms - one.since_unix_ms) / 1000) },
              { name: t('Peak viewers'), kind: 'number', cell: (one) => count(one.peak_viewers) },
              { name: t('Minutes watched'), kind: 'number', cell: (one) => count(one.watched_minutes) },
              { kind: 'actions', cell: (one) => <a href={href('recordings', { room: one.room })}>{t('Recordings')}</a> },
            ]} />
            <Pager route={route} next={next} />
          </>
        )}
      </Loaded>
    </Section>
  );
}
