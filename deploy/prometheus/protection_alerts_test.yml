rule_files: [alerts.yml]

tests:
  - name: either limit of room state alerts, and nodes without the control role do not
    interval: 1m
    input_series:
      - { series: 'tidewater_control_room_state_bytes{cluster="a",instance="o1"}', values: "95x10" }
      - { series: 'tidewater_control_room_state_limit_bytes{cluster="a",instance="o1"}', values: "100x10" }
      - { series: 'tidewater_control_full_rooms{cluster="b",instance="o1"}', values: "1x10" }
      - { series: 'tidewater_control_room_state_bytes{cluster="c",instance="e1"}', values: "0x10" }
      - { series: 'tidewater_control_room_state_limit_bytes{cluster="c",instance="e1"}', values: "0x10" }
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="TidewaterRoomStateFull", alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="a"}', value: 1 }
          - { labels: '{cluster="b"}', value: 1 }

  - name: a lasting backlog and an overflow alert, a short outage does not
    interval: 1m
    input_series:
      - { series: 'tidewater_events_outbox_bytes{instance="o1"}', values: "2000000x40" }
      - { series: 'tidewater_events_outbox_bytes{instance="o2"}', values: "0x30 2000000x9" }
      - { series: 'tidewater_events_outbox_overflow_total{instance="o3"}', values: "0x35 1x4" }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="TidewaterOutboxStuck", alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{instance="o1"}', value: 1 }
          - { labels: '{instance="o3"}', value: 1 }
