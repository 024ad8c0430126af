{{- /* What differs between pods (id, certificate, key) comes from their environment. */}}
{{- $control := include "tidewater.control" . }}
{{- $account := printf "%s/%s-edge" .Release.Namespace (include "tidewater.name" .) }}
{{- $common := dict
  "node" (dict "data" "/var/lib/tidewater" "shutdown_grace" "10s")
  "cluster" (dict "control" (printf "[%s]" $control | fromJsonArray) "ca" "/certs/ca.pem")
  "admin" (dict "listen" "0.0.0.0:8081") }}
{{- $origin := dict
  "node" (dict "roles" (list "control" "origin"))
  "cluster" (dict "ca_key" "/ca/ca.key" "kubernetes" (dict "account" $account))
  "auth" (dict "publish" "key") }}
{{- $edge := dict
  "node" (dict "roles" (list "edge"))
  "http" (dict "drain_delay" "5s")
  "auth" (dict "allow_guests" true) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "tidewater.name" . }}
  labels: {{- include "tidewater.labels" . | nindent 4 }}
data:
  origin.toml: |
    {{- mustMergeOverwrite (deepCopy $common) $origin (deepCopy .Values.config) | toToml | trim | nindent 4 }}
  {{- $edge = mustMergeOverwrite (deepCopy $common) $edge (deepCopy .Values.config) }}
  {{- if (.Values.recorders).count }}
  recorder.toml: |
    {{- mustMergeOverwrite (deepCopy $edge) (dict "record" (dict "recorder" true)) | toToml | trim | nindent 4 }}
  {{- $edge = mustMergeOverwrite $edge (dict "record" (dict "recorder" false)) }}
  {{- end }}
  edge.toml: |
    {{- $edge | toToml | trim | nindent 4 }}
