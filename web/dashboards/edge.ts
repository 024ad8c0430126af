/** Edges: what viewers get, how fast, and how full each edge is. */
import { dashboard } from './layout.ts';

const NODES = 'cluster=~"$cluster", instance=~"$instance"';
const RATE = '[$__rate_interval]';
const PLAYERS = '{{region}} {{protocol}}';

const qoe = (metric: string): string => `sum by (le, region, protocol) (rate(tidewater_qoe_${metric}{${NODES}}${RATE}))`;
const p95 = (figure: string): string => `histogram_quantile(0.95, ${qoe(`${figure}_seconds_bucket`)})`;

export const edge = dashboard('edge', 'Edge', [
  {
    title: 'Viewers',
    graphs: [
      {
        title: 'Viewers',
        unit: 'short',
        queries: { '{{instance}} {{protocol}}': `tidewater_edge_viewers{${NODES}}` },
      },
      {
        title: 'Sent to viewers',
        unit: 'bps',
        queries: { '{{instance}} {{protocol}}': `8 * rate(tidewater_edge_sent_bytes_total{${NODES}}${RATE})` },
      },
      {
        title: 'Capacity usage',
        help: 'Connections as a share of http.max_connections, and chat load shedding for CPU or memory: 50 % drops messages, 100 % also rejects new members.',
        unit: 'percentunit',
        queries: {
          '{{instance}} connections': `tidewater_edge_connections{${NODES}} / tidewater_edge_connections_limit{${NODES}}`,
          '{{instance}} pressure': `tidewater_room_pressure{${NODES}} / 2`,
        },
      },
    ],
  },
  {
    title: 'Reported by players',
    graphs: [
      { title: 'Startup time, p95', unit: 's', queries: { [PLAYERS]: p95('startup') } },
      {
        title: 'Stall ratio',
        unit: 'percentunit',
        queries: { [PLAYERS]: `${qoe('stall_seconds_sum')} / (${qoe('stall_seconds_sum')} + ${qoe('played_seconds_total')})` },
      },
      { title: 'Latency, p95', unit: 's', queries: { [PLAYERS]: p95('latency') } },
    ],
  },
  {
    title: 'Delay',
    graphs: [
      {
        title: 'Media lag',
        unit: 's',
        queries: { '{{instance}}': `tidewater_edge_media_lag_seconds{${NODES}}` },
      },
      {
        title: 'Blocking playlist response delay, p99',
        help: 'Time from publishing a part to responding to the requests that were waiting for it. Rises before viewers notice that an edge is at capacity.',
        unit: 's',
        queries: { '{{instance}}': `histogram_quantile(0.99, sum by (instance, le) (rate(tidewater_edge_wake_seconds_bucket{${NODES}}${RATE})))` },
      },
      {
        title: 'Response time, median',
        help: 'Includes blocking requests: a Low-Latency HLS playlist request takes about one part duration.',
        unit: 's',
        queries: { '{{resource}}': `histogram_quantile(0.5, sum by (resource, le) (rate(tidewater_edge_response_seconds_bucket{${NODES}}${RATE})))` },
      },
    ],
  },
  {
    title: 'Stalls and errors',
    graphs: [
      {
        title: 'FLV skips and jumps',
        help: 'A skip affects one slow viewer. A jump affects a whole room: media did not arrive from its home.',
        unit: 'ops',
        queries: {
          '{{instance}} skips': `rate(tidewater_edge_flv_skips_total{${NODES}}${RATE})`,
          '{{instance}} jumps': `rate(tidewater_edge_flv_jumps_total{${NODES}}${RATE})`,
        },
      },
      {
        title: 'HTTP errors',
        unit: 'reqps',
        queries: { '{{instance}} {{status}} {{kind}}': `rate(tidewater_edge_http_errors_total{${NODES}}${RATE})` },
      },
      {
        title: 'Rejected viewers',
        unit: 'reqps',
        queries: { '{{instance}} {{reason}}': `sum by (instance, reason) (rate(tidewater_refused_total{role="edge", ${NODES}}${RATE}))` },
      },
    ],
  },
  {
    title: 'Upstream subscriptions',
    graphs: [
      {
        title: 'Rooms received',
        unit: 'short',
        queries: { '{{instance}}': `tidewater_edge_upstreams{${NODES}}` },
      },
      {
        title: 'Regional relay traffic',
        unit: 'bps',
        queries: { '{{instance}}': `8 * rate(tidewater_edge_relayed_bytes_total{${NODES}}${RATE})` },
      },
      {
        title: 'Playlists rendered',
        help: 'One rendering serves all waiting requests.',
        unit: 'ops',
        queries: { '{{instance}}': `rate(tidewater_edge_renderings_total{${NODES}}${RATE})` },
      },
    ],
  },
], 'tidewater_edge_rooms');
