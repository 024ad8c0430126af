/** One room, active or not: its state, what stops or moves its stream, and its tabs. */
import type { ComponentType } from 'preact';
import { count } from '../../page/figures';
import { parseRoom } from '../../player/room';
import { call, orNull, type Room } from '../api';
import { allowPushes, forbidPushes, forbiddenText } from '../moderation/pushes';
import { Reports } from '../moderation/reports';
import { Sanctions } from '../moderation/sanctions';
import type { Route } from '../route';
import { t, type Text } from '../text';
import { Ask, type Question } from '../ui/dialog';
import { Note, State, Tabs, Trouble, tabOf } from '../ui/layout';
import { SLOW_MS, useApi, useQuery } from '../ui/query';
import { roomState } from '../words';
import { RoomFigures } from './figures';
import { Live } from './live';
import { Settings } from './settings';
import { Urls } from './urls';

/** Long enough for the studio and OBS to be refused, and to tell the streamer. */
const HOLD_S = 60;

interface Props {
  readonly route: Route;
  readonly room: string;
  /** Null while no node holds the room. */
  readonly active: Room | null;
}

const TABS: Readonly<Record<string, { name: Text; View: ComponentType<Props> }>> = {
  live: { name: 'Live', View: Live },
  urls: { name: 'URLs', View: Urls },
  moderation: { name: 'Moderation', View: ({ route, room }) => <><Reports route={route} room={room} /><Sanctions route={route} room={room} /></> },
  settings: { name: 'Settings', View: Settings },
  figures: { name: 'Figures', View: RoomFigures },
};

export function RoomView({ route }: { route: Route }) {
  const room = route.path.slice(1, 3).join('/');
  return parseRoom(room) === null ? <h1>{t('There is no such view.')}</h1> : <KnownRoom route={route} room={room} />;
}

function KnownRoom({ route, room }: Omit<Props, 'active'>) {
  const { data: active, error } = useQuery(['room', room], () => call('GET /rooms/{room}', { room }).catch(orNull));
  const forbidden = useApi('GET /rooms/{room}/push', { room }).data?.forbidden;
  const [tab, { View }] = tabOf(TABS, route.path[3]);
  const hasStream = active?.state === 'live' || active?.state === 'grace';
  return (
    <>
      <div class="title">
        <h1 dir="auto">{active?.title ?? room}</h1>
        {active?.title !== undefined && <span class="dim">{room}</span>}
        {active !== undefined && <State state={roomState(active)} />}
        <span class="actions">
          {active && <Switch active={active} />}
          {active && <Move active={active} />}
          {hasStream && <Ask label={t('End stream…')} needs="POST /rooms/{room}/push/stop" question={() => endStream(active)} />}
          {forbidden === null && <Ask label={t('Forbid pushes…')} needs="POST /rooms/{room}/push/forbid" question={() => forbidPushes(room)} />}
          {forbidden && <Ask label={t('Allow pushes…')} needs="POST /rooms/{room}/push/resume" question={() => allowPushes(room)} />}
        </span>
      </div>
      {error && <Trouble error={error} isStale={active !== undefined} />}
      {forbidden && <Note text={forbiddenText(forbidden)} severity="error" />}
      <Tabs base={`rooms/${room}`} current={tab} tabs={TABS} />
      <View route={route} room={room} active={active ?? null} />
    </>
  );
}

function endStream({ room, viewers }: Room): Question {
  return {
    title: t('End the stream of {room}', { room }),
    text: t('It ends at once for its viewers: {count}.', { count: count(viewers) }),
    yes: t('End the stream'),
    isHarmful: true,
    fields: [{ name: 'hold', label: t('Forbid pushes for a minute, or the encoder reconnects by itself'), type: 'checkbox', value: 'on' }],
    act: (read) => (read('hold') === '' ? call('POST /rooms/{room}/push/stop', { room }) : call('POST /rooms/{room}/push/forbid', { room, body: { seconds: HOLD_S, reason: t('An operator has ended the stream.') } })),
  };
}

function Move({ active: { room, home, epoch } }: { active: Room }) {
  const nodes = useApi('GET /cluster', {}, SLOW_MS).data?.nodes ?? [];
  const others = nodes.filter(({ id, roles, state }) => id !== home && state === 'up' && roles.includes('origin'));
  const question = (): Question => ({
    title: t('Move {room}', { room }),
    text: t('Another origin takes the room over. Viewers and the publisher stay connected.'),
    yes: t('Move the room'),
    fields: [{ name: 'to', label: t('New home'), options: [['', t('the best one')], ...others.map(({ id, region }) => [id, `${id} (${region})`] as const)] }],
    // If the room has moved since it was shown, somebody else has acted.
    act: (read) => call('POST /rooms/{room}/place', { room, body: { to: read('to') || null }, match: `"${epoch.toString(16)}"` }),
  });
  return others.length === 0 ? null : <Ask label={t('Move…')} needs="POST /rooms/{room}/place" question={question} />;
}

function Switch({ active: { room, encoders } }: { active: Room }) {
  if (!encoders?.standby?.ready) return null;
  const to = encoders.active === 'main' ? 'backup' : 'main';
  const title = t(to === 'main' ? 'Switch to the main encoder' : 'Switch to the backup encoder');
  const question = { title, text: t('It goes on air at its next keyframe.'), yes: t('Switch'), act: () => call('POST /rooms/{room}/switch', { room, body: { to } }) };
  return <Ask label={`${title}…`} needs="POST /rooms/{room}/switch" question={() => question} />;
}
