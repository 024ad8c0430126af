{{- $name := include "tidewater.name" . }}
# Names of the single origins, as in cluster.control; and every node for Prometheus, also while it drains.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels:
    {{- include "tidewater.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "tidewater.selector" . | nindent 4 }}
  ports:
    - { name: cluster, port: 7400, protocol: UDP }
    - { name: admin, port: 8081, targetPort: admin, protocol: TCP }
---
# Where new edges get their certificates. An origin that has just started signs, too.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-enrol
  labels: {{- include "tidewater.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "tidewater.selector" . | nindent 4 }}
    app.kubernetes.io/component: origin
  ports:
    - { name: enrol, port: 7400, targetPort: enrol, protocol: TCP }
{{- $services := list
  (dict "name" "push" "component" "origin" "target" "rtmp" "port" 1935 "values" .Values.origins.service)
  (dict "name" "watch" "component" "edge" "target" "http" "port" 80 "values" .Values.edges.service) }}
{{- if (.Values.srt).enabled }}
{{- $srt := dict "name" "srt" "component" "origin" "target" "srt" "port" 9000 "protocol" "UDP" "values" .Values.srt.service }}
{{- $services = append $services $srt }}
{{- end }}
{{- if (.Values.api).enabled }}
{{- $api := dict "name" "api" "component" "origin" "target" "admin" "port" 80 "values" (.Values.api.service | default dict) }}
{{- if .Values.api.tlsSecret }}
{{- $api = merge (dict "target" "api" "port" 443) $api }}
{{- else if ne ($api.values.type | default "ClusterIP") "ClusterIP" }}
{{- fail "api.service.type would expose the admin token without TLS; set api.tlsSecret, or use ClusterIP" }}
{{- end }}
{{- $services = append $services $api }}
{{- end }}
{{- range $services }}
{{- $type := .values.type | default "ClusterIP" }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ .name }}
  labels: {{- include "tidewater.labels" $ | nindent 4 }}
  {{- with .values.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $type }}
  ipFamilyPolicy: {{ .values.ipFamilyPolicy | default "PreferDualStack" }}
  {{- if ne $type "ClusterIP" }}
  # Keeps the addresses of callers.
  externalTrafficPolicy: Local
  {{- end }}
  {{- if eq $type "LoadBalancer" }}
  {{- range $key, $value := pick .values "loadBalancerClass" "loadBalancerSourceRanges" }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "tidewater.selector" $ | nindent 4 }}
    app.kubernetes.io/component: {{ .component }}
  ports:
    - { name: {{ .target }}, port: {{ .values.port | default .port }}, targetPort: {{ .target }}, protocol: {{ .protocol | default "TCP" }} }
{{- end }}
