/** The control plane: who leads, whether the voters agree, and whether it could be restored. */
import { dashboard } from './layout.ts';

const CLUSTER = 'cluster=~"$cluster"';
const RATE = '[$__rate_interval]';

const timeLeft = (expiry: string): string => `${expiry}{${CLUSTER}} - time()`;

export const control = dashboard('control', 'Control plane', [
  {
    title: 'Raft',
    graphs: [
      {
        title: 'Leader and voters',
        help: 'There should be exactly one leader, and a majority of the voters must be reachable from it.',
        unit: 'short',
        queries: {
          leaders: `sum by (cluster) (tidewater_raft_is_leader{${CLUSTER}})`,
          voters: `max by (cluster) (tidewater_raft_voters{${CLUSTER}})`,
          reachable: `max by (cluster) (tidewater_raft_voters_reachable{${CLUSTER}})`,
        },
      },
      {
        title: 'Elections in 10 minutes',
        unit: 'short',
        queries: { '{{instance}}': `changes(tidewater_raft_term{${CLUSTER}}[10m])` },
      },
      {
        title: 'Leader reachability',
        unit: 'short',
        queries: { '{{instance}}': `tidewater_control_leader_reachable{${CLUSTER}}` },
      },
      {
        title: 'Control store write latency, p99',
        help: 'Includes fsync. New rooms wait for these writes. Above 100 ms, the disk is too slow.',
        unit: 's',
        queries: { '{{instance}}': `histogram_quantile(0.99, sum by (instance, le) (rate(tidewater_raft_sync_seconds_bucket{${CLUSTER}}${RATE})))` },
      },
      {
        title: 'Raft proposals',
        unit: 'ops',
        queries: { '{{instance}}': `rate(tidewater_raft_proposals_total{${CLUSTER}}${RATE})` },
      },
      {
        title: 'Unapplied log entries',
        unit: 'short',
        queries: { '{{instance}}': `tidewater_raft_apply_lag_entries{${CLUSTER}}` },
      },
    ],
  },
  {
    title: 'Stores and backups',
    graphs: [
      {
        title: 'Store size',
        unit: 'bytes',
        queries: { '{{instance}} {{store}}': `tidewater_disk_store_bytes{${CLUSTER}}` },
      },
      {
        title: 'Age of the last backup',
        help: 'Empty before the first backup, and after a restart of the nodes until the next backup.',
        unit: 's',
        queries: {
          'control plane': `time() - max by (cluster) (tidewater_control_backup_timestamp_seconds{${CLUSTER}} > 0)`,
          ledger: `time() - max by (cluster) (tidewater_events_backup_timestamp_seconds{${CLUSTER}} > 0)`,
        },
      },
      {
        title: 'Clock offset',
        help: 'Offset from the median of the other nodes. Above 3 s, tokens and keys expire at the wrong time.',
        unit: 's',
        queries: { '{{instance}}': `abs(tidewater_node_clock_offset_seconds{${CLUSTER}})` },
      },
    ],
  },
  {
    title: 'Links',
    graphs: [
      {
        title: 'Failed connection attempts',
        unit: 'ops',
        queries: { '{{instance}} {{reason}}': `rate(tidewater_wire_dials_failed_total{${CLUSTER}}${RATE})` },
      },
      {
        title: 'Dropped Raft messages',
        unit: 'ops',
        queries: { '{{instance}}': `rate(tidewater_raft_messages_dropped_total{${CLUSTER}}${RATE})` },
      },
    ],
  },
  {
    title: 'Certificates',
    graphs: [
      {
        title: 'Node certificates expire in',
        unit: 's',
        queries: { '{{instance}}': timeLeft('tidewater_wire_certificate_expiry_timestamp_seconds') },
      },
      {
        title: 'CA expires in',
        help: 'The CA is not renewed automatically.',
        unit: 's',
        queries: { '{{cluster}}': `min by (cluster) (${timeLeft('tidewater_wire_ca_expiry_timestamp_seconds')})` },
      },
      {
        title: 'Public certificates expire in',
        help: 'ACME renews a certificate when a third of its lifetime is left. Empty without TLS listeners.',
        unit: 's',
        queries: {
          '{{instance}} HTTPS': timeLeft('tidewater_edge_certificate_expiry_timestamp_seconds'),
          '{{instance}} RTMPS': timeLeft('tidewater_rtmp_certificate_expiry_timestamp_seconds'),
          '{{instance}} API': timeLeft('tidewater_api_certificate_expiry_timestamp_seconds'),
        },
      },
    ],
  },
]);
