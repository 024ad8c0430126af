/** A room's bans and mutes. */
import type { Route } from '../route';
import { t, word } from '../text';
import { Ask } from '../ui/dialog';
import { Loaded, Pager, Search, SearchField, Section, Table } from '../ui/layout';
import { useApi } from '../ui/query';
import { time } from '../words';
import { MODERATE, Pardon, sanction } from './actions';

const PAGE = 50;

export function Sanctions({ route, room }: { route: Route; room: string }) {
  const page = useApi('GET /rooms/{room}/sanctions', { room, query: { limit: PAGE, user: route.query.get('user'), after: route.query.get('after') } });
  const actions = (
    <>
      <Search><SearchField route={route} name="user" label={t('User ID')} /></Search>
      <Ask label={t('Mute a user…')} needs={MODERATE} question={() => sanction(room, 'mute', null)} />
      <Ask label={t('Ban a user…')} needs={MODERATE} question={() => sanction(room, 'ban', null)} />
    </>
  );
  return (
    <Section title={t('Bans and mutes')} actions={actions}>
      <Loaded query={page}>
        {({ sanctions, next }) => (
          <>
            <Table label={t('Bans and mutes')} rows={sanctions.flatMap((one) => one.penalties.map((penalty) => ({ ...one, penalty })))} id={(row) => `${row.user} ${row.address} ${row.penalty.kind}`} empty={t('Nobody is banned or muted.')} columns={[
              { name: t('User or address'), cell: ({ user, address, penalty }) => <><bdi>{user ?? address}</bdi><small>{user === null && penalty.with_user}</small></> },
              { name: t('State'), cell: ({ penalty }) => t(penalty.kind === 'ban' ? 'Banned' : 'Muted') },
              { name: t('Until'), cell: ({ penalty }) => (penalty.until_unix_ms === null ? t('until a pardon') : time(penalty.until_unix_ms)) },
              { name: t('By'), cell: ({ penalty }) => <>{word(penalty.by ?? '–')}<small><bdi>{penalty.caller}</bdi></small></> },
              { kind: 'actions', cell: (row) => <Pardon room={room} sanction={row} penalty={row.penalty} /> },
            ]} />
            <Pager route={route} next={next} />
          </>
        )}
      </Loaded>
    </Section>
  );
}
