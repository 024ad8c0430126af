/** A search of the recordings, and a page of its results. Without a catalog a page is read from the store, so refreshes are rare. */
import { DASH } from '../../page/figures';
import { call, type Recording, type Recordings } from '../api';
import { href, type Route } from '../route';
import { t, word } from '../text';
import { roomOf } from '../ui/fields';
import { Empty, Loaded, Pager, RoomLink, Search, SearchField, State, Table } from '../ui/layout';
import { Picture } from '../ui/picture';
import { ON_CHANGE, SLOW_MS, useQuery } from '../ui/query';
import { duration, size, time } from '../words';
import { queryOf, readPage } from './search';
import { expiry, idOf, missingSummary, nameOf } from './words';

async function search(parameters: URLSearchParams): Promise<Recordings> {
  const query = queryOf(parameters);
  if (query === null) throw new Error(t('The first date is after the second.'));
  if (query.has('room')) query.set('room', roomOf(query.get('room') ?? ''));
  return readPage(query, parameters.get('after'), (page) => call('GET /recordings', { query: Object.fromEntries(page) }));
}

/** A cover may be stored after the first media. */
export function Cover({ recording: { room, broadcast, bytes, state } }: { recording: Recording }) {
  const load = () => call('GET /rooms/{room}/recordings/{broadcast}/cover', { room, broadcast });
  return <Picture name={`${room}/${broadcast} ${state}`} load={bytes > 0 ? load : null} everyMs={state === 'recording' ? SLOW_MS : ON_CHANGE} />;
}

export function RecordingList({ route }: { route: Route }) {
  const page = useQuery(['recordings', route.query.toString()], () => search(route.query), SLOW_MS);
  const emptyText = (next: string | null): string => t(next !== null ? 'No match so far. The next page continues the search.' : route.query.size > 0 ? 'No recording matches the search.' : 'Nothing has been recorded yet.');
  return (
    <>
      <div class="title">
        <h1>{t('Recordings')}</h1>
        <Search>
          <SearchField route={route} name="room" label={t('Room')} />
          <SearchField route={route} name="title" label={t('Part of the title')} />
          <SearchField route={route} name="since" label={t('From')} type="date" />
          <SearchField route={route} name="until" label={t('To')} type="date" />
          <SearchField route={route} name="hold" label={t('On hold')} type="checkbox" />
          <SearchField route={route} name="incomplete" label={t('Incomplete')} type="checkbox" />
        </Search>
      </div>
      {page.error?.code === 'not_configured' ? <Empty>{t('This node has no recording store (record.store).')}</Empty> : (
        <Loaded query={page}>
          {({ recordings, next }) => (
            <>
              <Table label={t('Recordings')} rows={recordings} id={idOf} empty={emptyText(next)} columns={[
                { name: t('Title'), cell: (one) => <a class="covered" href={href(`recordings/${idOf(one)}`)}><Cover recording={one} /><bdi>{nameOf(one)}</bdi></a> },
                { name: t('Room'), cell: ({ room }) => <RoomLink room={room} /> },
                { name: t('Start'), cell: (one) => time(one.start_unix_ms) },
                { name: t('Duration'), kind: 'number', cell: (one) => (one.state === 'unreadable' ? DASH : duration(one.duration_ms / 1000)) },
                { name: t('Size'), kind: 'number', cell: (one) => (one.state === 'unreadable' ? DASH : size(one.bytes)) },
                { name: t('State'), cell: (one) => <><State state={one.state ?? DASH} /><small>{missingSummary(one)}</small></> },
                { name: t('Visibility'), cell: ({ visibility = DASH }) => word(visibility) },
                { name: t('Legal hold'), cell: (one) => (one.hold ? <><bdi>{one.hold_by ?? t('On hold')}</bdi><small dir="auto">{one.hold_reason}</small></> : DASH) },
                { name: t('Expires'), cell: expiry },
              ]} />
              <Pager route={route} next={next} />
            </>
          )}
        </Loaded>
      )}
    </>
  );
}
