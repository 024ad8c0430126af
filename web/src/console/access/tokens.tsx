/** Tokens of viewers, moderators and hosts. The server does not store them, so the list is of their revocations. */
import { call, can, type NewToken, type Revocation } from '../api';
import type { Route } from '../route';
import { t, word } from '../text';
import { CopyRow } from '../ui/copy';
import { Ask, Outcome, type Question } from '../ui/dialog';
import { DAY_S, HOUR_S, inSeconds, roomField, roomOf, term } from '../ui/fields';
import { Loaded, Pager, Section, Table } from '../ui/layout';
import { SLOW_MS, useApi } from '../ui/query';
import { watchUrl } from '../watch-url';
import { expiry } from '../words';

const ROLES = ['member', 'mod', 'host', 'guest', 'publisher'] as const;

/** `app/*` stands for all rooms of an app. */
export const scopeOf = (text: string): string => (text.endsWith('*') ? text : roomOf(text));

export const shownOnce = ({ id, token }: { id: string; token: string }, link?: string | null) => new Outcome(
  <>
    <p class="dim">{t('Copy it now: it is not shown again.')}</p>
    {link && <CopyRow label={t('Watch page')} text={link} qr="offered" isLink />}
    <CopyRow label={t('Token')} text={token} />
    <CopyRow label={t('ID, to revoke it')} text={id} />
  </>,
);

const create = (): Question => ({
  title: t('Create a token'),
  text: t('It admits one person to a room, or with app/* to all rooms of an app.'),
  yes: t('Create the token'),
  fields: [
    roomField(),
    { name: 'role', label: t('Role'), options: ROLES.map((role) => [role, word(role)]) },
    { name: 'user', label: t('User ID') },
    { name: 'name', label: t('Name') },
    term(t('Valid for'), [HOUR_S, DAY_S, 7 * DAY_S, 30 * DAY_S], { value: DAY_S }),
  ],
  act: async (read) => {
    const [room, role] = [scopeOf(read('room')), read('role') as NewToken['role']];
    const made = await call('POST /tokens', { body: { room, role, user: read('user') || null, name: read('name') || null, expires_unix_s: inSeconds(read('seconds')) } });
    // Only this response names the viewers' base URL. The token that comes with it is not used.
    const isWatchable = role !== 'publisher' && !room.endsWith('*') && can('PUT /rooms/{room}');
    const opened = isWatchable ? await call('PUT /rooms/{room}', { room, body: { ttl_s: 1 } }).catch(() => null) : null;
    return shownOnce(made, opened && watchUrl(opened, '', made.token));
  },
});

const revoke = (): Question => ({
  title: t('Revoke tokens'),
  text: t('Enter a token’s ID, a user, a room, or a user and a room. Their holders are disconnected; a room alone also blocks its publish keys. You can lift the revocation.'),
  yes: t('Revoke'),
  isHarmful: true,
  fields: [{ name: 'token', label: t('Token ID') }, { name: 'user', label: t('User ID') }, { ...roomField(), isRequired: false }, { name: 'reason', label: t('Reason') }],
  act: async (read) => call('POST /revocations', { body: { token: read('token') || null, user: read('user') || null, room: (read('room') && scopeOf(read('room'))) || null, reason: read('reason') || null } }),
});

const lift = ({ token, user, room }: Revocation): Question => ({
  title: t('Lift the revocation'),
  text: t('Its tokens are valid again, unless they have expired.'),
  yes: t('Lift the revocation'),
  act: () => call('DELETE /revocations', { query: { token, user, room } }),
});

/** A deleted publish key leaves a revocation too. Lifting that would not restore the key. */
const isOfTokens = ({ token }: Revocation): boolean => !token?.startsWith('key:');

export function Tokens({ route }: { route: Route }) {
  const page = useApi('GET /revocations', { query: { after: route.query.get('after') } }, SLOW_MS);
  const actions = <><Ask label={t('Revoke tokens…')} needs="POST /revocations" question={revoke} /><Ask label={t('Create token…')} needs="POST /tokens" question={create} isMain /></>;
  return (
    <Section title={t('Revocations')} actions={actions}>
      <Loaded query={page}>
        {({ revocations, next }) => (
          <>
            <Table label={t('Revocations')} rows={revocations.filter(isOfTokens)} id={({ token, user, room }) => JSON.stringify([token, user, room])} empty={t('No token is revoked. Valid tokens are not stored, and cannot be listed.')} columns={[
              { name: t('Token ID'), cell: ({ token }) => token && <code>{token}</code> },
              { name: t('User ID'), cell: ({ user }) => <bdi>{user}</bdi> },
              { name: t('Room'), cell: ({ room }) => room },
              { name: t('Reason'), cell: ({ reason }) => <bdi>{reason}</bdi> },
              { name: t('Until'), cell: (one) => expiry(one.until_unix_s) },
              { kind: 'actions', cell: (one) => <Ask label={t('Lift…')} about={one.token ?? one.user ?? one.room ?? ''} needs="DELETE /revocations" question={() => lift(one)} /> },
            ]} />
            <Pager route={route} next={next} />
          </>
        )}
      </Loaded>
    </Section>
  );
}
