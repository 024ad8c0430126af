/** Scoped tokens for the API, and so for this console. */
import { call, type AdminToken } from '../api';
import type { Route } from '../route';
import { t, type Text } from '../text';
import { Ask, type Question } from '../ui/dialog';
import { DAY_S, inSeconds, term } from '../ui/fields';
import { Loaded, Pager, Section, Table } from '../ui/layout';
import { SLOW_MS, useApi } from '../ui/query';
import { expiry } from '../words';
import { shownOnce } from './tokens';

const SCOPES = {
  read: 'see everything but secrets; the console needs it',
  moderate: 'moderate chat, and set titles and products',
  rooms: 'create rooms, and control their streams',
  keys: 'create and revoke keys and tokens',
  cluster: 'change the cluster, and create API tokens',
} as const satisfies Record<string, Text>;
const NAMES = Object.keys(SCOPES) as (keyof typeof SCOPES)[];

const create = (): Question => ({
  title: t('Create an API token'),
  text: t('Give each person and each back-end its own: the audit trail names it.'),
  yes: t('Create the token'),
  fields: [
    { name: 'name', label: t('Name'), isRequired: true },
    ...NAMES.map((name) => ({ name: `scope-${name}`, label: `${name}: ${t(SCOPES[name])}`, type: 'checkbox' as const, value: name === 'read' ? 'on' : '' })),
    term(t('Valid for'), [DAY_S, 30 * DAY_S, 360 * DAY_S], { value: 30 * DAY_S }),
  ],
  async act(read) {
    const [first, ...others] = NAMES.filter((name) => read(`scope-${name}`) !== '');
    if (first === undefined) throw new Error(t('Choose at least one scope.'));
    return shownOnce(await call('POST /admin-tokens', { body: { name: read('name'), scopes: [first, ...others], expires_unix_s: inSeconds(read('seconds')) } }));
  },
});

const revoke = ({ id, name, expires_unix_s: until }: AdminToken): Question => ({
  title: t('Revoke the token of {name}', { name }),
  text: t('It stops working within seconds. You can lift the revocation under Tokens.'),
  yes: t('Revoke'),
  isHarmful: true,
  act: () => call('POST /revocations', { body: { token: id, reason: name, until_unix_s: until + DAY_S } }),
});

export function ApiTokens({ route }: { route: Route }) {
  return (
    <Section title={t('API tokens')} actions={<Ask label={t('Create API token…')} needs="POST /admin-tokens" question={create} isMain />}>
      <Loaded query={useApi('GET /admin-tokens', { query: { after: route.query.get('after') } }, SLOW_MS)}>
        {({ tokens, next }) => (
          <>
            <Table label={t('API tokens')} rows={tokens} id={({ id }) => id} empty={t('There are no scoped API tokens.')} columns={[
              { name: t('Name'), cell: ({ name, id }) => <><bdi>{name}</bdi><small><code>{id}</code></small></> },
              { name: t('Scopes'), cell: ({ scopes }) => scopes.join(', ') },
              { name: t('State'), cell: ({ revoked }) => t(revoked ? 'revoked' : 'valid') },
              { name: t('Expires'), cell: (token) => expiry(token.expires_unix_s) },
              { kind: 'actions', cell: (token) => !token.revoked && <Ask label={t('Revoke…')} about={token.name} needs={['POST /revocations', 'POST /admin-tokens']} question={() => revoke(token)} /> },
            ]} />
            <Pager route={route} next={next} />
          </>
        )}
      </Loaded>
    </Section>
  );
}
