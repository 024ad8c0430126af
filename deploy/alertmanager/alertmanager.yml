# Who hears of the alerts in deploy/prometheus/alerts.yml. Replace the addresses and the key file with yours.
#
# severity: page wakes whoever is on call, severity: ticket arrives by mail once for each cluster. Both name the entry
# of the alert in docs/runbook.md.

global:
  smtp_smarthost: "smtp.example.org:587"
  smtp_from: "tidewater@example.org"

route:
  receiver: tickets
  group_by: [cluster]
  group_wait: 10m
  group_interval: 1h
  repeat_interval: 3d
  routes:
    - matchers: ['severity = page']
      receiver: on-call
      group_by: [cluster, alertname]
      group_wait: 15s
      group_interval: 5m
      repeat_interval: 2h

receivers:
  - name: on-call
    pagerduty_configs:
      - routing_key_file: /etc/alertmanager/pagerduty_key
        description: '{{ .CommonLabels.cluster }}: {{ range .Alerts }}{{ .Annotations.summary }} {{ end }}'
        details:
          action: '{{ .CommonAnnotations.action }}'
          runbook: '{{ .CommonAnnotations.runbook_url }}'
  - name: tickets
    email_configs:
      - to: "operators@example.org"

inhibit_rules:
  # A node that is down explains its other alerts, and why others do not reach it.
  - source_matchers: ['alertname = TidewaterNodeDown']
    target_matchers: ['alertname != TidewaterNodeDown']
    equal: [cluster, instance]
  - source_matchers: ['alertname = TidewaterNodeDown']
    target_matchers: ['alertname = TidewaterDialsFail']
    equal: [cluster]
  - source_matchers: ['alertname = TidewaterNoLeader']
    target_matchers: ['alertname =~ "TidewaterLeaderUnreachable|TidewaterQuorumAtRisk|TidewaterElections"']
    equal: [cluster]
  # The page makes the ticket for the same thing superfluous.
  - source_matchers: ['alertname = TidewaterDiskFull']
    target_matchers: ['alertname = TidewaterDiskFilling']
    equal: [cluster, instance]
  - source_matchers: ['alertname = TidewaterEdgeFull']
    target_matchers: ['alertname = TidewaterEdgeBusy']
    equal: [cluster, instance]
  - source_matchers: ['alertname = TidewaterEdgeErrors']
    target_matchers: ['alertname = TidewaterEdgeError']
    equal: [cluster, instance, kind]
  - source_matchers: ['alertname = TidewaterCertificateExpiresNow']
    target_matchers: ['alertname = TidewaterCertificateExpires']
    equal: [cluster, instance]
  - source_matchers: ['alertname = TidewaterPublicCertificateExpiresNow']
    target_matchers: ['alertname = TidewaterPublicCertificateExpires']
    equal: [cluster, instance, key]
  - source_matchers: ['alertname = TidewaterCaExpiresNow']
    target_matchers: ['alertname = TidewaterCaExpires']
    equal: [cluster]
