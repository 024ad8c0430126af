/**
 * The queue of viewers' reports, of one room or of all.
 *
 * The server keeps no state of a report, so "done" is remembered by this browser. Bans and mutes are read from the
 * server, and show what other moderators have done.
 */
import { useState } from 'preact/hooks';
import { count } from '../../page/figures';
import { store, stored } from '../../page/storage';
import { call, readPages, type Event } from '../api';
import type { Route } from '../route';
import { t, word } from '../text';
import { Ask } from '../ui/dialog';
import { DAY_S, HOUR_S } from '../ui/fields';
import { Empty, Loaded, Note, Parameter, RoomLink, Section, tabOf } from '../ui/layout';
import { SLOW_MS, useApi, useQuery } from '../ui/query';
import { duration, time } from '../words';
import { MessageActions, Pardon } from './actions';
import { forbidPushes } from './pushes';
import { casesOf, type Case } from './queue';

const PERIODS = { '24h': DAY_S, '1h': HOUR_S, '10m': 600, '7d': 7 * DAY_S };
const REFRESH_MS = 5_000;
/** Pages of 500 reports that are read. */
const MAX_PAGES = 4;
const MAX_SHOWN = 25;
const MAX_REPORTS_SHOWN = 3;
const MAX_DONE = 5_000;

export function Reports({ route, room }: { route: Route; room?: string }) {
  const [since] = tabOf(PERIODS, route.query.get('period') ?? undefined);
  const which = route.query.get('show') === 'done' ? 'done' : 'open';
  const read = (after: string | null) => call('GET /reports', { query: { since, room, after, limit: 500 } }).then(({ events, next }): [Event[], string | null] => [events, next]);
  const reports = useQuery(['reports', room, since], () => readPages(MAX_PAGES, read), REFRESH_MS);
  const [done, setDone] = useState(readDone);
  const mark = (id: string, isDone: boolean): void => {
    // Another tab may have marked others.
    const ids = [...readDone()].filter((other) => other !== id).concat(isDone ? id : []).slice(-MAX_DONE);
    store('reports-done', ids.join('\n'));
    setDone(new Set(ids));
  };
  const actions = (
    <>
      <Parameter name="show" label={t('State')} value={which} options={[['open', t('To review')], ['done', t('Done')]]} />
      <Parameter name="period" label={t('Period')} value={since} options={Object.entries(PERIODS).toSorted(([, one], [, other]) => one - other).map(([name, seconds]) => [name, t('Last {time}', { time: duration(seconds) })])} />
    </>
  );
  return (
    <Section title={t('Reports')} actions={actions}>
      <Loaded query={reports}>
        {({ items, hasMore }) => {
          const cases = casesOf(items).filter(({ id }) => done.has(id) === (which === 'done'));
          return (
            <>
              {hasMore && <Note text={t('Only the oldest {count} reports of this period were read. Choose a shorter one.', { count: count(items.length) })} />}
              {cases.length === 0 && <Empty>{t(which === 'done' ? 'No report is marked as done in this browser.' : 'There is nothing to review.')}</Empty>}
              <ul class="cases">{cases.slice(0, MAX_SHOWN).map((one) => <CaseCard key={one.id} subject={one} isDone={which === 'done'} mark={(isDone) => mark(one.id, isDone)} />)}</ul>
              {cases.length > MAX_SHOWN && <p class="dim">{t('{count} more appear as you finish these.', { count: count(cases.length - MAX_SHOWN) })}</p>}
            </>
          );
        }}
      </Loaded>
    </Section>
  );
}

const readDone = (): ReadonlySet<string> => new Set(stored('reports-done').split('\n'));

function CaseCard({ subject: { room, atMs, message, author, text, reports }, isDone, mark }: { subject: Case; isDone: boolean; mark: (isDone: boolean) => void }) {
  return (
    <li>
      <p class="dim"><RoomLink room={room} /> · {time(atMs)} · {t('Reports: {count}', { count: count(reports.length) })}</p>
      <p>{message === null ? t('The stream itself') : <><bdi class="who">{author}</bdi> <bdi>{text ?? t('The message is no longer known.')}</bdi></>}</p>
      {reports.slice(0, MAX_REPORTS_SHOWN).map(({ reason, note, by }, at) => <small key={at}><bdi>{word(reason ?? '')}</bdi>{note && <> · <bdi>{note}</bdi></>} · <bdi>{by}</bdi></small>)}
      <div class="actions">
        {message === null && <Ask label={t('Forbid pushes…')} about={room} needs="POST /rooms/{room}/push/forbid" question={() => forbidPushes(room)} />}
        <MessageActions room={room} message={message} author={author} done={() => mark(true)} />
        {author !== null && <Penalties room={room} user={author} />}
        <button class="quiet small" onClick={() => mark(!isDone)}>{t(isDone ? 'Reopen' : 'Mark as done')}</button>
      </div>
    </li>
  );
}

function Penalties({ room, user }: { room: string; user: string }) {
  const sanction = useApi('GET /rooms/{room}/sanctions', { room, query: { user } }, SLOW_MS).data?.sanctions.find((one) => one.user === user);
  return <>{sanction?.penalties.map((penalty) => <span key={penalty.kind} class="actions"><span class="alarm">{t(penalty.kind === 'ban' ? 'Banned' : 'Muted')}</span><Pardon room={room} sanction={sanction} penalty={penalty} /></span>)}</>;
}
