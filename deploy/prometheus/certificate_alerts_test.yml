# promtool test rules certificate_alerts_test.yml
#
# The tests start at Unix time 0, so an expiry is also the time that is left. A day has 86400 s.

rule_files:
  - alerts.yml

evaluation_interval: 1m

tests:
  - name: certificates of 90 and 45 days that are due for renewal raise nothing
    interval: 1m
    input_series:
      - { series: 'tidewater_edge_certificate_expiry_timestamp_seconds{instance="e1"}', values: "2505600x90" }
      - { series: 'tidewater_api_certificate_expiry_timestamp_seconds{instance="e1"}', values: "1209600x90" }
      - { series: 'tidewater_rtmp_certificate_expiry_timestamp_seconds{instance="o1"}', values: "1209600x90" }
      - { series: 'tidewater_wire_certificate_expiry_timestamp_seconds{instance="o1"}', values: "2678400x90" }
      - { series: 'tidewater_wire_ca_expiry_timestamp_seconds{instance="o1"}', values: "15638400x90" }
      - { series: 'tidewater_cluster_fault{instance="o1",subject="certificate"}', values: "0x90" }
      - { series: 'tidewater_cluster_fault{instance="o1",subject="acme"}', values: "0x90" }
      - { series: 'tidewater_cluster_fault{instance="o1",subject="address"}', values: "0x90" }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 80m }

  - name: the certificate of RTMPS opens a ticket at six days and pages in its last day
    interval: 1m
    input_series:
      - { series: 'tidewater_rtmp_certificate_expiry_timestamp_seconds{instance="o1"}', values: "518400x5" }
      - { series: 'tidewater_rtmp_certificate_expiry_timestamp_seconds{instance="o2"}', values: "3600x5" }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - { labels: 'ALERTS{alertname="TidewaterPublicCertificateExpires",alertstate="firing",instance="o1",key="rtmp.tls",severity="ticket"}', value: 1 }
          - { labels: 'ALERTS{alertname="TidewaterPublicCertificateExpires",alertstate="firing",instance="o2",key="rtmp.tls",severity="ticket"}', value: 1 }
          - { labels: 'ALERTS{alertname="TidewaterPublicCertificateExpiresNow",alertstate="firing",instance="o2",key="rtmp.tls",severity="page"}', value: 1 }

  - name: a CA alerts once for its cluster, as long as one node has it
    interval: 1m
    input_series:
      - { series: 'tidewater_wire_ca_expiry_timestamp_seconds{cluster="a",instance="o1"}', values: "15465600x5" }
      - { series: 'tidewater_wire_ca_expiry_timestamp_seconds{cluster="a",instance="o2"}', values: "15465600x5" }
      - { series: 'tidewater_wire_ca_expiry_timestamp_seconds{cluster="b",instance="o1"}', values: "1123200x5" }
      - { series: 'tidewater_wire_ca_expiry_timestamp_seconds{cluster="b",instance="o2"}', values: "315360000x5" }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - { labels: 'ALERTS{alertname="TidewaterCaExpires",alertstate="firing",cluster="a",severity="ticket"}', value: 1 }
          - { labels: 'ALERTS{alertname="TidewaterCaExpires",alertstate="firing",cluster="b",severity="ticket"}', value: 1 }
          - { labels: 'ALERTS{alertname="TidewaterCaExpiresNow",alertstate="firing",cluster="b",severity="page"}', value: 1 }

  - name: lasting faults of renewal and of the address open tickets, short ones do not
    interval: 1m
    input_series:
      - { series: 'tidewater_cluster_fault{instance="o1",subject="certificate"}', values: "1x20" }
      - { series: 'tidewater_cluster_fault{instance="o2",subject="acme"}', values: "1x20" }
      - { series: 'tidewater_cluster_fault{instance="o3",subject="address"}', values: "1x20" }
      - { series: 'tidewater_cluster_fault{instance="e1",subject="certificate"}', values: "0x13 1x7" }
      - { series: 'tidewater_cluster_fault{instance="e1",subject="acme"}', values: "0x13 1x7" }
      - { series: 'tidewater_cluster_fault{instance="e1",subject="address"}', values: "0x13 1x7" }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - { labels: 'ALERTS{alertname="TidewaterCertificateNotRenewed",alertstate="firing",instance="o1",severity="ticket",subject="certificate"}', value: 1 }
          - { labels: 'ALERTS{alertname="TidewaterAcmeFailing",alertstate="firing",instance="o2",severity="ticket",subject="acme"}', value: 1 }
          - { labels: 'ALERTS{alertname="TidewaterAddressChanged",alertstate="firing",instance="o3",severity="ticket",subject="address"}', value: 1 }
