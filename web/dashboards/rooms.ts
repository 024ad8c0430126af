/** Rooms: chat, likes and gifts, from the member that sends to those who read. */
import { dashboard } from './layout.ts';

const CLUSTER = 'cluster=~"$cluster"';
const RATE = '[$__rate_interval]';

const quantile = (metric: string, share: number): string =>
  `histogram_quantile(${share}, sum by (le) (rate(${metric}_bucket{${CLUSTER}}${RATE})))`;

export const rooms = dashboard('rooms', 'Rooms', [
  {
    title: 'Members and messages',
    graphs: [
      {
        title: 'Members',
        unit: 'short',
        queries: { '{{instance}}': `tidewater_room_members{${CLUSTER}}` },
      },
      {
        title: 'Sequenced items',
        help: 'Messages, likes, gifts and notices, by priority lane.',
        unit: 'ops',
        queries: { '{{lane}}': `sum by (lane) (rate(tidewater_room_placed_items_total{${CLUSTER}}${RATE}))` },
      },
      {
        title: 'Message delivery latency',
        help: 'Time from a member sending a message, through the home, until the edge delivers it.',
        unit: 's',
        queries: { median: quantile('tidewater_room_delivery_seconds', 0.5), '99th percentile': quantile('tidewater_room_delivery_seconds', 0.99) },
      },
      {
        title: 'Sent to members',
        unit: 'bps',
        queries: { '{{instance}}': `8 * rate(tidewater_room_sent_bytes_total{${CLUSTER}}${RATE})` },
      },
      {
        title: 'Dropped and merged messages',
        help: 'In a busy room, members receive a sample of the messages. Identical messages are merged.',
        unit: 'ops',
        queries: {
          '{{lane}}': `sum by (lane) (rate(tidewater_room_shed_items_total{${CLUSTER}}${RATE}))`,
          merged: `sum(rate(tidewater_room_merged_items_total{${CLUSTER}}${RATE}))`,
        },
      },
      {
        title: 'Rejected messages',
        unit: 'ops',
        queries: {
          'edge: {{code}}': `sum by (code) (rate(tidewater_room_refused_total{${CLUSTER}}${RATE}))`,
          'home: {{code}}': `sum by (code) (rate(tidewater_room_home_refused_total{${CLUSTER}}${RATE}))`,
        },
      },
    ],
  },
  {
    title: 'Connections',
    graphs: [
      {
        title: 'Member joins',
        help: 'Recovered: resumed with all missed messages. Lost: disconnected too long to resume.',
        unit: 'ops',
        queries: { '{{outcome}}': `sum by (outcome) (rate(tidewater_room_resumes_total{${CLUSTER}}${RATE}))` },
      },
      {
        title: 'Member disconnects',
        unit: 'ops',
        queries: { '{{reason}}': `sum by (reason) (rate(tidewater_room_closed_total{${CLUSTER}}${RATE}))` },
      },
      {
        title: 'Tick lag and fan-out time, p99',
        help: 'Delay of batches behind their schedule, and the time an edge takes to send a batch to all members.',
        unit: 's',
        queries: { late: quantile('tidewater_room_tick_lag_seconds', 0.99), 'fan-out': quantile('tidewater_room_fanout_seconds', 0.99) },
      },
    ],
  },
  {
    title: 'Gifts and events',
    graphs: [
      {
        title: 'Event store',
        help: '1 while the store is writable. Otherwise, gifts are rejected.',
        unit: 'short',
        queries: { '{{instance}} up': `tidewater_events_store_up{${CLUSTER}}`, '{{instance}} queue': `tidewater_events_queue{${CLUSTER}}` },
      },
      {
        title: 'Gifts and events',
        unit: 'ops',
        queries: {
          'gifts {{outcome}}': `sum by (outcome) (rate(tidewater_events_gifts_total{${CLUSTER}}${RATE}))`,
          'stored {{kind}}': `sum by (kind) (rate(tidewater_events_kept_total{${CLUSTER}}${RATE}))`,
          'dropped {{reason}}': `sum by (reason) (rate(tidewater_events_dropped_total{${CLUSTER}}${RATE}))`,
        },
      },
      {
        title: 'Commit latency, p99',
        unit: 's',
        queries: { all: quantile('tidewater_events_commit_seconds', 0.99) },
      },
    ],
  },
]);
