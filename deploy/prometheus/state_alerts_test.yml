# promtool test rules state_alerts_test.yml

rule_files:
  - alerts.yml

evaluation_interval: 1m

tests:
  - name: a refused store pages, a differing file and a failing backup open tickets
    interval: 1m
    input_series:
      - { series: 'tidewater_cluster_fault{instance="o1",subject="ledger"}', values: "1x20" }
      - { series: 'tidewater_cluster_fault{instance="o1",subject="recordings"}', values: "0x20" }
      - { series: 'tidewater_cluster_fault{instance="o2",subject="backup"}', values: "1x20" }
      - { series: 'tidewater_cluster_fault{instance="o3",subject="reload"}', values: "1x20" }
      - { series: 'tidewater_cluster_config_differences{instance="e1"}', values: "2x20" }
      # A rolling change of all files.
      - { series: 'tidewater_cluster_config_differences{instance="e2"}', values: "1x10 0x10" }
    promql_expr_test:
      - expr: ALERTS{alertname=~"Tidewater(StoreRefused|ConfigDiffers|BackupFailing)",alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - { labels: 'ALERTS{alertname="TidewaterStoreRefused",alertstate="firing",instance="o1",severity="page",subject="ledger"}', value: 1 }
      - expr: ALERTS{alertname=~"Tidewater(ConfigDiffers|BackupFailing|ReloadFailed)",alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - { labels: 'ALERTS{alertname="TidewaterConfigDiffers",alertstate="firing",instance="e1",severity="ticket"}', value: 1 }
          - { labels: 'ALERTS{alertname="TidewaterBackupFailing",alertstate="firing",instance="o2",severity="ticket",subject="backup"}', value: 1 }
          - { labels: 'ALERTS{alertname="TidewaterReloadFailed",alertstate="firing",instance="o3",severity="ticket",subject="reload"}', value: 1 }

  - name: an unreachable node pages, and a clone opens a ticket
    interval: 1m
    input_series:
      - { series: 'tidewater_cluster_fault{instance="o2",subject="reachability"}', values: "1x10" }
      - { series: 'tidewater_cluster_fault{instance="o3",subject="reachability"}', values: "1 0x9" }
      - { series: 'tidewater_cluster_duplicate_nodes{instance="o1"}', values: "1x10" }
    promql_expr_test:
      - expr: ALERTS{alertname=~"Tidewater(NodeUnreachable|DuplicateNode)",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - { labels: 'ALERTS{alertname="TidewaterNodeUnreachable",alertstate="firing",instance="o2",severity="page",subject="reachability"}', value: 1 }
          - { labels: 'ALERTS{alertname="TidewaterDuplicateNode",alertstate="firing",instance="o1",severity="ticket"}', value: 1 }

  - name: lasting lack of bandwidth, a pending restart and a failing copy open tickets
    interval: 1m
    input_series:
      - { series: 'tidewater_edge_bandwidth_usage_ratio{instance="e1"}', values: "0.85x20" }
      - { series: 'tidewater_edge_bandwidth_usage_ratio{instance="e2"}', values: "0.85x5 0.5x15" }
      - { series: 'tidewater_cluster_fault{instance="o1",subject="settings"}', values: "1x20" }
      - { series: 'tidewater_cluster_fault{instance="o2",subject="ledger-copy"}', values: "1x20" }
    promql_expr_test:
      - expr: ALERTS{alertname=~"Tidewater(BandwidthShort|ConfigDiffers|BackupFailing)",alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - { labels: 'ALERTS{alertname="TidewaterBandwidthShort",alertstate="firing",instance="e1",severity="ticket"}', value: 1 }
          - { labels: 'ALERTS{alertname="TidewaterConfigDiffers",alertstate="firing",instance="o1",severity="ticket",subject="settings"}', value: 1 }
          - { labels: 'ALERTS{alertname="TidewaterBackupFailing",alertstate="firing",instance="o2",severity="ticket",subject="ledger-copy"}', value: 1 }
