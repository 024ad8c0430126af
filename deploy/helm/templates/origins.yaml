{{- $name := include "tidewater.name" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-origin
  labels: {{- include "tidewater.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.maintenance | default false | ternary 0 .Values.origins.count }}
  # No node of a new cluster is ready before all of them have found each other.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "tidewater.selector" . | nindent 6 }}
      app.kubernetes.io/component: origin
  template: {{- include "tidewater.nodePod" (dict "root" . "component" "origin") | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.origins.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.origins.storage }} }
---
# A minority of the voters may be down.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-origin
  labels: {{- include "tidewater.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ max 1 (div (sub (int .Values.origins.count) 1) 2) }}
  selector:
    matchLabels:
      {{- include "tidewater.selector" . | nindent 6 }}
      app.kubernetes.io/component: origin
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-origin
  labels: {{- include "tidewater.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Release.Namespace }}-{{ $name }}-review-tokens
  labels: {{- include "tidewater.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:auth-delegator
subjects:
  - kind: ServiceAccount
    name: {{ $name }}-origin
    namespace: {{ .Release.Namespace }}
