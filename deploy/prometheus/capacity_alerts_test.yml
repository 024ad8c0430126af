# promtool test rules capacity_alerts_test.yml

rule_files:
  - alerts.yml

# Hours pass here, so rules are evaluated less often than in alerts_test.yml.
evaluation_interval: 1m

tests:
  - name: clusters with room to spare are silent
    interval: 1m
    input_series:
      - { series: 'tidewater_raft_voters{cluster="a",instance="o1"}', values: "3x200" }
      - { series: 'tidewater_raft_voters_reachable{cluster="a",instance="o1"}', values: "3x60 2x3 3x120" }
      - { series: 'tidewater_raft_voters{cluster="b",instance="o1"}', values: "1x200" }
      - { series: 'tidewater_raft_voters_reachable{cluster="b",instance="o1"}', values: "1x200" }
      - { series: 'tidewater_raft_voters{cluster="c",instance="o1"}', values: "5x200" }
      - { series: 'tidewater_raft_voters_reachable{cluster="c",instance="o1"}', values: "4x200" }
      - { series: 'tidewater_disk_free_bytes{cluster="a",instance="o1"}', values: "400000-100x200" }
      - { series: 'tidewater_disk_size_bytes{cluster="a",instance="o1"}', values: "1000000x200" }
      - { series: 'tidewater_disk_store_bytes{cluster="a",instance="o1",store="control"}', values: "4000000x200" }
      - { series: 'tidewater_disk_store_bytes{cluster="a",instance="o1",store="events"}', values: "9000000000x200" }
      - { series: 'tidewater_build_info{cluster="a",instance="o1",version="1"}', values: "1x100 stale" }
      - { series: 'tidewater_build_info{cluster="a",instance="o2",version="2"}', values: "1x200" }
      - { series: 'tidewater_build_info{cluster="b",instance="o1",version="1"}', values: "1x200" }
      - { series: 'tidewater_edge_connections{cluster="a",instance="e1"}', values: "700x200" }
      - { series: 'tidewater_edge_connections_limit{cluster="a",instance="e1"}', values: "1000x200" }
      - { series: 'tidewater_room_pressure{cluster="a",instance="e1"}', values: "0x30 1x10 0x120" }
      - { series: 'tidewater_issuer_up{cluster="a",instance="e1"}', values: "1x30 0x50 1x120" }
      - { series: 'tidewater_hooks_decisions_total{cluster="a",instance="o1",event="on_publish",outcome="failed"}', values: "0+1x200" }
      - { series: 'tidewater_hooks_decisions_total{cluster="a",instance="o1",event="on_publish",outcome="allowed"}', values: "0+9x200" }
      - { series: 'tidewater_hooks_dropped_total{cluster="a",instance="o1",reason="retries"}', values: "3x200" }
      - { series: 'tidewater_events_dropped_total{cluster="a",instance="o1",reason="queue_full"}', values: "5x200" }
    promql_expr_test:
      - expr: >-
          count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[3h]))
        eval_time: 3h

  - name: lasting overload and shedding alert, a short overload does not
    interval: 1m
    input_series:
      - { series: 'tidewater_overload_active{instance="e1",resource="cpu"}', values: "0x5 1x10" }
      - { series: 'tidewater_overload_active{instance="e2",resource="cpu"}', values: "0x8 1 0x5" }
      - { series: 'tidewater_overload_shed_total{instance="o1",resource="memory",work="room"}', values: "0x8 2x5" }
    promql_expr_test:
      - expr: count by (instance, resource) (ALERTS{alertname="TidewaterOverloaded",alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{instance="e1",resource="cpu"}', value: 1 }
          - { labels: '{instance="o1",resource="memory"}', value: 1 }

  - name: one voter of three and two of five are missing
    interval: 1m
    input_series:
      - { series: 'tidewater_raft_voters{cluster="a",instance="o1"}', values: "3x20" }
      - { series: 'tidewater_raft_voters{cluster="a",instance="o2"}', values: "3x20" }
      - { series: 'tidewater_raft_voters_reachable{cluster="a",instance="o1"}', values: "2x20" }
      - { series: 'tidewater_raft_voters_reachable{cluster="a",instance="o2"}', values: "0x20" }
      - { series: 'tidewater_raft_voters{cluster="b",instance="o1"}', values: "5x20" }
      - { series: 'tidewater_raft_voters_reachable{cluster="b",instance="o1"}', values: "3x20" }
      - { series: 'tidewater_raft_voters{cluster="c",instance="o1"}', values: "3x20" }
      - { series: 'tidewater_raft_voters_reachable{cluster="c",instance="o1"}', values: "3x20" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterQuorumAtRisk",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterQuorumAtRisk",alertstate="firing",cluster="a",severity="page"}
            value: 1
          - labels: ALERTS{alertname="TidewaterQuorumAtRisk",alertstate="firing",cluster="b",severity="page"}
            value: 1

  - name: disks that are small, full, or will be full tomorrow
    interval: 1m
    input_series:
      - { series: 'tidewater_disk_size_bytes{cluster="a",instance="o1"}', values: "100000x400" }
      - { series: 'tidewater_disk_free_bytes{cluster="a",instance="o1"}', values: "14000x400" }
      - { series: 'tidewater_disk_size_bytes{cluster="a",instance="o2"}', values: "100000x400" }
      - { series: 'tidewater_disk_free_bytes{cluster="a",instance="o2"}', values: "4000x400" }
      - { series: 'tidewater_disk_size_bytes{cluster="a",instance="o3"}', values: "100000x400" }
      - { series: 'tidewater_disk_free_bytes{cluster="a",instance="o3"}', values: "50000-40x400" }
      - { series: 'tidewater_disk_store_bytes{cluster="a",instance="o3",store="control"}', values: "300000000x400" }
    promql_expr_test:
      - expr: ALERTS{alertname=~"TidewaterDisk.*|TidewaterControlStore.*",alertstate="firing"}
        eval_time: 6h
        exp_samples:
          - labels: ALERTS{alertname="TidewaterDiskFilling",alertstate="firing",cluster="a",instance="o1",severity="ticket"}
            value: 1
          - labels: ALERTS{alertname="TidewaterDiskFilling",alertstate="firing",cluster="a",instance="o2",severity="ticket"}
            value: 1
          - labels: ALERTS{alertname="TidewaterDiskFilling",alertstate="firing",cluster="a",instance="o3",severity="ticket"}
            value: 1
          - labels: ALERTS{alertname="TidewaterDiskFull",alertstate="firing",cluster="a",instance="o2",severity="page"}
            value: 1
          - labels: ALERTS{alertname="TidewaterControlStoreLarge",alertstate="firing",cluster="a",instance="o3",severity="ticket",store="control"}
            value: 1

  - name: edges without connections, and without CPU
    interval: 1m
    input_series:
      - { series: 'tidewater_edge_connections{cluster="a",instance="e1"}', values: "950x30" }
      - { series: 'tidewater_edge_connections_limit{cluster="a",instance="e1"}', values: "1000x30" }
      - { series: 'tidewater_room_pressure{cluster="a",instance="e1"}', values: "0x30" }
      - { series: 'tidewater_room_pressure{cluster="a",instance="e2"}', values: "2x30" }
      - { series: 'tidewater_room_pressure{cluster="a",instance="e3"}', values: "1x30" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterEdgeFull",alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterEdgeFull",alertstate="firing",cluster="a",instance="e1",severity="page"}
            value: 1
          - labels: ALERTS{alertname="TidewaterEdgeFull",alertstate="firing",cluster="a",instance="e2",severity="page"}
            value: 1
      - expr: count(ALERTS{alertname="TidewaterEdgeBusy",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{ labels: "{}", value: 3 }]

  - name: a back-end that is away
    interval: 15s
    input_series:
      - { series: 'tidewater_hooks_decisions_total{cluster="a",instance="o1",event="on_publish",outcome="allowed"}', values: "5x60" }
      - { series: 'tidewater_hooks_decisions_total{cluster="a",instance="o1",event="on_publish",outcome="failed"}', values: "0x20 1+1x40" }
      - { series: 'tidewater_hooks_decisions_total{cluster="b",instance="o1",event="on_publish",outcome="failed"}', values: "0x60" }
      - { series: 'tidewater_hooks_dropped_total{cluster="a",instance="o1",reason="retries"}', values: "0x20 4x40" }
      - { series: 'tidewater_events_dropped_total{cluster="a",instance="o1",reason="unavailable"}', values: "0x20 900x40" }
    promql_expr_test:
      - expr: ALERTS{alertname=~"TidewaterWebhooksFailing|Tidewater.*Dropped",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterWebhooksFailing",alertstate="firing",cluster="a",event="on_publish",severity="page"}
            value: 1
          - labels: ALERTS{alertname="TidewaterNoticesDropped",alertstate="firing",cluster="a",instance="o1",reason="retries",severity="ticket"}
            value: 1
          - labels: ALERTS{alertname="TidewaterEventsDropped",alertstate="firing",cluster="a",instance="o1",reason="unavailable",severity="ticket"}
            value: 1

  - name: an issuer that does not answer
    interval: 1m
    input_series:
      - { series: 'tidewater_issuer_up{cluster="a",instance="e1"}', values: "1x5 0x100" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterIssuerKeysOld",alertstate="firing"}
        eval_time: 80m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterIssuerKeysOld",alertstate="firing",cluster="a",instance="e1",severity="ticket"}
            value: 1

  - name: of two clusters the one without a leader, publishers and store is named
    interval: 15s
    input_series:
      - { series: 'up{job="tidewater",cluster="a",instance="o1"}', values: "1x10 0x10" }
      - { series: 'up{job="tidewater",cluster="b",instance="o1"}', values: "1x20" }
      - { series: 'tidewater_raft_is_leader{cluster="a",instance="o1"}', values: "1x10 stale" }
      - { series: 'tidewater_raft_is_leader{cluster="b",instance="o1"}', values: "1x20" }
      - { series: 'tidewater_events_store_up{cluster="a",instance="o1"}', values: "1x10 stale" }
      - { series: 'tidewater_events_store_up{cluster="b",instance="o1"}', values: "1x20" }
      - { series: 'tidewater_origin_publishers{cluster="a",instance="o1"}', values: "40x10 stale" }
      - { series: 'tidewater_origin_publishers{cluster="b",instance="o1"}', values: "90x20" }
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing",alertname!="TidewaterNodeDown"})
        eval_time: 4m30s
        exp_samples:
          - { labels: '{alertname="TidewaterNoLeader",cluster="a"}', value: 1 }
          - { labels: '{alertname="TidewaterGiftsUnavailable",cluster="a"}', value: 1 }
          - { labels: '{alertname="TidewaterPublishersLost",cluster="a"}', value: 1 }
