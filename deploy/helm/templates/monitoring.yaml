{{- $name := include "tidewater.name" . }}
{{- $monitoring := .Values.monitoring | default dict }}
{{- $labels := merge (include "tidewater.labels" . | fromYaml) ($monitoring.labels | default dict) }}
{{- if $monitoring.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "tidewater.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: admin
      path: /metrics
      interval: {{ $monitoring.interval | default "10s" }}
      authorization:
        type: Bearer
        credentials: { name: {{ .Values.secrets.admin }}, key: token }
      # The labels that alerts and dashboards select by.
      relabelings:
        - { action: replace, targetLabel: job, replacement: tidewater }
        - { action: replace, targetLabel: cluster, replacement: {{ $monitoring.cluster | default $name | quote }} }
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
{{- with $monitoring.rules }}
{{- $placeholder := "https://example.org/tidewater" }}
{{- $rules := replace $placeholder ($monitoring.docsUrl | default $placeholder) . | fromYaml }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  groups: {{- required "monitoring.rules is not a rule file; pass one with --set-file" $rules.groups | toYaml | nindent 4 }}
{{- end }}
