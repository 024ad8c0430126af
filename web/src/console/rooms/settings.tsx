/** A room's settings. All of them outlast its streams. */
import type { ComponentChildren } from 'preact';
import { setVisibility, useRules } from '../access/visibility';
import { call, orNull, type Mode, type Target } from '../api';
import { t, word, type Text } from '../text';
import { Ask, type Question } from '../ui/dialog';
import { DAY_S } from '../ui/fields';
import { Loaded, Section, Table } from '../ui/layout';
import { useApi, useQuery, type Query } from '../ui/query';
import { duration, taskState } from '../words';

const RESTRICTIONS = { members: 'No guests', followers: 'Followers only', emotes: 'Emotes only', links: 'No links' } as const satisfies Record<string, Text>;
/** Characters of a key's value that are shown. */
const MAX_VALUE = 120;

type Props = { room: string };

export function Settings({ room }: Props) {
  return (
    <>
      <Section title={t('Settings')}>
        <div class="settings"><Visibility room={room} /><Recording room={room} /><Transcoding room={room} /><Source room={room} /><ChatMode room={room} /></div>
      </Section>
      <Targets room={room} />
      <Keys room={room} />
    </>
  );
}

function Setting<T>({ name, query, children }: { name: string; query: Query<T>; children: (data: T) => [ComponentChildren, ComponentChildren] }) {
  const row = ([value, actions]: [ComponentChildren, ComponentChildren]) => <><div>{value}</div><span class="actions">{actions}</span></>;
  return <div role="group" aria-label={name}><b>{name}</b><Loaded query={query}>{(data) => row(children(data))}</Loaded></div>;
}

function Visibility({ room }: Props) {
  return (
    <Setting name={t('Who may watch')} query={useRules()}>
      {({ items }) => {
        const [own, app] = [room, room.replace(/\/.*/, '/*')].map((scope) => items.find((rule) => rule.room === scope));
        const rule = own ?? app;
        const text = rule === undefined ? t('as the cluster’s default') : t(rule.public ? 'anybody' : 'only with a token') + (own ? '' : ` (${rule.room})`);
        return [text, <Ask key="" label={t('Change…')} needs="PUT /visibility" question={() => setVisibility(room, own)} />];
      }}
    </Setting>
  );
}

function Recording({ room }: Props) {
  const query = useApi('GET /rooms/{room}/recording', { room });
  if (query.error?.code === 'not_configured') return <Setting name={t('Recording')} query={{ data: null }}>{() => [t('This node has no recording store (record.store).'), null]}</Setting>;
  return (
    <Setting name={t('Recording')} query={query}>
      {({ enabled, retention_s: retention, visibility = 'public' }) => {
        const before = { enabled: enabled ? 'on' : '', days: String(Math.round((retention / DAY_S) * 100) / 100), visibility };
        const change = (): Question => ({
          title: t('Recording of {room}', { room }),
          text: t('A shorter retention also deletes existing recordings, which cannot be undone.'),
          yes: t('Save'),
          fields: [
            { name: 'enabled', label: t('Record this room'), type: 'checkbox', value: before.enabled },
            { name: 'days', label: t('Days to keep recordings (0 for ever)'), value: before.days, isRequired: true },
            { name: 'visibility', label: t('Replays'), value: visibility, options: [['public', t('public')], ['private', t('private')], ['inherit', t('as the cluster’s default')]] },
          ],
          // Only what was changed, so that the rest keeps following the cluster's settings.
          act: async (read) => {
            if (!/^\d+(\.\d+)?$/.test(read('days'))) throw new Error(t('Enter a number of days.'));
            const changed = <T,>(name: keyof typeof before, value: T): T | null => (read(name) === before[name] ? null : value);
            const body = { enabled: changed('enabled', read('enabled') !== ''), retention_s: changed('days', Math.round(Number(read('days')) * DAY_S)), visibility: changed('visibility', read('visibility') as 'public') };
            if (Object.values(body).some((value) => value !== null)) await call('PUT /rooms/{room}/recording', { room, body });
          },
        });
        const text = t('{state}; kept for {time}; replays are {visibility}', { state: t(enabled ? 'on' : 'off'), time: retention === 0 ? t('ever') : duration(retention), visibility: word(visibility) });
        return [text, <Ask key="" label={t('Change…')} needs="PUT /rooms/{room}/recording" question={change} />];
      }}
    </Setting>
  );
}

function Transcoding({ room }: Props) {
  return (
    <Setting name={t('Transcoding')} query={useApi('GET /rooms/{room}/transcoding', { room })}>
      {({ enabled, renditions }) => {
        const options = [['null', t('by the number of viewers')], ['true', t('on')], ['false', t('off')]] as const;
        const change = (): Question => ({
          title: t('Transcoding of {room}', { room }),
          text: t('Lower renditions let viewers on slow links keep watching. They need a node with the transcode role.'),
          yes: t('Save'),
          fields: [{ name: 'enabled', label: t('Transcoding'), options, value: String(enabled) }],
          act: (read) => call('PUT /rooms/{room}/transcoding', { room, body: { enabled: JSON.parse(read('enabled')) as boolean | null } }),
        });
        const text = <>{options.find(([value]) => value === String(enabled))?.[1]}{renditions.map((one) => <small key={one.name}>{one.name}: {taskState(one)}</small>)}</>;
        return [text, <Ask key="" label={t('Change…')} needs="PUT /rooms/{room}/transcoding" question={change} />];
      }}
    </Setting>
  );
}

function Source({ room }: Props) {
  const set = (): Question => ({
    title: t('Pull {room} from another server', { room }),
    text: t('RTMP, RTSP, SRT, HLS or HTTP-FLV. The end of the URL is stored, but never shown again.'),
    yes: t('Save'),
    fields: [
      { name: 'url', label: 'URL', hint: 'rtsp://camera.example.org/stream', isRequired: true },
      { name: 'mode', label: t('Pull'), options: [['on_demand', t('while it has viewers')], ['always', t('always')]] },
    ],
    act: (read) => call('PUT /rooms/{room}/source', { room, body: { url: read('url'), mode: read('mode') as 'always' } }),
  });
  const remove = (): Question => ({
    title: t('Remove the source of {room}', { room }),
    text: t('A stream that is being pulled ends.'),
    yes: t('Remove'),
    isHarmful: true,
    act: () => call('DELETE /rooms/{room}/source', { room }),
  });
  return (
    <Setting name={t('Pull source')} query={useQuery(['source', room], () => call('GET /rooms/{room}/source', { room }).catch(orNull))}>
      {(source) => [
        source === null ? t('none') : <>{source.url}<small>{t(source.mode === 'always' ? 'always' : 'while it has viewers')}; {taskState(source)}</small></>,
        <><Ask label={t('Change…')} needs="PUT /rooms/{room}/source" question={set} />{source && <Ask label={t('Remove…')} needs="DELETE /rooms/{room}/source" question={remove} />}</>,
      ]}
    </Setting>
  );
}

function ChatMode({ room }: Props) {
  const switches = Object.entries(RESTRICTIONS) as [keyof typeof RESTRICTIONS, Text][];
  const change = (mode: Mode): Question => ({
    title: t('Chat restrictions of {room}', { room }),
    text: t('They never apply to the host or to moderators.'),
    yes: t('Save'),
    fields: [
      { name: 'slow', label: t('Seconds between a user’s messages'), type: 'number', value: String(mode.slow_s) },
      ...switches.map(([name, label]) => ({ name, label: t(label), type: 'checkbox' as const, value: mode[name] ? 'on' : '' })),
    ],
    act: (read) => call('POST /rooms/{room}/moderation', { room, body: { action: 'mode', slow_s: Number(read('slow')), ...Object.fromEntries(switches.map(([name]) => [name, read(name) !== ''])) } }),
  });
  return (
    <Setting name={t('Chat restrictions')} query={useApi('GET /rooms/{room}/state', { room })}>
      {({ mode }) => [
        [mode.slow_s > 0 ? t('Slow mode: {time}', { time: duration(mode.slow_s) }) : [], ...switches.flatMap(([name, label]) => (mode[name] ? t(label) : []))].flat().join('; ') || t('none'),
        <Ask key="" label={t('Change…')} needs="POST /rooms/{room}/moderation" question={() => change(mode)} />,
      ]}
    </Setting>
  );
}

function Targets({ room }: Props) {
  const add = (): Question => ({
    title: t('Restream {room}', { room }),
    text: t('The other platform gets the stream whenever the room is live. The key is stored, but never shown again.'),
    yes: t('Add the target'),
    fields: [
      { name: 'id', label: t('Name'), hint: 'youtube', isRequired: true },
      { name: 'url', label: t('Server'), hint: 'rtmps://a.rtmps.youtube.com/live2', isRequired: true },
      { name: 'key', label: t('Stream key'), type: 'password' },
    ],
    act: (read) => call('PUT /rooms/{room}/targets/{id}', { room, id: read('id'), body: { url: read('url'), key: read('key') || null } }),
  });
  const remove = ({ id, url }: Target): Question => ({
    title: t('Remove the target {name}', { name: id }),
    text: t('The stream at {url} ends at once, and its key is deleted.', { url }),
    yes: t('Remove'),
    isHarmful: true,
    act: () => call('DELETE /rooms/{room}/targets/{id}', { room, id }),
  });
  return (
    <Section title={t('Restream targets')} actions={<Ask label={t('Add target…')} needs="PUT /rooms/{room}/targets/{id}" question={add} />}>
      <Loaded query={useApi('GET /rooms/{room}/targets', { room })}>
        {({ targets }) => (
          <Table label={t('Restream targets')} rows={targets} id={({ id }) => id} empty={t('The room is not restreamed.')} columns={[
            { name: t('Name'), cell: ({ id }) => id },
            { name: t('Server'), cell: ({ url }) => url },
            { name: t('State'), cell: (target) => <span class={target.state === 'failed' ? 'alarm' : ''}>{taskState(target)}</span> },
            { kind: 'actions', cell: (target) => <Ask label={t('Remove…')} about={target.id} needs="DELETE /rooms/{room}/targets/{id}" question={() => remove(target)} /> },
          ]} />
        )}
      </Loaded>
    </Section>
  );
}

function Keys({ room }: Props) {
  const write = (key: string, value: string): Promise<unknown> => call('POST /rooms/{room}/moderation', { room, body: key === 'pin' ? { action: 'pin', text: value } : { action: 'set', key, value } });
  const set = (): Question => ({
    title: t('Set a key of {room}', { room }),
    text: t('All viewers can read it. The watch page uses pin, title, host and gifts.'),
    yes: t('Save'),
    fields: [{ name: 'key', label: t('Key'), value: 'pin', isRequired: true }, { name: 'value', label: t('Value'), isRequired: true }],
    act: (read) => write(read('key'), read('value')),
  });
  const remove = (key: string): Question => ({ title: t('Remove the key {name}', { name: key }), text: t('Viewers see the change at once.'), yes: t('Remove'), isHarmful: true, act: () => write(key, '') });
  return (
    <Section title={t('Pinned text and keys')} actions={<Ask label={t('Set a key…')} needs="POST /rooms/{room}/moderation" question={set} />}>
      <Loaded query={useApi('GET /rooms/{room}/state', { room })}>
        {({ keys }) => (
          <Table label={t('Pinned text and keys')} rows={keys} id={({ key }) => key} empty={t('The room has no keys.')} columns={[
            { name: t('Key'), cell: ({ key }) => <bdi>{key}</bdi> },
            { name: t('Value'), cell: ({ value }) => <bdi>{value.length > MAX_VALUE ? `${value.slice(0, MAX_VALUE)}…` : value}</bdi> },
            { kind: 'actions', cell: ({ key }) => <Ask label={t('Remove…')} about={key} needs="POST /rooms/{room}/moderation" question={() => remove(key)} /> },
          ]} />
        )}
      </Loaded>
    </Section>
  );
}
