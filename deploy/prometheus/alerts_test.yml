# promtool test rules alerts_test.yml

rule_files:
  - alerts.yml

evaluation_interval: 5s

tests:
  - name: a healthy cluster is silent
    interval: 5s
    input_series:
      - { series: 'up{job="tidewater",instance="o1"}', values: "1x240" }
      - { series: 'process_start_time_seconds{job="tidewater",instance="o1"}', values: "100x240" }
      - { series: 'process_open_fds{job="tidewater",instance="o1"}', values: "100x240" }
      - { series: 'process_max_fds{job="tidewater",instance="o1"}', values: "1000x240" }
      - { series: 'tidewater_raft_is_leader{instance="o1"}', values: "1x240" }
      - { series: 'tidewater_raft_is_leader{instance="o2"}', values: "0x240" }
      - { series: 'tidewater_raft_term{instance="o1"}', values: "4x240" }
      - { series: 'tidewater_control_leader_reachable{instance="e1"}', values: "1x240" }
      - { series: 'tidewater_edge_media_lag_seconds{instance="e1"}', values: "0.8x240" }
      - { series: 'tidewater_origin_publishers{instance="o1"}', values: "40x240" }
      - { series: 'tidewater_refused_total{instance="e1",role="edge",reason="unknown_room"}', values: "0+1x240" }
      - { series: 'tidewater_wire_dials_failed_total{instance="e1",reason="timeout"}', values: "0x240" }
      - { series: 'tidewater_wire_certificate_expiry_timestamp_seconds{instance="o1"}', values: "9000000x240" }
      - { series: 'tidewater_wire_services_failed_total{instance="o1"}', values: "0x240" }
      - { series: 'tidewater_edge_panics_total{instance="e1"}', values: "0x240" }
      - { series: 'tidewater_raft_restarts_total{instance="o1"}', values: "0x240" }
      - { series: 'tidewater_control_empty{instance="o1"}', values: "1x6 0x234" }
      - { series: 'tidewater_events_store_up{instance="o1"}', values: "1x240" }
    alert_rule_test:
      - { eval_time: 20m, alertname: TidewaterControlFault }
      - { eval_time: 2m, alertname: TidewaterControlEmpty }
      - { eval_time: 20m, alertname: TidewaterGiftsUnavailable }
      - { eval_time: 20m, alertname: TidewaterNodeDown }
      - { eval_time: 20m, alertname: TidewaterRestarting }
      - { eval_time: 20m, alertname: TidewaterFilesRunningOut }
      - { eval_time: 20m, alertname: TidewaterBug }
      - { eval_time: 20m, alertname: TidewaterNoLeader }
      - { eval_time: 20m, alertname: TidewaterLeaderUnreachable }
      - { eval_time: 20m, alertname: TidewaterElections }
      - { eval_time: 20m, alertname: TidewaterSlowControlDisk }
      - { eval_time: 20m, alertname: TidewaterMediaLag }
      - { eval_time: 20m, alertname: TidewaterPublishersLost }
      - { eval_time: 20m, alertname: TidewaterRefusing }
      - { eval_time: 20m, alertname: TidewaterDialsFail }
      - { eval_time: 20m, alertname: TidewaterCertificateExpires }
      - { eval_time: 20m, alertname: TidewaterCertificateExpiresNow }

  - name: a node that does not answer
    interval: 5s
    input_series:
      - { series: 'up{job="tidewater",instance="e1"}', values: "1x11 0x24" }
    promql_expr_test:
      - { expr: 'ALERTS{alertname="TidewaterNodeDown",alertstate="firing"}', eval_time: 80s }
      - expr: ALERTS{alertname="TidewaterNodeDown",alertstate="firing"}
        eval_time: 100s
        exp_samples:
          - labels: ALERTS{alertname="TidewaterNodeDown",alertstate="firing",instance="e1",job="tidewater",severity="page"}
            value: 1

  - name: a node that crashes and starts again
    interval: 1m
    input_series:
      - { series: 'process_start_time_seconds{job="tidewater",instance="e1"}', values: "10x3 20x2 30x2 40x9" }
      - { series: 'tidewater_node_planned_start{job="tidewater",instance="e1"}', values: "0x19" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterRestarting",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterRestarting",alertstate="firing",instance="e1",job="tidewater",severity="page"}
            value: 1

  - name: planned restarts are silent
    interval: 1m
    input_series:
      - { series: 'process_start_time_seconds{job="tidewater",instance="e1"}', values: "10x3 20x2 30x2 40x9" }
      - { series: 'tidewater_node_planned_start{job="tidewater",instance="e1"}', values: "0x3 1x15" }
    promql_expr_test:
      - { expr: 'ALERTS{alertname="TidewaterRestarting",alertstate="firing"}', eval_time: 10m }

  - name: a node that its supervisor keeps stopping
    interval: 1m
    input_series:
      - { series: 'process_start_time_seconds{job="tidewater",instance="e1"}', values: "10+10x20" }
      - { series: 'tidewater_node_planned_start{job="tidewater",instance="e1"}', values: "1x20" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterRestarting",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterRestarting",alertstate="firing",instance="e1",job="tidewater",severity="page"}
            value: 1

  - name: certificates of listeners on one node
    interval: 1m
    input_series:
      - { series: 'tidewater_edge_certificate_expiry_timestamp_seconds{instance="e1"}', values: "605100x12" }
      - { series: 'tidewater_api_certificate_expiry_timestamp_seconds{instance="e1"}', values: "86700x12" }
      - { series: 'tidewater_api_certificate_expiry_timestamp_seconds{instance="e2"}', values: "9000000x12" }
    promql_expr_test:
      - expr: ALERTS{alertname=~"TidewaterPublicCertificate.*",alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterPublicCertificateExpires",alertstate="firing",instance="e1",key="api.tls",severity="ticket"}
            value: 1
      - expr: ALERTS{alertname=~"TidewaterPublicCertificate.*",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterPublicCertificateExpires",alertstate="firing",instance="e1",key="api.tls",severity="ticket"}
            value: 1
          - labels: ALERTS{alertname="TidewaterPublicCertificateExpires",alertstate="firing",instance="e1",key="http.tls",severity="ticket"}
            value: 1
          - labels: ALERTS{alertname="TidewaterPublicCertificateExpiresNow",alertstate="firing",instance="e1",key="api.tls",severity="page"}
            value: 1

  - name: open files run out
    interval: 5s
    input_series:
      - { series: 'process_open_fds{job="tidewater",instance="e1"}', values: "900x30" }
      - { series: 'process_max_fds{job="tidewater",instance="e1"}', values: "1000x30" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterFilesRunningOut",alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterFilesRunningOut",alertstate="firing",instance="e1",job="tidewater",severity="page"}
            value: 1

  - name: a panic on either counter, and no panic when a disk is full
    interval: 1m
    input_series:
      - { series: 'tidewater_wire_services_failed_total{instance="o1"}', values: "0 0 1x9" }
      - { series: 'tidewater_edge_panics_total{instance="e1"}', values: "0 0 2x9" }
      - { series: 'tidewater_raft_restarts_total{instance="o2"}', values: "0 0 1x9" }
    promql_expr_test:
      - expr: count(ALERTS{alertname="TidewaterBug",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: "{}", value: 2 }]
      - expr: count(ALERTS{alertname="TidewaterControlFault",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: "{}", value: 1 }]

  - name: a control node that lost its disk
    interval: 30s
    input_series:
      - { series: 'tidewater_control_empty{instance="o3"}', values: "0x2 1x20" }
    promql_expr_test:
      - expr: count(ALERTS{alertname="TidewaterControlEmpty",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: "{}", value: 1 }]

  - name: all origins are gone, metrics and all
    interval: 15s
    input_series:
      - { series: 'tidewater_origin_publishers{instance="o1"}', values: "40x10 stale" }
    promql_expr_test:
      - expr: count(ALERTS{alertname="TidewaterPublishersLost",alertstate="firing"})
        eval_time: 3m30s
        exp_samples: [{ labels: "{}", value: 1 }]

  - name: the end of a popular stream
    interval: 15s
    input_series:
      - { series: 'tidewater_refused_total{instance="e1",role="edge",reason="unknown_room"}', values: "0+900x80" }
    alert_rule_test:
      - { eval_time: 15m, alertname: TidewaterRefusing }

  - name: the node that keeps the events is gone
    interval: 15s
    input_series:
      - { series: 'tidewater_events_store_up{instance="o1"}', values: "1x4 stale" }
      - { series: 'up{job="tidewater",instance="o1"}', values: "1x4 0x20" }
    promql_expr_test:
      - expr: count(ALERTS{alertname="TidewaterGiftsUnavailable",alertstate="firing"})
        eval_time: 3m
        exp_samples: [{ labels: "{}", value: 1 }]

  - name: no leader, whether control nodes say so or none is there to say it
    interval: 5s
    input_series:
      - { series: 'tidewater_raft_is_leader{instance="o1"}', values: "1x11 0x11 stale" }
      - { series: 'tidewater_raft_is_leader{instance="o2"}', values: "0x23 stale" }
      - { series: 'up{job="tidewater",instance="o1"}', values: "1x11 0x20" }
    promql_expr_test:
      - { expr: 'ALERTS{alertname="TidewaterNoLeader",alertstate="firing"}', eval_time: 70s }
      - expr: ALERTS{alertname="TidewaterNoLeader",alertstate="firing"}
        eval_time: 80s
        exp_samples: &no_leader
          - labels: ALERTS{alertname="TidewaterNoLeader",alertstate="firing",severity="page"}
            value: 1
      - expr: ALERTS{alertname="TidewaterNoLeader",alertstate="firing"}
        eval_time: 140s
        exp_samples: *no_leader

  - name: a node cut off from the leader
    interval: 5s
    input_series:
      - { series: 'tidewater_control_leader_reachable{instance="e1"}', values: "1x3 0x20" }
      - { series: 'tidewater_control_leader_reachable{instance="e2"}', values: "1x24" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterLeaderUnreachable",alertstate="firing"}
        eval_time: 60s
        exp_samples:
          - labels: ALERTS{alertname="TidewaterLeaderUnreachable",alertstate="firing",instance="e1",severity="page"}
            value: 1

  - name: a node whose watch is stuck
    interval: 5s
    input_series:
      - { series: 'tidewater_control_leader_reachable{instance="e1"}', values: "1x24" }
      - { series: 'tidewater_control_state_age_seconds{instance="e1"}', values: "0+5x24" }
      - { series: 'tidewater_control_leader_reachable{instance="e2"}', values: "0x24" }
      - { series: 'tidewater_control_state_age_seconds{instance="e2"}', values: "0+5x24" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterStateStale",alertstate="firing"}
        eval_time: 120s
        exp_samples:
          - labels: ALERTS{alertname="TidewaterStateStale",alertstate="firing",instance="e1",severity="page"}
            value: 1

  - name: a backup encoder that is lost, and one that reconnects
    interval: 5s
    input_series:
      - { series: 'tidewater_origin_lost_standby_encoders{instance="o1"}', values: "1x12" }
      - { series: 'tidewater_origin_lost_standby_encoders{instance="o2"}', values: "0x9 1x2" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterStandbyEncoderLost",alertstate="firing"}
        eval_time: 60s
        exp_samples:
          - labels: ALERTS{alertname="TidewaterStandbyEncoderLost",alertstate="firing",instance="o1",severity="ticket"}
            value: 1

  - name: election after election
    interval: 1m
    input_series:
      - { series: 'tidewater_raft_term{instance="o1"}', values: "1+1x10" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterElections",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterElections",alertstate="firing",instance="o1",severity="ticket"}
            value: 1

  - name: a slow disk under the control store
    interval: 15s
    input_series:
      - { series: 'tidewater_raft_sync_seconds_bucket{instance="o1",le="0.1"}', values: "0+10x60" }
      - { series: 'tidewater_raft_sync_seconds_bucket{instance="o1",le="0.5"}', values: "0+20x60" }
      - { series: 'tidewater_raft_sync_seconds_bucket{instance="o1",le="+Inf"}', values: "0+20x60" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterSlowControlDisk",alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterSlowControlDisk",alertstate="firing",instance="o1",severity="ticket"}
            value: 1

  - name: media that lags
    interval: 5s
    input_series:
      - { series: 'tidewater_edge_media_lag_seconds{instance="e1"}', values: "1x5 1+1x30" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterMediaLag",alertstate="firing"}
        eval_time: 120s
        exp_samples:
          - labels: ALERTS{alertname="TidewaterMediaLag",alertstate="firing",instance="e1",severity="page"}
            value: 1

  - name: publishers that vanish, and few that leave by themselves
    interval: 15s
    input_series:
      - { series: 'tidewater_origin_publishers{instance="o1"}', values: "30x10 0x10" }
      - { series: 'tidewater_origin_publishers{instance="o2"}', values: "10x20" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterPublishersLost",alertstate="firing"}
        eval_time: 3m30s
        exp_samples:
          - labels: ALERTS{alertname="TidewaterPublishersLost",alertstate="firing",severity="page"}
            value: 1

  - name: three publishers of four that leave are no event
    interval: 15s
    input_series:
      - { series: 'tidewater_origin_publishers{instance="o1"}', values: "4x10 1x10" }
    alert_rule_test:
      - { eval_time: 3m30s, alertname: TidewaterPublishersLost }

  - name: a flood of refusals
    interval: 15s
    input_series:
      - { series: 'tidewater_refused_total{instance="e1",role="edge",reason="address_limit"}', values: "0+60x80" }
      - { series: 'tidewater_refused_total{instance="e2",role="edge",reason="address_limit"}', values: "0+60x80" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterRefusing",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterRefusing",alertstate="firing",role="edge",reason="address_limit",severity="ticket"}
            value: 1

  - name: a node that reaches nobody
    interval: 15s
    input_series:
      - { series: 'tidewater_wire_dials_failed_total{instance="e1",reason="timeout"}', values: "0+8x80" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterDialsFail",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterDialsFail",alertstate="firing",instance="e1",reason="timeout",severity="ticket"}
            value: 1

  - name: certificates near their end
    interval: 1m
    input_series:
      - { series: 'tidewater_wire_certificate_expiry_timestamp_seconds{instance="o1"}', values: "864000x5" }
      - { series: 'tidewater_wire_certificate_expiry_timestamp_seconds{instance="e1"}', values: "86400x5" }
    promql_expr_test:
      - expr: count(ALERTS{alertname="TidewaterCertificateExpires",alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: "{}", value: 2 }]
      - expr: ALERTS{alertname="TidewaterCertificateExpiresNow",alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterCertificateExpiresNow",alertstate="firing",instance="e1",severity="page"}
            value: 1

  - name: a store that cannot be written
    interval: 15s
    input_series:
      - { series: 'tidewater_events_store_up{instance="o1"}', values: "1x4 0x20" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterGiftsUnavailable",alertstate="firing"}
        eval_time: 1m15s
        exp_samples: []
      - expr: ALERTS{alertname="TidewaterGiftsUnavailable",alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterGiftsUnavailable",alertstate="firing",instance="o1",severity="page"}
            value: 1

  - name: an edge that fails requests
    interval: 15s
    input_series:
      - { series: 'tidewater_edge_http_errors_total{instance="e1",kind="segment",status="500"}', values: "0x20 15+15x40" }
      - { series: 'tidewater_edge_http_errors_total{instance="e2",kind="flv",status="500"}', values: "0x20 1x40" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterEdgeErrors",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterEdgeErrors",alertstate="firing",instance="e1",kind="segment",severity="page"}
            value: 1
      - expr: count(ALERTS{alertname="TidewaterEdgeError",alertstate="firing"})
        eval_time: 10m
        exp_samples: [{ labels: "{}", value: 2 }]

  - name: 503 of a busy or draining edge pages nobody
    interval: 15s
    input_series:
      - { series: 'tidewater_edge_http_errors_total{instance="e1",kind="chat",status="503"}', values: "0+1500x80" }
      - { series: 'tidewater_edge_http_errors_total{instance="e1",kind="health",status="503"}', values: "0+15x80" }
      - { series: 'tidewater_edge_http_errors_total{instance="e1",kind="playlist",status="503"}', values: "0+150x80" }
      - { series: 'tidewater_edge_http_errors_total{instance="e1",kind="segment",status="503"}', values: "0+1x80" }
      - { series: 'tidewater_edge_http_errors_total{instance="e1",kind="segment",status="500"}', values: "0x80" }
    alert_rule_test:
      - { eval_time: 15m, alertname: TidewaterEdgeErrors }
      - { eval_time: 15m, alertname: TidewaterEdgeError }
      - { eval_time: 15m, alertname: TidewaterMediaMissing }

  - name: an edge without the media it lists
    interval: 15s
    input_series:
      - { series: 'tidewater_edge_http_errors_total{instance="e1",kind="part",status="503"}', values: "0+30x80" }
    promql_expr_test:
      - expr: ALERTS{alertname="TidewaterMediaMissing",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: ALERTS{alertname="TidewaterMediaMissing",alertstate="firing",instance="e1",severity="ticket"}
            value: 1
