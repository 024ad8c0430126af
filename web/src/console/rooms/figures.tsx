/** A room's audience, chat and gifts over the last hours, its viewers' experience, and its broadcasts. */
import { DASH, count, seconds } from '../../page/figures';
import { call, readPages, type Qoe, type Stats, type StatsMinute } from '../api';
import { Broadcasts } from '../figures';
import type { Route } from '../route';
import { t, type Text } from '../text';
import { Chart, Shares } from '../ui/chart';
import { HOUR_S } from '../ui/fields';
import { Facts, Loaded, Parameter, Section, Tiles, tabOf } from '../ui/layout';
import { SLOW_MS, useQuery } from '../ui/query';
import { clock, duration } from '../words';

const MINUTE_MS = 60_000;
const BARS = 60;
/** Minutes of a bar, by period. A day is three pages. */
const PERIODS = { '1h': 1, '6h': 6, '24h': 24 };
const MAX_LOCATIONS = 10;
const SERIES = { online: 'Viewers', joins: 'Joins', messages: 'Messages', likes: 'Likes', gifts: 'Gifts', gift_value: 'Gift value' } as const satisfies Record<string, Text>;

async function readStats(room: string, barMinutes: number): Promise<Stats & { startMs: number }> {
  const startMs = (Math.floor(Date.now() / MINUTE_MS) + 1 - BARS * barMinutes) * MINUTE_MS;
  let first: Stats | undefined;
  const { items: minutes } = await readPages<StatsMinute, number>(3, async (after) => {
    const page = await call('GET /rooms/{room}/stats', { room, query: { since: startMs, limit: 500, after } });
    first ??= page;
    return [page.minutes, page.next];
  });
  return { ...(first as Stats), minutes, startMs };
}

export function RoomFigures({ route, room }: { route: Route; room: string }) {
  const [period, barMinutes] = tabOf(PERIODS, route.query.get('period') ?? undefined);
  const stats = useQuery(['stats', room, period], () => readStats(room, barMinutes), SLOW_MS);
  const options = Object.entries(PERIODS).map(([name, hours]) => [name, t('Last {time}', { time: duration(hours * HOUR_S) })] as const);
  return (
    <>
      <Section title={t('Figures')} actions={<Parameter name="period" label={t('Period')} value={period} options={options} />}>
        <Loaded query={stats}>{(data) => <Figures stats={data} barMinutes={barMinutes} />}</Loaded>
      </Section>
      <Broadcasts route={route} room={room} since="30d" />
    </>
  );
}

function Figures({ stats: { minutes, totals, locations, startMs }, barMinutes }: { stats: Stats & { startMs: number }; barMinutes: number }) {
  const barMs = barMinutes * MINUTE_MS;
  const bars = (series: keyof typeof SERIES) => Array.from({ length: BARS }, (_, at) => {
    const values = minutes.filter(({ at_ms: ms }) => Math.floor((ms - startMs) / barMs) === at).map((minute) => minute[series]);
    return { label: clock(startMs + at * barMs), value: series === 'online' ? Math.max(0, ...values) : values.reduce((sum, value) => sum + value, 0) };
  });
  const inMinutes = (ms: number): number => Math.round(ms / 6_000) / 10;
  return (
    <>
      <Tiles rows={[[t('Minutes watched'), count(inMinutes(totals.watched_ms))], [t('Messages'), count(totals.messages)], [t('Gifts'), count(totals.gifts)], [t('Gift value'), count(totals.gift_value)]]} />
      <div class="plots">
        {(Object.keys(SERIES) as (keyof typeof SERIES)[]).map((series) => <Chart key={series} title={t(SERIES[series])} bars={bars(series)} />)}
        <Shares title={t('Minutes by protocol')} shares={Object.fromEntries(Object.entries(totals.watched_ms_by_protocol).map(([name, ms]) => [name, inMinutes(ms)]))} />
        <Shares title={t('Joins by location')} shares={Object.fromEntries(locations.slice(0, MAX_LOCATIONS).map(({ country, province, joins }) => [`${country} ${province}`, joins]))} />
        {totals.qoe.starts + totals.qoe.played_ms + totals.qoe.errors > 0 && <Experience qoe={totals.qoe} />}
      </div>
    </>
  );
}

function Experience({ qoe }: { qoe: Qoe }) {
  const mean = (sumMs: number, samples: number): string => (samples === 0 ? DASH : t('{time}, mean of {count}', { time: seconds(sumMs / samples), count: count(samples) }));
  const percent = ((100 * qoe.stalled_ms) / (qoe.stalled_ms + qoe.played_ms || 1)).toFixed(1);
  return (
    <figure class="plot">
      <figcaption><b>{t('Viewer experience')}</b></figcaption>
      <Facts rows={[
        [t('Start-up'), mean(qoe.startup_ms, qoe.starts)],
        [t('Stalls'), t('{count}, {percent} % of the time', { count: count(qoe.stalls), percent })],
        [t('Latency'), mean(qoe.latency_ms, qoe.latency_samples)],
        [t('Failures'), count(qoe.errors)],
      ]} />
    </figure>
  );
}
