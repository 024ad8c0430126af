# promtool test rules link_alerts_test.yml

rule_files:
  - alerts.yml

evaluation_interval: 5s

tests:
  - name: links that suspend rooms all the time, repeatedly, and never
    interval: 5s
    input_series:
      - { series: 'tidewater_link_suspended_rooms{cluster="a",instance="o1",region="ap"}', values: "3x60" }
      - { series: 'tidewater_link_suspended_rooms{cluster="a",instance="o2",region="ap"}', values: "0x60" }
      - { series: 'tidewater_link_suspended_rooms{cluster="a",instance="o1",region="eu"}', values: "0x60" }
      - { series: 'tidewater_link_skipped_media_seconds_total{cluster="a",instance="o2",region="ap"}', values: "0+1x60" }
      - { series: 'tidewater_link_skipped_media_seconds_total{cluster="a",instance="o1",region="eu"}', values: "900x60" }
    promql_expr_test:
      - { expr: 'ALERTS{alertname="TidewaterLinkSaturated",alertstate="firing"}', eval_time: 110s }
      - expr: ALERTS{alertname="TidewaterLinkSaturated",alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - { labels: 'ALERTS{alertname="TidewaterLinkSaturated",alertstate="firing",cluster="a",instance="o1",region="ap",severity="page"}', value: 1 }
          - { labels: 'ALERTS{alertname="TidewaterLinkSaturated",alertstate="firing",cluster="a",instance="o2",region="ap",severity="page"}', value: 1 }

  - name: a shortage of 30 seconds
    interval: 5s
    input_series:
      - { series: 'tidewater_link_skipped_media_seconds_total{cluster="a",instance="o1",region="ap"}', values: "0x12 0+100x6 600x60" }
      - { series: 'tidewater_link_suspended_rooms{cluster="a",instance="o1",region="ap"}', values: "0x12 20x6 0x60" }
    promql_expr_test:
      - { expr: 'max_over_time(ALERTS{alertname="TidewaterLinkSaturated",alertstate="firing"}[6m])', eval_time: 6m }

  - name: a bypass that lasts, and one of a minute
    interval: 1m
    input_series:
      - { series: 'tidewater_wire_bypasses{cluster="a",instance="o1"}', values: "1x10" }
      - { series: 'tidewater_wire_bypasses{cluster="a",instance="o2"}', values: "0x4 1 1 0x4" }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="TidewaterLinkFailed",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{instance="o1"}', value: 1 }
