/** The cluster: its nodes and links, the findings of `doctor`, and its settings. */
import type { ComponentType } from 'preact';
import type { Route } from '../route';
import { t, word, type Text } from '../text';
import { Loaded, Section, State, Table, Tabs, tabOf } from '../ui/layout';
import { SLOW_MS, useApi } from '../ui/query';
import { Links, Nodes } from './nodes';
import { Settings } from './settings';

const TABS: Readonly<Record<string, { name: Text; View: ComponentType }>> = {
  nodes: { name: 'Nodes', View: () => <><Nodes /><Links /></> },
  checks: { name: 'Checks', View: Checks },
  settings: { name: 'Settings', View: Settings },
};

export function ClusterView({ route }: { route: Route }) {
  const [tab, { View }] = tabOf(TABS, route.path[1]);
  return <><h1>{t('Cluster')}</h1><Tabs base="cluster" current={tab} tabs={TABS} /><View /></>;
}

function Checks() {
  return (
    <Section title={t('Checks')}>
      <Loaded query={useApi('GET /cluster/findings', {}, 2 * SLOW_MS)}>
        {({ findings }) => (
          <Table label={t('Checks')} rows={findings} id={({ node, message }) => `${node} ${message}`} empty={t('No node has reported.')} columns={[
            { name: t('State'), cell: ({ status }) => <State state={status} /> },
            { name: t('Subject'), cell: ({ check }) => word(check) },
            { name: t('Node'), cell: ({ node }) => node },
            { name: t('Finding'), cell: ({ message, remedy }) => <span lang="en">{message}<small>{remedy}</small></span> },
          ]} />
        )}
      </Loaded>
      <p class="dim">{t('Playback and the stores are not checked here. For those, run tidewater doctor.')}</p>
    </Section>
  );
}
