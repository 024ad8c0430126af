{{- if .Values.backup.enabled }}
{{- $name := include "tidewater.name" . }}
{{- $keeper := printf "%s-origin-0" $name }}
# Both backups. The ledger is read from the volume of the first origin, which keeps it, so the job runs on that
# machine. Copy the backups elsewhere: their volume may be lost with the cluster.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: {{- include "tidewater.labels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          labels:
            {{- include "tidewater.selector" . | nindent 12 }}
            app.kubernetes.io/component: backup
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          securityContext: {{- include "tidewater.podSecurity" . | nindent 12 }}
          affinity:
            podAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - topologyKey: kubernetes.io/hostname
                  labelSelector:
                    matchLabels: { statefulset.kubernetes.io/pod-name: {{ $keeper }} }
          containers:
            - name: backup
              {{- include "tidewater.image" . | nindent 14 }}
              command: [tidewater-backup, /etc/tidewater/origin.toml, /backups]
              env:
                - { name: KEEP_DAYS, value: {{ .Values.backup.keepDays | quote }} }
                - { name: TIDEWATER_NODE__ID, value: {{ $keeper }} }
                - { name: TIDEWATER_ADMIN__LISTEN, value: "{{ $keeper }}.{{ $name }}-nodes:8081" }
                - name: TIDEWATER_ADMIN__TOKEN
                  valueFrom: { secretKeyRef: { name: {{ .Values.secrets.admin }}, key: token } }
                {{- with include "tidewater.storeEnv" . }}{{ . | nindent 16 }}{{ end }}
              securityContext: {{- include "tidewater.containerSecurity" . | nindent 16 }}
              volumeMounts:
                - { name: config, mountPath: /etc/tidewater, readOnly: true }
                - { name: data, mountPath: /var/lib/tidewater }
                - { name: backups, mountPath: /backups }
          volumes:
            - name: config
              configMap: { name: {{ $name }} }
            - name: data
              persistentVolumeClaim: { claimName: data-{{ $keeper }} }
            - name: backups
              persistentVolumeClaim: { claimName: {{ $name }}-backups }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}-backups
  labels: {{- include "tidewater.labels" . | nindent 4 }}
  annotations:
    # Uninstalling the release leaves the backups.
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.origins.storageClass }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests: { storage: {{ .Values.backup.storage }} }
{{- end }}
