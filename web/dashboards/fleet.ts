/** The whole cluster on one page: the first look after an alert. */
import { dashboard } from './layout.ts';

export const fleet = dashboard('fleet', 'Fleet', [
  {
    title: 'Viewers, rooms, bandwidth',
    graphs: [
      {
        title: 'Viewers',
        unit: 'short',
        queries: {
          '{{protocol}}': 'sum by (protocol) (tidewater_edge_viewers{cluster=~"$cluster"})',
          'chat members': 'sum(tidewater_room_members{cluster=~"$cluster"})',
        },
      },
      {
        title: 'Rooms and publishers',
        unit: 'short',
        queries: {
          rooms: 'sum(tidewater_origin_rooms{cluster=~"$cluster"})',
          publishers: 'sum(tidewater_origin_publishers{cluster=~"$cluster"})',
        },
      },
      {
        title: 'Bandwidth',
        unit: 'bps',
        queries: {
          'to viewers': '8 * sum(rate(tidewater_edge_sent_bytes_total{cluster=~"$cluster"}[$__rate_interval]))',
          'origins to edges': '8 * sum(rate(tidewater_origin_sent_bytes_total{cluster=~"$cluster"}[$__rate_interval]))',
          'from publishers': '8 * sum(rate(tidewater_origin_received_bytes_total{cluster=~"$cluster"}[$__rate_interval]))',
        },
      },
    ],
  },
  {
    title: 'Delay and errors',
    graphs: [
      {
        title: 'Media lag',
        help: 'Age of the newest media in the room with the highest lag. If one edge is affected, check its network and CPU; if all are, check the home and the publisher. Find the room with tidewater room list --sort lag.',
        unit: 's',
        queries: { '{{instance}}': 'tidewater_edge_media_lag_seconds{cluster=~"$cluster"}' },
      },
      {
        title: 'HTTP errors',
        help: '500 is an internal error. 503 indicates a busy or draining edge, or a stalled stream.',
        unit: 'reqps',
        queries: { '{{status}} {{kind}}': 'sum by (kind, status) (rate(tidewater_edge_http_errors_total{cluster=~"$cluster"}[$__rate_interval]))' },
      },
      {
        title: 'Rejected connections and requests',
        unit: 'reqps',
        queries: { '{{role}}: {{reason}}': 'sum by (role, reason) (rate(tidewater_refused_total{cluster=~"$cluster"}[$__rate_interval]))' },
      },
    ],
  },
  {
    title: 'Links, by sender and destination region',
    graphs: [
      {
        title: 'Suspended rooms',
        help: 'Rooms suspended on a link for lack of capacity. Identify the link with tidewater cluster links.',
        unit: 'short',
        queries: { '{{instance}} → {{region}}': 'tidewater_link_suspended_rooms{cluster=~"$cluster"}' },
      },
      {
        title: 'Skipped media',
        help: 'Seconds of media skipped per second. A value of 1 equals one continuously suspended room.',
        unit: 'short',
        queries: { '{{instance}} → {{region}}': 'rate(tidewater_link_skipped_media_seconds_total{cluster=~"$cluster"}[$__rate_interval])' },
      },
      {
        title: 'Queue delay',
        help: 'Measured on the worst link. Rises before rooms are suspended.',
        unit: 's',
        queries: { '{{instance}} → {{region}}': 'tidewater_link_queue_delay_seconds{cluster=~"$cluster"}' },
      },
      {
        title: 'Round-trip time',
        help: 'Measured on the worst link.',
        unit: 's',
        queries: { '{{instance}} → {{region}}': 'tidewater_link_rtt_seconds{cluster=~"$cluster"}' },
      },
      {
        title: 'Packet loss',
        unit: 'percentunit',
        queries: {
          '{{instance}} → {{region}}':
            'rate(tidewater_link_lost_bytes_total{cluster=~"$cluster"}[$__rate_interval]) / rate(tidewater_link_sent_bytes_total{cluster=~"$cluster"}[$__rate_interval])',
        },
      },
      {
        title: 'Throughput',
        unit: 'bps',
        queries: { '{{instance}} → {{region}}': '8 * rate(tidewater_link_sent_bytes_total{cluster=~"$cluster"}[$__rate_interval])' },
      },
      {
        title: 'Starved and rerouted rooms, by edge',
        help: 'A starved room receives no media at that edge. A rerouted room arrives through another edge.',
        unit: 'short',
        queries: {
          '{{instance}} starved': 'tidewater_edge_starved_rooms{cluster=~"$cluster"}',
          '{{instance}} rerouted': 'tidewater_edge_detours{cluster=~"$cluster"}',
        },
      },
    ],
  },
  {
    title: 'Nodes',
    graphs: [
      {
        title: 'Nodes with a fault',
        help: 'Run tidewater cluster status for the cause and the remedy.',
        unit: 'short',
        queries: { '{{subject}}': 'sum by (subject) (tidewater_cluster_fault{cluster=~"$cluster"})' },
      },
      {
        title: 'Nodes by version',
        help: 'Two versions over a long period indicate an unfinished upgrade.',
        unit: 'short',
        queries: { '{{version}}': 'count by (version) (tidewater_build_info{cluster=~"$cluster"})' },
      },
      {
        title: 'CPU',
        help: 'Cores in use.',
        unit: 'short',
        queries: { '{{instance}}': 'rate(process_cpu_seconds_total{cluster=~"$cluster"}[$__rate_interval])' },
      },
      {
        title: 'Memory',
        unit: 'bytes',
        queries: { '{{instance}}': 'process_resident_memory_bytes{cluster=~"$cluster"}' },
      },
      {
        title: 'Open files',
        help: 'Share of the open file limit. At 100 %, the process cannot accept connections.',
        unit: 'percentunit',
        queries: { '{{instance}}': 'process_open_fds{cluster=~"$cluster"} / process_max_fds{cluster=~"$cluster"}' },
      },
      {
        title: 'Free disk space',
        unit: 'percentunit',
        queries: { '{{instance}}': 'tidewater_disk_free_bytes{cluster=~"$cluster"} / tidewater_disk_size_bytes{cluster=~"$cluster"}' },
      },
      {
        title: 'Links between nodes',
        unit: 'short',
        queries: {
          '{{instance}} {{direction}}': 'tidewater_wire_connections{cluster=~"$cluster"}',
        },
      },
    ],
  },
]);
