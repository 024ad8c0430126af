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

{{- define "tidewater.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end -}}

{{/* The control nodes, as in cluster.control. */}}
{{- define "tidewater.control" -}}
{{- $name := include "tidewater.name" . -}}
{{- range $i := until (int .Values.origins.count) -}}
{{- if $i }}, {{ end -}}
"{{ $name }}-origin-{{ $i }}@{{ $name }}-origin-{{ $i }}.{{ $name }}-nodes:7400"
{{- end -}}
{{- end -}}

{{- define "tidewater.podSecurity" -}}
runAsNonRoot: true
runAsUser: 10001
runAsGroup: 10001
fsGroup: 10001
seccompProfile: { type: RuntimeDefault }
{{- end -}}

{{- define "tidewater.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: { drop: [ALL] }
{{- end -}}

{{/* Credentials of record.store, for every container that reads the configuration. */}}
{{- define "tidewater.storeEnv" -}}
{{- if .Values.secrets.store -}}
- name: TIDEWATER_RECORD__S3__ACCESS_KEY
  valueFrom: { secretKeyRef: { name: {{ .Values.secrets.store }}, key: access_key } }
- name: TIDEWATER_RECORD__S3__SECRET_KEY
  valueFrom: { secretKeyRef: { name: {{ .Values.secrets.store }}, key: secret_key } }
{{- else if (.Values.store).tokenAudience -}}
- { name: TIDEWATER_RECORD__S3__WEB_IDENTITY_TOKEN_FILE, value: /store/token }
{{- end -}}
{{- end -}}

{{- define "tidewater.storeMount" -}}
{{- if (.Values.store).tokenAudience -}}
- { name: store, mountPath: /store, readOnly: true }
{{- end -}}
{{- end -}}

{{- define "tidewater.storeVolume" -}}
{{- with (.Values.store).tokenAudience -}}
- name: store
  projected:
    sources:
      - serviceAccountToken: { audience: {{ quote . }}, path: token, expirationSeconds: 3600 }
{{- end -}}
{{- end -}}

{{/* What a node's container has whatever its role: environment, ports, probes. */}}
{{- define "tidewater.node" -}}
env:
  - name: TIDEWATER_NODE__ID
    valueFrom: { fieldRef: { fieldPath: metadata.name } }
  - { name: TIDEWATER_CLUSTER__CERT, value: /certs/$(TIDEWATER_NODE__ID).pem }
  - { name: TIDEWATER_CLUSTER__KEY, value: /certs/$(TIDEWATER_NODE__ID).key }
  - name: TIDEWATER_ADMIN__TOKEN
    valueFrom: { secretKeyRef: { name: {{ .Values.secrets.admin }}, key: token } }
  {{- with include "tidewater.storeEnv" . }}{{ . | nindent 2 }}{{ end }}
readinessProbe:
  httpGet: { path: /readyz, port: admin }
  periodSeconds: 2
livenessProbe:
  httpGet: { path: /healthz, port: admin }
  periodSeconds: 10
  failureThreshold: 6
securityContext:
  {{- include "tidewater.containerSecurity" . | nindent 2 }}
{{- end -}}
