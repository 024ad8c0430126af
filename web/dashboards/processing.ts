/** Recording, transcoding and export. Panels of a feature that is not configured are empty. */
import { dashboard } from './layout.ts';

const CLUSTER = 'cluster=~"$cluster"';

const now = (metric: string): string => `${metric}{${CLUSTER}}`;
const rate = (metric: string): string => `rate(${now(metric)}[$__rate_interval])`;

export const processing = dashboard('processing', 'Recording, transcoding, export', [
  {
    title: 'Recording',
    graphs: [
      {
        title: 'Recorded rooms',
        help: 'Each room has up to two recorders. An unrecorded room should be recorded, but nothing reaches the store.',
        unit: 'short',
        queries: {
          '{{instance}}': now('tidewater_record_rooms'),
          unrecorded: `sum(${now('tidewater_record_unrecorded_rooms')})`,
        },
      },
      {
        title: 'Uploads',
        unit: 'bps',
        queries: { '{{instance}}': `8 * ${rate('tidewater_record_uploaded_bytes_total')}` },
      },
      {
        title: 'Recording failures',
        help: 'Uploads and sweeps are retried. A lost segment may still be recorded by the other recorder.',
        unit: 'ops',
        queries: {
          '{{instance}} uploads': rate('tidewater_record_upload_errors_total'),
          '{{instance}} lost segments': rate('tidewater_record_lost_segments_total'),
          '{{instance}} sweeps': rate('tidewater_record_sweep_errors_total'),
        },
      },
      {
        title: 'Spool backlog',
        help: 'Grows while the store is unavailable or too slow.',
        unit: 'bytes',
        queries: { '{{instance}}': now('tidewater_record_spool_bytes') },
      },
      {
        title: 'Free spool space',
        help: 'Recording stops at 0.',
        unit: 'bytes',
        queries: { '{{instance}}': now('tidewater_record_spool_free_bytes') },
      },
      {
        title: 'Store size',
        help: 'As of the last sweep.',
        unit: 'bytes',
        queries: { '{{cluster}}': `max by (cluster) (${now('tidewater_record_stored_bytes')})` },
      },
      {
        title: 'Store requests',
        unit: 'reqps',
        queries: { '{{operation}}': `sum by (operation) (${rate('tidewater_record_store_requests_total')})` },
      },
    ],
  },
  {
    title: 'Transcoding',
    graphs: [
      {
        title: 'Jobs',
        unit: 'short',
        queries: {
          '{{instance}} renditions': now('tidewater_transcode_jobs'),
          '{{instance}} audio': now('tidewater_transcode_audio_jobs'),
        },
      },
      {
        title: 'Rendition slots in use',
        help: 'Share of transcode.jobs. When all transcoders are at 100 %, new rooms get no renditions.',
        unit: 'percentunit',
        queries: { '{{instance}}': `${now('tidewater_transcode_jobs')} / ${now('tidewater_transcode_max_jobs')}` },
      },
      {
        title: 'Transcoding failures, by origin',
        help: 'tidewater room transcode ROOM shows the cause.',
        unit: 'ops',
        queries: {
          '{{instance}} renditions': rate('tidewater_transcode_failures_total'),
          '{{instance}} audio': rate('tidewater_transcode_audio_failures_total'),
          '{{instance}} video': rate('tidewater_transcode_video_failures_total'),
        },
      },
    ],
  },
  {
    title: 'Export',
    graphs: [
      {
        title: 'Exported in the last hour',
        help: 'Records written, and users erased. By default, Parquet files are written once an hour.',
        unit: 'short',
        queries: { '{{sink}} {{task}}': `sum by (sink, task) (increase(${now('tidewater_export_records_total')}[1h]))` },
      },
      {
        title: 'Failing exports',
        help: '1 while the last attempt has failed. An export catches up within events.retention.',
        unit: 'short',
        queries: { '{{sink}} {{task}}': `max by (sink, task) (${now('tidewater_export_failing')})` },
      },
      {
        title: 'Events waiting in outboxes',
        help: 'Moderation and audit events that have not reached the event store, and therefore cannot be exported yet.',
        unit: 'bytes',
        queries: { '{{instance}}': now('tidewater_events_outbox_bytes') },
      },
    ],
  },
]);
