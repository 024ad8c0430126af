{{- if (.Values.transcoders).count }}
{{- $name := include "tidewater.name" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-transcoder
  labels: {{- include "tidewater.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.transcoders.count }}
  # The renditions of an old transcoder need a new one to move to.
  strategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  selector:
    matchLabels:
      {{- include "tidewater.selector" . | nindent 6 }}
      app.kubernetes.io/component: transcoder
  template: {{- include "tidewater.nodePod" (dict "root" . "component" "transcoder") | nindent 4 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-transcoder
  labels: {{- include "tidewater.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "tidewater.selector" . | nindent 6 }}
      app.kubernetes.io/component: transcoder
{{- end }}
