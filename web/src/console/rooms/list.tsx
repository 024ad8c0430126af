/** The active rooms, as a wall of thumbnails or as a table. */
import { bitrate, count, picture, rate, seconds } from '../../page/figures';
import { parseRoom, roomLabel } from '../../player/room';
import { call, type Room } from '../api';
import { href, type Route } from '../route';
import { t } from '../text';
import { Ask } from '../ui/dialog';
import { Empty, Loaded, Note, Pager, Parameter, RoomLink, Search, SearchField, State, Table, tabOf } from '../ui/layout';
import { Picture } from '../ui/picture';
import { useQuery } from '../ui/query';
import { duration, notes, roomState } from '../words';
import { readRooms } from './page';
import { ORDERS, sorted } from './sort';
import { createRoom } from './urls';

/** Half of the default `thumbnails.interval`. */
const THUMBNAIL_MS = 5_000;

export function RoomList({ route }: { route: Route }) {
  const [search, after] = [route.query.get('q') ?? '', route.query.get('after')];
  const [order, { value }] = tabOf(ORDERS, route.query.get('sort') ?? undefined);
  const layout = route.query.get('as') === 'table' ? 'table' : 'wall';
  const page = useQuery(['rooms', search, after], () => readRooms(search, after));
  const named = search === '' ? null : parseRoom(search);
  return (
    <>
      <div class="title">
        <h1>{t('Rooms')}</h1>
        <Search><SearchField route={route} name="q" label={t('Name begins with')} /></Search>
        <span class="actions">
          <Parameter name="sort" label={t('Order of this page')} value={order} options={Object.entries(ORDERS).map(([key, { name }]) => [key, t(name)])} />
          <Parameter name="as" label={t('Layout')} value={layout} options={[['wall', t('Wall')], ['table', t('Table')]]} />
          <Ask label={t('Create room…')} needs="PUT /rooms/{room}" question={createRoom} isMain />
        </span>
      </div>
      <Loaded query={page}>
        {({ rooms, next }) => (
          <>
            {rooms.length === 0 && <Empty>{t(search === '' ? 'No room is active. A push, or a viewer who joins, opens one.' : 'No active room has such a name.')}</Empty>}
            {rooms.length > 0 && (layout === 'table' ? <RoomTable rooms={sorted(rooms, value)} /> : <ul class="wall">{sorted(rooms, value).map((room) => <Tile key={room.room} room={room} />)}</ul>)}
            {named && !rooms.some(({ room }) => room === roomLabel(named)) && <p class="pager"><a href={href(`rooms/${roomLabel(named)}`)}>{t('Open the inactive room {room}', { room: roomLabel(named) })}</a></p>}
            <Pager route={route} next={next} />
          </>
        )}
      </Loaded>
    </>
  );
}

export function Thumbnail({ room, everyMs = THUMBNAIL_MS }: { room: Room | null; everyMs?: number }) {
  const hasVideo = room?.stream?.video !== undefined && room.state !== 'idle';
  return <Picture name={room?.room ?? ''} load={hasVideo ? () => call('GET /rooms/{room}/cover', { room: room.room }) : null} everyMs={everyMs} />;
}

function Tile({ room }: { room: Room }) {
  const [warning] = notes(room);
  return (
    <li>
      <a href={href(`rooms/${room.room}`)}>
        <Thumbnail room={room} />
        <b dir="auto">{room.title ?? room.room}</b>
        {room.title !== undefined && <span class="dim">{room.room}</span>}
        <span class="actions"><State state={roomState(room)} /><span class="dim">{t('Viewers: {count}', { count: count(room.viewers) })}</span></span>
      </a>
      {warning && <Note text={warning} severity={room.warnings[0]?.severity ?? 'warning'} />}
    </li>
  );
}

function RoomTable({ rooms }: { rooms: readonly Room[] }) {
  return (
    <Table label={t('Rooms')} rows={rooms} id={({ room }) => room} empty="" columns={[
      { name: t('Room'), cell: ({ room, title }) => <><RoomLink room={room} /><small dir="auto">{title}</small></> },
      { name: t('State'), cell: (room) => <State state={roomState(room)} /> },
      { name: t('Viewers'), kind: 'number', cell: ({ viewers }) => count(viewers) },
      { name: t('Home'), cell: ({ home, ingest }) => (ingest === null || ingest === home ? home : `${home} ← ${ingest}`) },
      { name: t('Video'), cell: picture },
      { name: t('Bit rate'), kind: 'number', cell: (room) => rate(bitrate(room)) },
      { name: t('Lag'), kind: 'number', cell: (room) => seconds(room.lag_ms) },
      { name: t('Keyframes'), kind: 'number', cell: (room) => seconds(room.stream?.video?.key_interval_ms) },
      { name: t('Live for'), kind: 'number', cell: (room) => duration(room.uptime_s) },
      { name: t('Warnings'), cell: (room) => <span class="alarm">{notes(room)[0]}</span> },
    ]} />
  );
}
