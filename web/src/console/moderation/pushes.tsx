/** Forbidding pushes to a room, and allowing them again. */
import { call, type Forbidden } from '../api';
import type { Route } from '../route';
import { t } from '../text';
import { Ask, type Question } from '../ui/dialog';
import { DAY_S, HOUR_S, numberOf, term } from '../ui/fields';
import { Loaded, Pager, RoomLink, Section, Table } from '../ui/layout';
import { useApi } from '../ui/query';
import { expiry } from '../words';

export function forbidPushes(room: string): Question {
  return {
    title: t('Forbid pushes to {room}', { room }),
    text: t('The stream ends at once, and edges stop serving its replays. You can allow pushes again.'),
    yes: t('Forbid pushes'),
    isHarmful: true,
    fields: [
      term(t('Duration'), [600, HOUR_S, DAY_S], { endless: t('until they are allowed again') }),
      { name: 'reason', label: t('Reason, which the streamer is told') },
      { name: 'chat', label: t('Also close the chat'), type: 'checkbox' },
    ],
    act: (read) => call('POST /rooms/{room}/push/forbid', { room, body: { seconds: numberOf(read('seconds')), reason: read('reason') || null, close_chat: read('chat') !== '' } }),
  };
}

export function allowPushes(room: string): Question {
  return { title: t('Allow pushes to {room}', { room }), text: t('Its streamer can go live again, and its chat opens.'), yes: t('Allow pushes'), act: () => call('POST /rooms/{room}/push/resume', { room }) };
}

const until = ({ until_unix_s: end }: Forbidden): string => (end ? expiry(end) : t('until they are allowed again'));

export function forbiddenText(forbidden: Forbidden): string {
  return `${t('Pushes are forbidden: {time}.', { time: forbidden.until_unix_s ? t('until {time}', { time: until(forbidden) }) : until(forbidden) })} ${forbidden.reason ?? ''}`;
}

export function ForbiddenRooms({ route }: { route: Route }) {
  return (
    <Section title={t('Forbidden rooms')}>
      <Loaded query={useApi('GET /forbidden', { query: { after: route.query.get('after') } })}>
        {({ forbidden, next }) => (
          <>
            <Table label={t('Forbidden rooms')} rows={forbidden} id={({ room }) => room} empty={t('Pushes are allowed to all rooms.')} columns={[
              { name: t('Room'), cell: ({ room }) => <RoomLink room={room} /> },
              { name: t('Reason'), cell: ({ reason }) => <bdi>{reason}</bdi> },
              { name: t('Since'), cell: (one) => expiry(one.since_unix_s) },
              { name: t('Until'), cell: until },
              { kind: 'actions', cell: ({ room }) => <Ask label={t('Allow pushes…')} about={room} needs="POST /rooms/{room}/push/resume" question={() => allowPushes(room)} /> },
            ]} />
            <Pager route={route} next={next} />
          </>
        )}
      </Loaded>
    </Section>
  );
}
