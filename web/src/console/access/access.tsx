/** Who may publish, watch and administer. */
import type { ComponentType } from 'preact';
import type { Route } from '../route';
import { t, type Text } from '../text';
import { Tabs, tabOf } from '../ui/layout';
import { ApiTokens } from './api-tokens';
import { Keys } from './keys';
import { Tokens } from './tokens';
import { Rules } from './visibility';

const TABS: Readonly<Record<string, { name: Text; View: ComponentType<{ route: Route }> }>> = {
  keys: { name: 'Publish keys', View: Keys },
  tokens: { name: 'Tokens', View: Tokens },
  api: { name: 'API tokens', View: ApiTokens },
  visibility: { name: 'Visibility', View: Rules },
};

export function AccessView({ route }: { route: Route }) {
  const [tab, { View }] = tabOf(TABS, route.path[1]);
  return <><h1>{t('Access')}</h1><Tabs base="access" current={tab} tabs={TABS} /><View route={route} /></>;
}
