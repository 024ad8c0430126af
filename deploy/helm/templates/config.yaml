{{- /* What differs between pods (id, certificate, key) comes from their environment. */}}
{{- $name := include "tidewater.name" . }}
{{- $secrets := dict }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-config
  labels: {{- include "tidewater.labels" . | nindent 4 }}
data:
  {{- range $component := include "tidewater.components" . | splitList " " }}
  {{- $settings := include "tidewater.settings" (dict "root" $ "component" $component) | fromJson }}
  {{- range $key, $value := $settings.inline }}
  {{- $_ := set $secrets (printf "%s.%s" $component $key) (b64enc $value) }}
  {{- end }}
  {{ $component }}.toml: |
    {{- include "tidewater.toml" $settings.plain | trim | nindent 4 }}
  {{- end }}
  {{- if .Values.backup.enabled }}
  {{- $origin := include "tidewater.settings" (dict "root" . "component" "origin") | fromJson }}
  {{- $address := printf "%s.%s-nodes:8081" (include "tidewater.ledgerNode" .) $name }}
  backup.toml: |
    {{- include "tidewater.toml" (pick $origin.plain "node.data" | merge (dict "admin.listen" $address)) | trim | nindent 4 }}
  {{- end }}
{{- with $secrets }}
---
# The secrets that the values have under `config`.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-config
  labels: {{- include "tidewater.labels" $ | nindent 4 }}
data: {{- toYaml . | nindent 2 }}
{{- end }}
