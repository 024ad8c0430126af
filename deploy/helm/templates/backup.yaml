{{- if .Values.backup.enabled }}
{{- $name := include "tidewater.name" . }}
{{- $pod := dict "root" . "component" "backup" }}
{{- $options := include "tidewater.options" $pod | fromJson }}
{{- $keeper := include "tidewater.ledgerNode" . }}
{{- $origin := include "tidewater.settings" (dict "root" . "component" "origin") | fromJson }}
{{- /* A store in an existing Secret is taken for PostgreSQL, which the job does not back up. */}}
{{- $isSqlite := or (not (hasKey $origin.files "events.store")) (hasPrefix "sqlite" (get $origin.inline "events.store")) }}
{{- $hasLedger := and $isSqlite (ne (toString .Values.backup.ledger) "false") }}
{{- $files := pick $origin.files "admin.token" ($hasLedger | ternary "events.store" "") }}
# A SQLite ledger is read from the volume of the origin that keeps it, so the job runs on that machine; that also lets
# one maintenance pod mount both volumes. Copy the backups elsewhere: their volume may be lost with the cluster.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: {{- include "tidewater.labels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  suspend: {{ .Values.maintenance | default false }}
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata: {{- include "tidewater.podMetadata" $pod | nindent 10 }}
        spec:
          {{- include "tidewater.podBasics" $pod | nindent 10 }}
          restartPolicy: Never
          automountServiceAccountToken: false
          affinity:
            podAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - topologyKey: kubernetes.io/hostname
                  labelSelector:
                    matchLabels: { statefulset.kubernetes.io/pod-name: {{ $keeper }} }
          containers:
            - name: backup
              {{- include "tidewater.containerBasics" $pod | nindent 14 }}
              command: [tidewater-backup, /etc/tidewater/backup.toml, /backups]
              env:
                - { name: KEEP_DAYS, value: {{ .Values.backup.keepDays | quote }} }
                - { name: BACKUPS, value: control{{ if $hasLedger }} events{{ end }} }
                {{- include "tidewater.secretEnv" (dict "root" . "files" $files) | trim | nindent 16 }}
                {{- with $options.extraEnv }}{{ toYaml . | nindent 16 }}{{ end }}
              {{- with $options.extraEnvFrom }}
              envFrom: {{- toYaml . | nindent 16 }}
              {{- end }}
              volumeMounts:
                - { name: config, mountPath: /etc/tidewater, readOnly: true }
                - { name: secrets, mountPath: /secrets, readOnly: true }
                - { name: backups, mountPath: /backups }
                {{- if $hasLedger }}
                - { name: data, mountPath: /var/lib/tidewater }
                {{- end }}
                {{- with $options.extraVolumeMounts }}{{ toYaml . | nindent 16 }}{{ end }}
          volumes:
            - name: config
              configMap: { name: {{ $name }}-config }
            {{- include "tidewater.secretVolume" $files | nindent 12 }}
            {{- if $hasLedger }}
            - name: data
              persistentVolumeClaim: { claimName: data-{{ $keeper }} }
            {{- end }}
            {{- with $options.extraVolumes }}{{ toYaml . | nindent 12 }}{{ end }}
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
