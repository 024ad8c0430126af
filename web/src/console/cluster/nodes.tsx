/** The nodes, and the worst links between them. A request for links reaches every node, so it is rarer. */
import { DASH, count, rate, seconds } from '../../page/figures';
import { call, type Cluster, type Node } from '../api';
import { t, word } from '../text';
import { Ask, type Question } from '../ui/dialog';
import { Loaded, Section, State, Table } from '../ui/layout';
import { useApi } from '../ui/query';
import { linkNotes, milliseconds, stateOf } from '../words';

const LINKS_MS = 10_000;
const MAX_LINKS = 20;

function rolesOf({ id, roles }: Node, { leader, members }: Cluster): string {
  const part = members.find((member) => member.id === id)?.part;
  const control = id === leader ? t('leader') : part === 'voter' ? t('control') : `${t('control')} (${part ?? DASH})`;
  return roles.map((role) => (role === 'control' ? control : word(role))).join(', ');
}

function Drain({ node: { id, state, stopped, rooms } }: { node: Node }) {
  const drain = (): Question => ({
    title: t('Drain {name}', { name: id }),
    text: t('Its rooms ({count}) move to other origins, and its viewers are sent to other edges. You can return it to service.', { count: count(rooms) }),
    yes: t('Drain the node'),
    act: () => call('POST /cluster/nodes/{id}/drain', { id }),
  });
  const undo = (): Question => ({ title: t('Return {name} to service', { name: id }), text: t('It gets rooms and viewers again.'), yes: t('Return it'), act: () => call('DELETE /cluster/nodes/{id}/drain', { id }) });
  if (state === 'down' || stopped) return null;
  return <Ask label={t(state === 'draining' ? 'Return…' : 'Drain…')} about={id} needs="POST /cluster/nodes/{id}/drain" question={state === 'draining' ? undo : drain} />;
}

export function Nodes() {
  return (
    <Section title={t('Nodes')}>
      <Loaded query={useApi('GET /cluster', { query: { remembered: true } })}>
        {(cluster) => (
          <Table label={t('Nodes')} rows={cluster.nodes} id={({ id }) => id} empty={t('No node has reported.')} columns={[
            { name: t('Node'), cell: ({ id }) => id },
            { name: t('State'), cell: (node) => <State state={stateOf(node)} /> },
            { name: t('Region'), cell: ({ region }) => region },
            { name: t('Roles'), cell: (node) => rolesOf(node, cluster) },
            { name: t('Rooms'), kind: 'number', cell: ({ rooms }) => count(rooms) },
            { name: t('Viewers'), kind: 'number', cell: ({ viewers }) => count(viewers) },
            { name: 'CPU', kind: 'number', cell: ({ cpu_permille: cpu }) => (cpu === null ? DASH : <><meter aria-hidden="true" max={1000} high={850} value={cpu} /> {Math.round(cpu / 10)} %</>) },
            { name: t('To viewers'), kind: 'number', cell: (node) => rate(node.egress_bps) },
            { kind: 'actions', cell: (node) => <Drain node={node} /> },
          ]} />
        )}
      </Loaded>
    </Section>
  );
}

export function Links() {
  const query = useApi('GET /cluster/links', { query: { limit: MAX_LINKS } }, LINKS_MS);
  return (
    <Section title={t('Links')} actions={query.data && <span class="dim">{linkNotes(query.data)}</span>}>
      <Loaded query={query}>
        {({ links }) => (
          <Table label={t('Links')} rows={links} id={({ from, to }) => `${from} ${to}`} empty={t('There are no links between nodes.')} columns={[
            { name: t('Link'), cell: ({ from, to, via }) => <>{from} → {to}{via && <small class="alarm">{t('through {name}', { name: via })}</small>}</> },
            { name: t('Region'), cell: ({ from_region: from, to_region: to }) => (from === to ? from : `${from} → ${to}`) },
            { name: t('Round trip'), kind: 'number', cell: (link) => milliseconds(link.rtt_us) },
            { name: t('Loss'), kind: 'number', cell: (link) => `${(link.loss_ppm / 1e4).toFixed(1)} %` },
            { name: t('Bit rate'), kind: 'number', cell: (link) => rate(link.send_bps) },
            { name: t('Queue delay'), kind: 'number', cell: (link) => milliseconds(link.queue_delay_us) },
            { name: t('Rooms'), kind: 'number', cell: ({ rooms }) => count(rooms) },
            { name: t('Suspended'), kind: 'number', cell: ({ suspended_rooms: rooms }) => <span class={rooms > 0 ? 'alarm' : ''}>{count(rooms)}</span> },
            { name: t('Skipped media'), kind: 'number', cell: (link) => seconds(link.skipped_ms) },
          ]} />
        )}
      </Loaded>
    </Section>
  );
}
