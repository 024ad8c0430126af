/** The cluster-wide settings, and the nodes whose files differ from them. */
import { DASH } from '../../page/figures';
import { call, type ClusterSetting } from '../api';
import { t } from '../text';
import { Ask, type Question } from '../ui/dialog';
import { Loaded, Section, Table } from '../ui/layout';
import { SLOW_MS, useApi } from '../ui/query';

/** Without a `setting`, it asks for the key. */
const change = (setting?: ClusterSetting): Question => ({
  title: setting === undefined ? t('Set a configuration key') : t('Change {name}', { name: setting.key }),
  text: setting?.key.includes('retention')
    ? t('A shorter retention also deletes existing data, which cannot be undone.')
    : t('The value overrides the files of all nodes. Checks lists the nodes that need a restart for it.'),
  yes: t('Save'),
  isHarmful: setting?.key.includes('retention') ?? false,
  fields: [...(setting ? [] : [{ name: 'key', label: t('Key'), hint: 'pages.name', isRequired: true }]), { name: 'value', label: t('Value'), value: setting?.value ?? '' }],
  act: (read) => call('PUT /cluster/config', { body: { settings: { [setting?.key ?? read('key')]: read('value') } } }),
});

export function Settings() {
  return (
    <Section title={t('Settings')} actions={<Ask label={t('Set another key…')} needs="PUT /cluster/config" question={() => change()} />}>
      <Loaded query={useApi('GET /cluster/config', {}, SLOW_MS)}>
        {({ settings }) => (
          <Table label={t('Settings')} rows={settings} id={({ key }) => key} empty={t('No node has reported.')} columns={[
            { name: t('Key'), cell: ({ key }) => <code>{key}</code> },
            { name: t('Value'), cell: ({ value, files }) => <><bdi>{value || DASH}</bdi>{files.map((file) => file.differs && <small key={file.value} class="alarm">{file.nodes.join(', ')}: {file.value}</small>)}</> },
            { name: t('Source'), cell: ({ source }) => (source === null ? DASH : t(source === 'set' ? 'an operator' : 'the nodes’ files')) },
            { kind: 'actions', cell: (setting) => <Ask label={t('Change…')} about={setting.key} needs="PUT /cluster/config" question={() => change(setting)} /> },
          ]} />
        )}
      </Loaded>
    </Section>
  );
}
