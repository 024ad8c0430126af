/** Origins: what publishers send, and what becomes of it on the way to the edges. */
import { dashboard } from './layout.ts';

const NODES = 'cluster=~"$cluster", instance=~"$instance"';

export const origin = dashboard('origin', 'Origin', [
  {
    title: 'Publishers',
    graphs: [
      {
        title: 'Publishers and RTMP connections',
        help: 'Connections without a publisher are rejected publish attempts, or clients that connect without publishing.',
        unit: 'short',
        queries: {
          '{{instance}} publishers': `tidewater_origin_publishers{${NODES}}`,
          '{{instance}} connections': `tidewater_origin_rtmp_connections{${NODES}}`,
        },
      },
      {
        title: 'Received from publishers',
        unit: 'bps',
        queries: { '{{instance}}': `8 * rate(tidewater_origin_received_bytes_total{${NODES}}[$__rate_interval])` },
      },
      {
        title: 'Rejected publish attempts',
        unit: 'reqps',
        queries: { '{{instance}} {{reason}}': `sum by (instance, reason) (rate(tidewater_refused_total{role="origin", ${NODES}}[$__rate_interval]))` },
      },
      {
        title: 'Inserted filler frames',
        help: 'Silent frames replace missing audio; a repeated keyframe replaces missing video.',
        unit: 'ops',
        queries: {
          '{{instance}} silent frames': `rate(tidewater_origin_silent_frames_total{${NODES}}[$__rate_interval])`,
          '{{instance}} repeated keyframes': `rate(tidewater_origin_held_pictures_total{${NODES}}[$__rate_interval])`,
        },
      },
      {
        title: 'Discarded messages',
        help: 'Corrupt frames and unknown messages from encoders.',
        unit: 'ops',
        queries: {
          '{{instance}} media': `rate(tidewater_origin_ignored_messages_total{${NODES}}[$__rate_interval])`,
          '{{instance}} other': `rate(tidewater_origin_skipped_messages_total{${NODES}}[$__rate_interval])`,
        },
      },
      {
        title: 'Webhooks',
        help: 'Authorization requests to the back-end, by outcome. While they fail, publishers are rejected unless hooks.on_failure allows them.',
        unit: 'reqps',
        queries: { '{{event}} {{outcome}}': `sum by (event, outcome) (rate(tidewater_hooks_decisions_total{${NODES}}[$__rate_interval]))` },
      },
    ],
  },
  {
    title: 'Room placement',
    graphs: [
      {
        title: 'Rooms',
        unit: 'short',
        queries: { '{{instance}}': `tidewater_origin_rooms{${NODES}}` },
      },
      {
        title: 'Edge subscriptions',
        unit: 'short',
        queries: { '{{instance}}': `tidewater_origin_subscriptions{${NODES}}` },
      },
      {
        title: 'Sent to edges',
        unit: 'bps',
        queries: { '{{instance}}': `8 * rate(tidewater_origin_sent_bytes_total{${NODES}}[$__rate_interval])` },
      },
      {
        title: 'Room takeovers',
        help: 'Caused by the failure of a home, a drain or a manual move.',
        unit: 'short',
        queries: {
          '{{instance}} taken over': `increase(tidewater_origin_takeovers_total{${NODES}}[$__rate_interval])`,
          '{{instance}} pushes resumed': `increase(tidewater_origin_resumed_pushes_total{${NODES}}[$__rate_interval])`,
        },
      },
      {
        title: 'Fenced rooms and replaced publishers',
        help: 'A room is fenced when placement assigns another home. A publisher is replaced when a newer one takes over the room.',
        unit: 'short',
        queries: {
          '{{instance}} fenced rooms': `increase(tidewater_origin_fenced_rooms_total{${NODES}}[$__rate_interval])`,
          '{{instance}} replaced publishers': `increase(tidewater_origin_replaced_publishers_total{${NODES}}[$__rate_interval])`,
        },
      },
    ],
  },
], 'tidewater_origin_rooms');
