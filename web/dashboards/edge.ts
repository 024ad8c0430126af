/** Edges: what viewers get, how fast, and how full each edge is. */
import { dashboard } from './layout';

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
        title: 'Fullness',
        help: 'Share of http.max_connections; and what rooms give up for want of CPU or memory: 50 % some messages, 100 % new members too.',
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
      { title: 'Start-up time, p95', unit: 's', queries: { [PLAYERS]: p95('startup') } },
      {
        title: 'Time in stalls',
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
        title: 'Held playlists, 99th percentile',
        help: 'From the publication of a part to the answers that waited for it. Rises before viewers notice that an edge is full.',
        unit: 's',
        queries: { '{{instance}}': `histogram_quantile(0.99, sum by (instance, le) (rate(tidewater_edge_wake_seconds_bucket{${NODES}}${RATE})))` },
      },
      {
        title: 'Responses, median',
        help: 'Held requests included: a playlist of Low-Latency HLS takes as long as a part.',
        unit: 's',
        queries: { '{{resource}}': `histogram_quantile(0.5, sum by (resource, le) (rate(tidewater_edge_response_seconds_bucket{${NODES}}${RATE})))` },
      },
    ],
  },
  {
    title: 'Stalls and errors',
    graphs: [
      {
        title: 'FLV viewers behind',
        help: 'Skips are of single viewers that are too slow. Jumps are of a whole room: media did not come from its home.',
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
        title: 'Refused viewers',
        unit: 'reqps',
        queries: { '{{instance}} {{reason}}': `sum by (instance, reason) (rate(tidewater_refused_total{role="edge", ${NODES}}${RATE}))` },
      },
    ],
  },
  {
    title: 'Streams from the homes',
    graphs: [
      {
        title: 'Rooms received',
        unit: 'short',
        queries: { '{{instance}}': `tidewater_edge_upstreams{${NODES}}` },
      },
      {
        title: 'Passed on as regional relay',
        unit: 'bps',
        queries: { '{{instance}}': `8 * rate(tidewater_edge_relayed_bytes_total{${NODES}}${RATE})` },
      },
      {
        title: 'Playlists rendered',
        help: 'One rendering serves all requests that wait for it.',
        unit: 'ops',
        queries: { '{{instance}}': `rate(tidewater_edge_renderings_total{${NODES}}${RATE})` },
      },
    ],
  },
], 'tidewater_edge_rooms');
