{{- if (.Values.recorders).count }}
{{- $name := include "tidewater.name" . }}
# Edges that record and serve no viewers. Their spools outlast their pods.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-recorder
  labels: {{- include "tidewater.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.recorders.count }}
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "tidewater.selector" . | nindent 6 }}
      app.kubernetes.io/component: recorder
  template: {{- include "tidewater.nodePod" (dict "root" . "component" "recorder") | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.recorders.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.recorders.storage }} }
---
# Each room has two recorders.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-recorder
  labels: {{- include "tidewater.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "tidewater.selector" . | nindent 6 }}
      app.kubernetes.io/component: recorder
{{- end }}
