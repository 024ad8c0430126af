/** Publish keys: long-lived secrets that an encoder keeps for one room. */
import { call, type CreatedKey, type Key } from '../api';
import type { Route } from '../route';
import { t } from '../text';
import { CopyRow } from '../ui/copy';
import { Ask, Outcome, type Question } from '../ui/dialog';
import { DAY_S, HOUR_S, inSeconds, roomField, roomOf, term } from '../ui/fields';
import { Loaded, Pager, RoomLink, Search, SearchField, Section, Table } from '../ui/layout';
import { SLOW_MS, useQuery } from '../ui/query';
import { expiry } from '../words';

function secret({ key, push_url: url }: CreatedKey): Outcome {
  const [, server = '', streamKey = ''] = /^(\w+:\/\/[^/]+\/[^/]+)\/(.*)$/.exec(url) ?? [];
  return new Outcome(
    <>
      <p class="dim">{t('Copy it now: it is not shown again.')}</p>
      <CopyRow label={t('Push URL')} text={url} qr="offered" />
      <CopyRow label={t('OBS: server')} text={server} />
      <CopyRow label={t('OBS: stream key')} text={streamKey} />
      <CopyRow label={t('Key')} text={key} />
    </>,
  );
}

const create = (room: string): Question => ({
  title: t('Create a publish key'),
  text: t('It lets an encoder push to one room.'),
  yes: t('Create the key'),
  fields: [roomField(room), { ...term(t('Valid for'), [DAY_S, 30 * DAY_S, 365 * DAY_S], { endless: t('until it is revoked') }), value: '' }, { name: 'once', label: t('For one stream only'), type: 'checkbox' }],
  act: async (read) => secret(await call('POST /keys', { body: { room: roomOf(read('room')), once: read('once') !== '', until_unix_s: read('seconds') === '' ? null : inSeconds(read('seconds')) } })),
});

const rotate = ({ id, room }: Key): Question => ({
  title: t('Replace the key {name}', { name: id }),
  text: t('{room} gets a new key with the same restrictions.', { room }),
  yes: t('Replace the key'),
  isHarmful: true,
  fields: [term(t('The old key stays valid for'), [0, HOUR_S, DAY_S], { value: HOUR_S })],
  act: async (read) => secret(await call('POST /keys/{id}/rotate', { id, body: { overlap_s: Number(read('seconds')) } })),
});

const revoke = ({ id, room }: Key): Question => ({
  title: t('Revoke the key {name}', { name: id }),
  text: t('An encoder that pushes to {room} with it is disconnected. This cannot be undone.', { room }),
  yes: t('Revoke'),
  isHarmful: true,
  act: () => call('DELETE /keys/{id}', { id }),
});

function stateOf({ blocked, used, once, until_unix_s: until = Infinity }: Key): string {
  if (blocked) return t('blocked by a revocation');
  if (until * 1000 < Date.now()) return t('expired');
  return t(used ? 'used' : once ? 'for one stream' : 'valid');
}

export function Keys({ route }: { route: Route }) {
  const [room, after] = [route.query.get('room') ?? '', route.query.get('after')];
  const page = useQuery(['keys', room, after], async () => call('GET /keys', { query: { room: room && roomOf(room), after } }), SLOW_MS);
  const actions = <><Search><SearchField route={route} name="room" label={t('Room')} /></Search><Ask label={t('Create key…')} needs="POST /keys" question={() => create(room)} isMain /></>;
  return (
    <Section title={t('Publish keys')} actions={actions}>
      <Loaded query={page}>
        {({ keys, next }) => (
          <>
            <Table label={t('Publish keys')} rows={keys} id={({ id }) => id} empty={t('There are no publish keys.')} columns={[
              { name: t('Room'), cell: (key) => <RoomLink room={key.room} /> },
              { name: 'ID', cell: ({ id, allow }) => <><code>{id}</code><small>{allow?.join(', ')}</small></> },
              { name: t('State'), cell: stateOf },
              { name: t('Created'), cell: (key) => expiry(key.created_unix_s) },
              { name: t('Expires'), cell: (key) => expiry(key.until_unix_s) },
              { kind: 'actions', cell: (key) => <><Ask label={t('Replace…')} about={key.id} needs="POST /keys/{id}/rotate" question={() => rotate(key)} /><Ask label={t('Revoke…')} about={key.id} needs="DELETE /keys/{id}" question={() => revoke(key)} /></> },
            ]} />
            <Pager route={route} next={next} />
          </>
        )}
      </Loaded>
    </Section>
  );
}
