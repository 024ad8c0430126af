{{- if .Values.networkPolicy.enabled }}
{{- $name := include "tidewater.name" . }}
{{- $ports := dict "origin" 1935 "edge" 8080 }}
{{- range $role := include "tidewater.components" . | splitList " " }}
{{- $port := get $ports $role }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-{{ $role }}
  labels: {{- include "tidewater.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "tidewater.selector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $role }}
  policyTypes: [Ingress]
  ingress:
    {{- if $port }}
    # Publishers or viewers.
    - ports: [{ port: {{ $port }}, protocol: TCP }]
    {{- end }}
    {{- if and (eq $role "origin") ($.Values.srt).enabled }}
    - ports: [{ port: 9000, protocol: UDP }]
    {{- end }}
    {{- with include "tidewater.webrtcPort" (dict "root" $ "component" $role) }}
    - ports: [{ port: {{ . }}, protocol: UDP }, { port: {{ . }}, protocol: TCP }]
    {{- end }}
    # The nodes, and the job that takes backups.
    - from:
        - podSelector:
            matchLabels: {{- include "tidewater.selector" $ | nindent 14 }}
      ports:
        - { port: 7400, protocol: UDP }
        - { port: 7400, protocol: TCP }
        - { port: 8081, protocol: TCP }
    - from:
        - namespaceSelector: {}
          podSelector:
            matchLabels: {{- toYaml $.Values.networkPolicy.admins | nindent 14 }}
      ports: [{ port: 8081, protocol: TCP }]
    {{- if and (eq $role "origin") ($.Values.api).enabled }}
    {{- if $.Values.api.tlsSecret }}
    - ports: [{ port: 8443, protocol: TCP }]
      {{- with $.Values.networkPolicy.apiClients }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- else }}
    # Without TLS, only the pods of this namespace by default.
    - ports: [{ port: 8081, protocol: TCP }]
      from: {{- $.Values.networkPolicy.apiClients | default (list (dict "podSelector" dict)) | toYaml | nindent 8 }}
    {{- end }}
    {{- end }}
{{- end }}
{{- end }}
