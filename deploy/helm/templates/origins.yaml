{{- $name := include "tidewater.name" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-origin
  labels: {{- include "tidewater.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.origins.count }}
  # No node is ready before most of them have found each other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: &pods
      {{- include "tidewater.selector" . | nindent 6 }}
      app.kubernetes.io/component: origin
  template:
    metadata:
      labels: *pods
      annotations:
        checksum/config: {{ include (print $.Template.BasePath "/config.yaml") . | sha256sum }}
    spec:
      # May review the tokens of edges.
      serviceAccountName: {{ $name }}-origin
      # The drain below, node.shutdown_grace, and a margin.
      terminationGracePeriodSeconds: 90
      securityContext: {{- include "tidewater.podSecurity" . | nindent 8 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector: { matchLabels: *pods }
      containers:
        - name: tidewater
          {{- include "tidewater.image" . | nindent 10 }}
          args: [run, --config, /etc/tidewater/origin.toml]
          {{- include "tidewater.node" . | nindent 10 }}
          ports:
            - { name: rtmp, containerPort: 1935, protocol: TCP }
            - { name: cluster, containerPort: 7400, protocol: UDP }
            - { name: enrol, containerPort: 7400, protocol: TCP }
            - { name: admin, containerPort: 8081, protocol: TCP }
          lifecycle:
            preStop:
              exec:
                # Moves the rooms away and asks encoders to connect elsewhere.
                command:
                  - sh
                  - -c
                  - tidewater cluster drain --config /etc/tidewater/origin.toml --timeout 50s "$TIDEWATER_NODE__ID"; sleep 10
          resources: {{- toYaml .Values.origins.resources | nindent 12 }}
          volumeMounts:
            - { name: config, mountPath: /etc/tidewater, readOnly: true }
            - { name: certs, mountPath: /certs, readOnly: true }
            - { name: ca, mountPath: /ca, readOnly: true }
            - { name: data, mountPath: /var/lib/tidewater }
            {{- with include "tidewater.storeMount" . }}{{ . | nindent 12 }}{{ end }}
      volumes:
        {{- with include "tidewater.storeVolume" . }}{{ . | nindent 8 }}{{ end }}
        - name: config
          configMap: { name: {{ $name }} }
        - name: certs
          secret: { secretName: {{ .Values.secrets.certificates }}, defaultMode: 0440 }
        - name: ca
          secret: { secretName: {{ .Values.secrets.ca }}, defaultMode: 0440 }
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
