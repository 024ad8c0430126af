{{/* Name of everything in a release; "role" is appended. Pods are named after it, and nodes after pods. */}}
{{- define "tidewater.name" -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{- define "tidewater.selector" -}}
app.kubernetes.io/name: tidewater
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "tidewater.labels" -}}
{{ include "tidewater.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end -}}

{{/* The components that run nodes, separated by spaces. */}}
{{- define "tidewater.components" -}}
origin edge{{ if (.Values.recorders).count }} recorder{{ end }}{{ if (.Values.transcoders).count }} transcoder{{ end }}
{{- end -}}

{{/* The control nodes, as a JSON list for cluster.control. */}}
{{- define "tidewater.control" -}}
{{- $name := include "tidewater.name" . }}
{{- $nodes := list }}
{{- range $i := until (int .Values.origins.count) }}
  {{- $nodes = append $nodes (printf "%s-origin-%d@%s-origin-%d.%s-nodes:7400" $name $i $name $i $name) }}
{{- end }}
{{- toJson $nodes }}
{{- end -}}

{{/* The values of a component, as JSON. Takes "root" and "component". */}}
{{- define "tidewater.values" -}}
{{- $section := eq .component "backup" | ternary "backup" (printf "%ss" .component) }}
{{- get .root.Values $section | default dict | toJson }}
{{- end -}}

{{/* The origin that keeps a SQLite ledger. */}}
{{- define "tidewater.ledgerNode" -}}
{{- $origin := include "tidewater.settings" (dict "root" . "component" "origin") | fromJson }}
{{- get $origin.plain "events.node" | default (printf "%s-origin-0" (include "tidewater.name" .)) }}
{{- end -}}
