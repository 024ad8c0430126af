/** Rules that make a room, or all rooms of an app, public or private. */
import { call, orNull, readPages, type Visibility } from '../api';
import type { Route } from '../route';
import { t } from '../text';
import { Ask, type Question } from '../ui/dialog';
import { roomField } from '../ui/fields';
import { Loaded, Pager, RoomLink, Section, Table } from '../ui/layout';
import { ON_CHANGE, SLOW_MS, useApi, useQuery } from '../ui/query';
import { scopeOf } from './tokens';

/** Pages of 500 that hold all the rules that a cluster may have. */
const MAX_PAGES = 40;

/** All rules: the API cannot look one up. */
export function useRules() {
  const read = (after: string | null) => call('GET /visibility', { query: { after, limit: 500 } }).then(({ rules, next }): [Visibility[], string | null] => [rules, next]);
  return useQuery('rules', () => readPages(MAX_PAGES, read), ON_CHANGE);
}

/** Without a `room`, it asks for one. */
export function setVisibility(room: string | null, rule?: Visibility): Question {
  const options = [['', t('as its app or the cluster')], ['true', t('anybody')], ['false', t('only with a token')]] as const;
  return {
    title: room === null ? t('Add a rule') : t('Who may watch {room}', { room }),
    text: t('When a room becomes private, viewers without a token are disconnected. app/* stands for all rooms of an app.'),
    yes: t('Save'),
    fields: [...(room === null ? [roomField()] : []), { name: 'public', label: t('Who may watch'), options: room === null ? options.slice(1) : options, value: room === null ? 'false' : String(rule?.public ?? '') }],
    act: async (read) => {
      const scope = room ?? scopeOf(read('room'));
      if (read('public') === '') await call('DELETE /visibility', { query: { room: scope } }).catch(orNull);
      else await call('PUT /visibility', { body: { room: scope, public: read('public') === 'true' } });
    },
  };
}

export function Rules({ route }: { route: Route }) {
  return (
    <Section title={t('Visibility')} actions={<Ask label={t('Add rule…')} needs="PUT /visibility" question={() => setVisibility(null)} isMain />}>
      <Loaded query={useApi('GET /visibility', { query: { after: route.query.get('after') } }, SLOW_MS)}>
        {({ rules, next }) => (
          <>
            <Table label={t('Visibility')} rows={rules} id={({ room }) => room} empty={t('There are no rules: auth.allow_guests decides for all rooms.')} columns={[
              { name: t('Room'), cell: ({ room }) => <RoomLink room={room} /> },
              { name: t('Who may watch'), cell: (rule) => t(rule.public ? 'anybody' : 'only with a token') },
              { kind: 'actions', cell: (rule) => <Ask label={t('Change…')} about={rule.room} needs="PUT /visibility" question={() => setVisibility(rule.room, rule)} /> },
            ]} />
            <Pager route={route} next={next} />
          </>
        )}
      </Loaded>
    </Section>
  );
}
