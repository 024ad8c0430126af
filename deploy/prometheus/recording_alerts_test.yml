# promtool test rules recording_alerts_test.yml

rule_files:
  - alerts.yml

evaluation_interval: 1m

tests:
  - name: a store that is away until the spool is full
    interval: 1m
    input_series:
      - { series: 'tidewater_record_upload_errors_total{instance="e1"}', values: "0+15x30" }
      - { series: 'tidewater_record_spool_free_bytes{instance="e1"}', values: "2000000000-100000000x20 0x10" }
      - { series: 'tidewater_record_lost_segments_total{instance="e1"}', values: "0x20 60+60x10" }
      - { series: 'tidewater_record_sweep_errors_total{instance="e1"}', values: "0x20 1x10" }
      - { series: 'tidewater_record_upload_errors_total{instance="e2"}', values: "0 1x30" }
      - { series: 'tidewater_record_spool_free_bytes{instance="e2"}', values: "2000000000x30" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"TidewaterRecording.*",alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="TidewaterRecordingStoreFailing"}', value: 1 }
          - { labels: '{alertname="TidewaterRecordingSpaceLow"}', value: 1 }
      - expr: count by (instance) (ALERTS{alertname=~"TidewaterRecording.*",alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{instance="e1"}', value: 4 }

  - name: a live room without a recorder, and one whose recorder is back soon
    interval: 1m
    input_series:
      - { series: 'tidewater_record_unrecorded_rooms{instance="o1"}', values: "0 1x5" }
      - { series: 'tidewater_record_unrecorded_rooms{instance="o2"}', values: "0 0 0 1 0" }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="TidewaterRoomNotRecorded",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{instance="o1"}', value: 1 }

  - name: an export that fails for long, and one that recovers
    interval: 1m
    input_series:
      - { series: 'tidewater_export_failing{sink="parquet"}', values: "1x40" }
      - { series: 'tidewater_export_failing{sink="clickhouse"}', values: "1x20 0 1x20" }
    promql_expr_test:
      - expr: count by (sink) (ALERTS{alertname="TidewaterExportFailing",alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - { labels: '{sink="parquet"}', value: 1 }
