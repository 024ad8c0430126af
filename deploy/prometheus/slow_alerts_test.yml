# promtool test rules slow_alerts_test.yml

rule_files:
  - alerts.yml

# Days pass here, so rules are evaluated less often than in alerts_test.yml.
evaluation_interval: 1h

tests:
  - name: daily backups are silent, also over a restart and from other nodes
    interval: 12h
    input_series:
      - { series: 'tidewater_control_backup_timestamp_seconds{instance="o1"}', values: "0x3 86400x1 0x8" }
      - { series: 'tidewater_control_backup_timestamp_seconds{instance="e1"}', values: "0x5 172800x1 259200x5" }
      - { series: 'tidewater_events_backup_timestamp_seconds{instance="o1"}', values: "0x1 86400x3 259200x6" }
    promql_expr_test:
      - { expr: 'ALERTS{alertname=~"Tidewater.*BackupOld"}', eval_time: 4d }

  - name: a new cluster has two days for its first backup
    interval: 12h
    input_series:
      - { series: 'tidewater_control_backup_timestamp_seconds{instance="o1"}', values: "_x19 0x9" }
      - { series: 'tidewater_events_backup_timestamp_seconds{instance="o1"}', values: "_x19 0x9" }
    promql_expr_test:
      - { expr: 'ALERTS{alertname=~"Tidewater.*BackupOld"}', eval_time: 11d }
      - expr: ALERTS{alertname=~"Tidewater.*BackupOld",alertstate="firing"}
        eval_time: 13d
        exp_samples:
          - { labels: 'ALERTS{alertname="TidewaterControlBackupOld",alertstate="firing",severity="ticket"}', value: 1 }
          - labels: ALERTS{alertname="TidewaterLedgerBackupOld",alertstate="firing",instance="o1",severity="ticket"}
            value: 1

  - name: the last backup was three days ago
    interval: 12h
    input_series:
      - { series: 'tidewater_control_backup_timestamp_seconds{instance="o1"}', values: "86400x19" }
      - { series: 'tidewater_events_backup_timestamp_seconds{instance="o1"}', values: "86400x19" }
    promql_expr_test:
      - expr: ALERTS{alertname=~"Tidewater.*BackupOld",alertstate="firing"}
        eval_time: 4d
        exp_samples:
          - { labels: 'ALERTS{alertname="TidewaterControlBackupOld",alertstate="firing",severity="ticket"}', value: 1 }
          - labels: ALERTS{alertname="TidewaterLedgerBackupOld",alertstate="firing",instance="o1",severity="ticket"}
            value: 1

  - name: an upgrade that was not finished
    interval: 4m
    input_series:
      - { series: 'tidewater_build_info{cluster="a",instance="o1",version="0.1.0"}', values: "1x400" }
      - { series: 'tidewater_build_info{cluster="a",instance="o2",version="0.2.0"}', values: "1x400" }
      - { series: 'tidewater_build_info{cluster="b",instance="o1",version="0.1.0"}', values: "1x150 stale" }
      - { series: 'tidewater_build_info{cluster="b",instance="o2",version="0.2.0"}', values: "1x400" }
    promql_expr_test:
      - { expr: 'ALERTS{alertname="TidewaterMixedVersions",alertstate="firing"}', eval_time: 23h }
      - expr: ALERTS{alertname="TidewaterMixedVersions",alertstate="firing"}
        eval_time: 25h
        exp_samples:
          - labels: ALERTS{alertname="TidewaterMixedVersions",alertstate="firing",cluster="a",severity="ticket"}
            value: 1
