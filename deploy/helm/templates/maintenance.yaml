{{- if .Values.maintenance }}
{{- $name := include "tidewater.name" . }}
{{- range $i := until (int .Values.origins.count) }}
{{- $id := printf "%s-origin-%d" $name $i }}
{{- $origin := dict "root" $ "component" "origin" "id" $id }}
{{- $hasBackups := and $.Values.backup.enabled (eq $id (include "tidewater.ledgerNode" $)) }}
{{- $metadata := include "tidewater.podMetadata" $origin | fromYaml }}
{{- /* Only the headless Service may select this pod. */}}
{{- $_ := set $metadata.labels "app.kubernetes.io/component" "maintenance" }}
---
# Has the volume and the configuration of a stopped origin, for `cluster restore` and its like.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-maintenance-{{ $i }}
  {{- toYaml $metadata | nindent 2 }}
spec:
  {{- include "tidewater.podBasics" $origin | nindent 2 }}
  # The commands resolve the name of the origin, which has no address while it is stopped.
  hostname: {{ $id }}
  subdomain: {{ $name }}-nodes
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 1
  containers:
    - name: tidewater
      {{- include "tidewater.containerBasics" $origin | nindent 6 }}
      command: [sleep, infinity]
      {{- include "tidewater.nodeInputs" $origin | nindent 6 }}
        {{- if $hasBackups }}
        - { name: backups, mountPath: /backups }
        {{- end }}
  volumes:
    {{- include "tidewater.nodeVolumes" $origin | nindent 4 }}
    - name: data
      persistentVolumeClaim: { claimName: data-{{ $id }} }
    {{- if $hasBackups }}
    - name: backups
      persistentVolumeClaim: { claimName: {{ $name }}-backups }
    {{- end }}
{{- end }}
{{- end }}
