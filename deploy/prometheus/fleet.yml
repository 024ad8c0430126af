# Discovers and scrapes all nodes of a cluster through one control node; see docs/operate/fleets.md.
# Create the token with: tidewater token admin prometheus --scope read --ttl 365d

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: tidewater
    # For api.listen, add `scheme: https` here and in the URL.
    authorization:
      credentials_file: /etc/prometheus/tidewater.token
    http_sd_configs:
      - url: http://127.0.0.1:8081/api/v1/cluster/targets
        refresh_interval: 15s
        authorization:
          # Prometheus 2.42 applies no default type here.
          type: Bearer
          credentials_file: /etc/prometheus/tidewater.token
    relabel_configs:
      # Alerts and dashboards tell clusters apart by this label.
      - target_label: cluster
        replacement: tidewater
