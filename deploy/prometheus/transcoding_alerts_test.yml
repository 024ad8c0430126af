rule_files: [alerts.yml]

tests:
  - name: lasting failures alert, a single one does not
    interval: 1m
    input_series:
      - { series: 'tidewater_transcode_failures_total{instance="o1"}', values: "0+1x15" }
      - { series: 'tidewater_transcode_failures_total{instance="o2"}', values: "0x13 1 1" }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="TidewaterTranscodingFailing", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{instance="o1"}', value: 1 }
