{{- $name := include "tidewater.name" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-edge
  labels: {{- include "tidewater.labels" . | nindent 4 }}
spec:
  {{- if not .Values.edges.autoscaling.enabled }}
  replicas: {{ .Values.edges.count }}
  {{- end }}
  # A new edge serves viewers before an old one sends its own away.
  strategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  selector:
    matchLabels:
      {{- include "tidewater.selector" . | nindent 6 }}
      app.kubernetes.io/component: edge
  template: {{- include "tidewater.nodePod" (dict "root" . "component" "edge") | nindent 4 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-edge
  labels: {{- include "tidewater.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "tidewater.selector" . | nindent 6 }}
      app.kubernetes.io/component: edge
---
# Also that of recorders and transcoders: origins sign certificates for the pods of one account.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-edge
  labels: {{- include "tidewater.labels" . | nindent 4 }}
{{- with .Values.edges.autoscaling }}
{{- if .enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}-edge
  labels: {{- include "tidewater.labels" $ | nindent 4 }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: {{ $name }}-edge }
  minReplicas: {{ $.Values.edges.count }}
  maxReplicas: {{ .max }}
  metrics:
    - type: Pods
      pods:
        metric: { name: tidewater_edge_sent_bytes_per_second }
        target: { type: AverageValue, averageValue: {{ .sentBytesPerSecond }} }
  behavior:
    # A crowd comes within a minute; each edge that goes moves its viewers.
    scaleUp:
      stabilizationWindowSeconds: 0
    scaleDown:
      stabilizationWindowSeconds: 600
      policies: [{ type: Pods, value: 1, periodSeconds: 120 }]
{{- end }}
{{- end }}
