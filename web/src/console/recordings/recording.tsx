/** One recording: its properties, missing ranges and legal hold, and its audit trail, which outlasts it. */
import { DASH } from '../../page/figures';
import { call, orNull, type Recording } from '../api';
import type { Route } from '../route';
import { t, word } from '../text';
import { Ask } from '../ui/dialog';
import { Empty, Facts, Loaded, Pager, RoomLink, Section, State, Table, type Fact } from '../ui/layout';
import { SLOW_MS, useApi, useQuery } from '../ui/query';
import { duration, size, time } from '../words';
import { Cover } from './list';
import { edit, erase, hold, release, watch } from './questions';
import { auditAction, expiry, missingRanges, nameOf } from './words';

const AUDIT_PAGE = 20;

export function RecordingView({ route }: { route: Route }) {
  const [room, broadcast] = [route.path.slice(1, 3).join('/'), Number(route.path[3])];
  const query = useQuery(['recording', room, broadcast], () => call('GET /rooms/{room}/recordings/{broadcast}', { room, broadcast }).catch(orNull), SLOW_MS);
  const audit = useApi('GET /recordings/audit', { query: { room, broadcast, limit: AUDIT_PAGE, after: route.query.get('after') } }, SLOW_MS);
  return (
    <>
      <div class="title"><h1 dir="auto">{nameOf(query.data ?? { title: null, broadcast })}</h1>{query.data && <Actions recording={query.data} />}</div>
      <Loaded query={query}>{(recording) => (recording === null ? <Empty>{t('The store has no such recording.')}</Empty> : <Details recording={recording} />)}</Loaded>
      <Section title={t('Audit trail')}>
        <Loaded query={audit}>
          {({ entries, next }) => (
            <>
              <Table label={t('Audit trail')} rows={entries} id={(entry) => `${entry.at_unix_ms} ${entry.action}`} empty={t('There are no entries.')} columns={[
                { name: t('Time'), cell: (entry) => time(entry.at_unix_ms) },
                { name: t('By'), cell: ({ by }) => <bdi>{by}</bdi> },
                { name: t('Change'), cell: auditAction },
                { name: t('Reason'), cell: ({ reason }) => <bdi>{reason}</bdi> },
              ]} />
              <Pager route={route} next={next} />
            </>
          )}
        </Loaded>
      </Section>
    </>
  );
}

function Actions({ recording }: { recording: Recording }) {
  return (
    <span class="actions">
      <Ask label={t('Edit…')} needs="PATCH /rooms/{room}/recordings/{broadcast}" question={() => edit(recording)} />
      {recording.hold && <Ask label={t('Release hold…')} needs="DELETE /rooms/{room}/recordings/{broadcast}/hold" question={() => release(recording)} />}
      {!recording.hold && <Ask label={t('Place hold…')} needs="PUT /rooms/{room}/recordings/{broadcast}/hold" question={() => hold(recording)} />}
      {!recording.hold && <Ask label={t('Delete…')} needs="DELETE /rooms/{room}/recordings/{broadcast}" question={() => erase(recording)} />}
      {recording.bytes > 0 && <Ask label={t('Watch or download…')} needs="PUT /rooms/{room}" question={() => watch(recording)} isMain />}
    </span>
  );
}

function Details({ recording }: { recording: Recording }) {
  const { room, state = DASH, visibility = DASH } = recording;
  const media: Fact[] = [[t('Start'), time(recording.start_unix_ms)], [t('End'), time(recording.end_unix_ms)], [t('Duration'), duration(recording.duration_ms / 1000)], [t('Size'), size(recording.bytes)]];
  const held: Fact = [t('Legal hold'), [time(recording.hold_unix_ms), recording.hold_by, recording.hold_reason].filter(Boolean).join(' · ')];
  const missing = missingRanges(recording);
  return (
    <>
      <div class="halves">
        <Cover recording={recording} />
        <Facts rows={[
          [t('Room'), <RoomLink key="" room={room} />],
          [t('State'), <><State state={state} />{state === 'unreadable' && <small>{t('The store cannot read it. It is retried every hour.')}</small>}</>],
          ...(state === 'unreadable' ? [] : media),
          [t('Visibility'), word(visibility) + (recording.own_visibility ? '' : ` (${t('as its room')})`)],
          [t('Expires'), expiry(recording)],
          ...(recording.hold ? [held] : []),
        ]} />
      </div>
      {missing.length > 0 && <Section title={t('Missing ranges')}><Facts rows={missing} /></Section>}
    </>
  );
}
