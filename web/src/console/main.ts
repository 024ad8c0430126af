/**
 * The operator's console, assembled: nodes, links and rooms of the cluster, asked for again every few seconds while
 * somebody looks, and at `#recordings` the archive. Everything comes from `/api/v1` of the node that serves the page.
 */
import './console.css';
import { byId, make } from '../page/element';
import { Problem, ask, cluster, forgetToken, hasToken, keepToken, rooms, type Cluster, type Node, type Room } from './api';
import { confirm } from './confirm';
import { Detail } from './detail';
import { LinkTable } from './links';
import { RecordingList } from './recordings/list';
import { SortedColumns } from './sort';
import { Table, type Cell, type Row } from './tables';
import { bitrate, count, duration, health, notes, picture, rate, seconds, stateOf } from './words';

const REFRESH_MS = 3_000;
/** Rows drawn; the filter finds the others. */
const MAX_ROWS = 300;

let known: { cluster: Cluster; rooms: Room[]; more: boolean } | null = null;
let timer: ReturnType<typeof setTimeout> | undefined;

const nodeTable = new Table(byId('nodes', HTMLElement), [4, 5, 7]);
const roomTable = new Table(byId('rooms', HTMLElement), [2, 5, 6, 7, 8], (id) => open(id));
const linkTable = new LinkTable();
const order = new SortedColumns(byId('room-columns', HTMLElement), () => draw());
const detail = new Detail(() => void refresh(), () => draw());
const recordings = new RecordingList();
const filter = byId('filter', HTMLInputElement);
const troubled = byId('troubled', HTMLInputElement);

async function refresh(): Promise<void> {
  clearTimeout(timer);
  byId('forget', HTMLElement).hidden = !hasToken();
  recordings.refresh();
  try {
    const [now, found] = await Promise.all([cluster(), rooms()]);
    known = { cluster: now, ...found };
    void linkTable.refresh();
    setTrouble('');
    byId('token', HTMLElement).hidden = true;
    draw();
    if (detail.room !== null) open(detail.room);
  } catch (error) {
    failed(error);
  } finally {
    clearTimeout(timer);
    if (!document.hidden) timer = setTimeout(() => void refresh(), REFRESH_MS);
  }
}

function failed(error: unknown): void {
  if (error instanceof Problem && error.status === 401) {
    byId('token', HTMLElement).hidden = false;
    setTrouble(sessionStorage.length > 0 ? error.message : '');
    return;
  }
  const why = error instanceof Problem ? error.message : 'This node is not responding. Retrying…';
  setTrouble(known === null ? why : `${why} What you see is from before.`);
}

function setTrouble(text: string): void {
  const trouble = byId('trouble', HTMLElement);
  trouble.hidden = text === '';
  if (trouble.textContent !== text) trouble.textContent = text;
}

function draw(): void {
  if (known === null) return;
  const { cluster: now, rooms: all, more } = known;
  const { text, good } = health(now);
  const line = byId('health', HTMLElement);
  line.textContent = text;
  line.dataset['good'] = String(good);
  const sum = (figure: (node: Node) => number | null): number => now.nodes.reduce((total, node) => total + (figure(node) ?? 0), 0);
  sums([['Rooms', count(now.rooms)], ['Viewers', count(sum((node) => node.viewers))], ['To viewers', rate(sum((node) => node.egress_bps))]]);
  nodeTable.show(now.nodes.map((node) => nodeRow(node, now)));

  const words = filter.value.trim().toLowerCase().split(/\s+/);
  const fits = (room: Room): boolean => {
    const text = `${room.room} ${room.home} ${room.ingest ?? ''} ${room.encoder ?? ''} ${room.source ?? ''}`.toLowerCase();
    return words.every((word) => text.includes(word)) && (!troubled.checked || notes(room).length > 0);
  };
  const found = order.sort(all.filter(fits));
  roomTable.show(found.slice(0, MAX_ROWS).map(roomRow));
  const drawn = Math.min(found.length, MAX_ROWS);
  byId('shown', HTMLElement).textContent = drawn < now.rooms ? `${count(drawn)} of ${count(now.rooms)}${more ? ', by name' : ''}` : '';
  const empty = byId('empty', HTMLElement);
  empty.hidden = found.length > 0;
  empty.textContent = all.length === 0 ? 'No room is active. A push, or somebody who joins, opens one.' : 'No room is like that.';
}

function sums(figures: readonly (readonly [string, string])[]): void {
  byId('sums', HTMLElement).replaceChildren(
    ...figures.map(([name, value]) => {
      const figure = make('div');
      figure.append(make('dt', '', name), make('dd', '', value));
      return figure;
    }),
  );
}

function nodeRow(node: Node, { leader, members }: Cluster): Row {
  const part = members.find((member) => member.id === node.id)?.part;
  const roles = node.roles.map((role) => (role === 'control' && node.id === leader ? 'leader' : role === 'control' && part !== 'voter' ? `control (${part ?? 'asks'})` : role));
  const cpu = node.cpu_permille;
  return {
    id: node.id,
    state: stateOf(node),
    cells: [
      node.id,
      state(stateOf(node), stateOf(node)),
      node.region,
      roles.join(', '),
      count(node.rooms),
      count(node.viewers),
      cpu === null ? '–' : { key: `cpu ${cpu}`, make: () => load(cpu) },
      rate(node.egress_bps),
      { key: `act ${stateOf(node)}`, make: () => drainButton(node) },
    ],
  };
}

function load(permille: number): HTMLElement {
  const holder = make('span', 'load');
  const meter = Object.assign(make('meter'), { max: 1000, high: 850, value: permille });
  holder.append(meter, `${Math.round(permille / 10)} %`);
  return holder;
}

function drainButton(node: Node): HTMLElement {
  if (node.state === 'down' || node.stopped) return make('span');
  const isDraining = node.state === 'draining';
  const button = make('button', 'quiet small', isDraining ? 'Take back' : 'Drain…');
  button.type = 'button';
  const path = `cluster/nodes/${node.id}/drain`;
  const question = isDraining
    ? { title: `Take ${node.id} back into service`, text: 'It gets rooms and viewers again.', yes: 'Take it back', act: () => ask('DELETE', path) }
    : {
        title: `Drain ${node.id}`,
        text: `Its ${count(node.rooms)} rooms move to other origins, and its viewers are sent to other edges. It stays up; take it back at any time.`,
        yes: 'Drain the node',
        act: () => ask('POST', path),
      };
  button.addEventListener('click', () => void confirm(question).then((done) => (done ? refresh() : undefined)));
  return button;
}

function roomRow(room: Room): Row {
  const warnings = notes(room);
  const cells: Cell[] = [
    room.room,
    state(room.state ?? 'down', { live: 'live', grace: 'waiting for publisher', idle: 'idle', down: 'home is not responding' }[room.state ?? 'down']),
    count(room.viewers),
    room.ingest === null || room.ingest === room.home ? room.home : `${room.home} ← ${room.ingest}`,
    picture(room),
    rate(bitrate(room)),
    seconds(room.lag_ms),
    seconds(room.stream?.video?.key_interval_ms),
    duration(room.uptime_s),
    { key: `notes ${warnings.join()}`, make: () => make('span', `note ${room.health ?? ''}`, warnings[0] ?? '') },
  ];
  return { id: room.room, cells, state: room.state ?? 'down', chosen: detail.room === room.room };
}

function state(kind: string, text: string): Cell {
  return { key: `${kind} ${text}`, make: () => Object.assign(make('span', 'state', text), { title: text }) };
}

function open(id: string): void {
  const room = known?.rooms.find((room) => room.room === id);
  if (room === undefined || known === null) {
    detail.close();
    return;
  }
  void detail.show(room, known.cluster.nodes.filter((node) => node.roles.includes('origin')));
  draw();
}

/** Shows the view that the address names. */
function route(): void {
  const isArchive = location.hash === '#recordings';
  for (const [view, isShown] of [['cluster', !isArchive], ['recordings', isArchive]] as const) {
    byId(`${view}-view`, HTMLElement).hidden = !isShown;
    byId(`${view}-link`, HTMLElement).setAttribute('aria-current', isShown ? 'page' : 'false');
  }
  detail.close();
  recordings.setShown(isArchive);
}

addEventListener('hashchange', route);
byId('forget', HTMLButtonElement).addEventListener('click', () => {
  forgetToken();
  location.reload();
});
filter.addEventListener('input', draw);
troubled.addEventListener('change', draw);
byId('token', HTMLFormElement).addEventListener('submit', (event) => {
  event.preventDefault();
  keepToken(byId('token-text', HTMLInputElement).value);
  route();
  void refresh();
});
document.addEventListener('visibilitychange', () => {
  if (!document.hidden) void refresh();
});
route();
void refresh();
