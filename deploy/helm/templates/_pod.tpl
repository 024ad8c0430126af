{{/* Pods. Unless noted, each template takes "root" and "component": origin, edge, recorder, transcoder or backup. */}}

{{/* The pod options of a component, as JSON: extra* lists are appended, labels merged, anything else replaced. */}}
{{- define "tidewater.options" -}}
{{- $values := .root.Values }}
{{- $own := include "tidewater.values" . | fromJson }}
{{- $options := dict }}
{{- $shared := $values }}
{{- if eq .component "backup" }}
  {{- /* The job must be able to run beside an origin, and needs nothing that is meant for nodes. */}}
  {{- $origin := include "tidewater.options" (dict "root" .root "component" "origin") | fromJson }}
  {{- $shared = merge (pick $origin "nodeSelector" "tolerations" "priorityClassName") (pick $values "podLabels" "podAnnotations") }}
{{- end }}
{{- range $key := list "extraEnv" "extraEnvFrom" "extraVolumes" "extraVolumeMounts" }}
  {{- $_ := set $options $key (concat (get $shared $key | default list) (get $own $key | default list)) }}
{{- end }}
{{- range $key := list "podLabels" "podAnnotations" }}
  {{- $_ := set $options $key (mergeOverwrite (dict) (get $shared $key | default dict) (get $own $key | default dict)) }}
{{- end }}
{{- range $key := list "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" "priorityClassName" }}
  {{- $_ := set $options $key (get (hasKey $own $key | ternary $own $shared) $key) }}
{{- end }}
{{- $_ := set $options "resources" ($own.resources | default dict) }}
{{- toJson $options }}
{{- end -}}

{{/* Labels and annotations of a pod. Also takes "annotations". */}}
{{- define "tidewater.podMetadata" -}}
{{- $options := include "tidewater.options" . | fromJson }}
{{- $labels := include "tidewater.selector" .root | fromYaml }}
{{- $_ := set $labels "app.kubernetes.io/component" .component -}}
labels: {{- merge $labels $options.podLabels | toYaml | nindent 2 }}
{{- with merge (.annotations | default dict) $options.podAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* The fields that the spec of every pod has. */}}
{{- define "tidewater.podBasics" -}}
{{- $options := include "tidewater.options" . | fromJson -}}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  # Otherwise each start walks the whole spool, and makes private files writable by the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- with .root.Values.imagePullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- range $key, $value := pick $options "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The fields that every container has. */}}
{{- define "tidewater.containerBasics" -}}
{{- $image := .root.Values.image }}
{{- $repository := $image.repository }}
{{- $tag := $image.tag | default .root.Chart.AppVersion }}
{{- if eq .component "transcoder" }}
  {{- $own := .root.Values.transcoders.image | default dict }}
  {{- $repository = $own.repository | default $repository }}
  {{- $tag = $own.tag | default (printf "%s-ffmpeg" $tag) }}
{{- end -}}
image: {{ printf "%s:%s" $repository $tag | quote }}
imagePullPolicy: {{ $image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
resources: {{ (include "tidewater.options" . | fromJson).resources | toJson }}
{{- end -}}

{{/* Environment and mounts of a container that reads a node's configuration. Also takes "id", unless it is the pod's. */}}
{{- define "tidewater.nodeInputs" -}}
{{- $values := .root.Values }}
{{- $options := include "tidewater.options" . | fromJson }}
{{- $usesStore := ne .component "transcoder" -}}
env:
  - name: TIDEWATER_NODE__ID
    {{- if .id }}
    value: {{ .id }}
    {{- else }}
    valueFrom: { fieldRef: { fieldPath: metadata.name } }
    {{- end }}
  - { name: TIDEWATER_CLUSTER__CERT, value: /certs/$(TIDEWATER_NODE__ID).pem }
  - { name: TIDEWATER_CLUSTER__KEY, value: /certs/$(TIDEWATER_NODE__ID).key }
  {{- if include "tidewater.webrtcPort" . }}
  - name: HOST_IP
    valueFrom: { fieldRef: { fieldPath: status.hostIP } }
  - name: HOST_NAME
    valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
  - { name: TIDEWATER_WEBRTC__ADVERTISE, value: {{ quote $values.webrtc.advertise }} }
  {{- end }}
  {{- $files := (include "tidewater.settings" . | fromJson).files }}
  {{- include "tidewater.secretEnv" (dict "root" .root "files" $files) | trim | nindent 2 }}
  {{- if and $usesStore $values.secrets.store }}
  # Variables, so that the two halves change together.
  - name: TIDEWATER_RECORD__S3__ACCESS_KEY
    valueFrom: { secretKeyRef: { name: {{ $values.secrets.store }}, key: access_key } }
  - name: TIDEWATER_RECORD__S3__SECRET_KEY
    valueFrom: { secretKeyRef: { name: {{ $values.secrets.store }}, key: secret_key } }
  {{- else if and $usesStore ($values.store).tokenAudience }}
  - { name: TIDEWATER_RECORD__S3__WEB_IDENTITY_TOKEN_FILE, value: /store/token }
  {{- end }}
  {{- with $options.extraEnv }}{{ toYaml . | nindent 2 }}{{ end }}
{{- with $options.extraEnvFrom }}
envFrom: {{- toYaml . | nindent 2 }}
{{- end }}
volumeMounts:
  - { name: config, mountPath: /etc/tidewater, readOnly: true }
  - { name: secrets, mountPath: /secrets, readOnly: true }
  - { name: certs, mountPath: /certs, readOnly: true }
  - { name: data, mountPath: /var/lib/tidewater }
  {{- if eq .component "origin" }}
  - { name: ca, mountPath: /ca, readOnly: true }
  {{- if include "tidewater.apiSecret" .root }}
  - { name: api, mountPath: /api, readOnly: true }
  {{- end }}
  {{- end }}
  {{- if and $usesStore ($values.store).tokenAudience }}
  - { name: store, mountPath: /store, readOnly: true }
  {{- end }}
  {{- with $options.extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end -}}

{{/* The volumes of a node's pod, except a persistent "data". */}}
{{- define "tidewater.nodeVolumes" -}}
{{- $values := .root.Values -}}
- name: config
  configMap: { name: {{ include "tidewater.name" .root }}-config }
{{ include "tidewater.secretVolume" (include "tidewater.settings" . | fromJson).files }}
{{- if eq .component "origin" }}
- name: certs
  secret: { secretName: {{ $values.secrets.certificates }}, defaultMode: 0440 }
- name: ca
  secret: { secretName: {{ $values.secrets.ca }}, defaultMode: 0440 }
{{- with include "tidewater.apiSecret" .root }}
- name: api
  secret: { secretName: {{ . }}, defaultMode: 0440 }
{{- end }}
{{- else }}
- name: certs
  emptyDir: { medium: Memory }
- name: pod
  projected:
    sources:
      - serviceAccountToken: { audience: tidewater, path: token, expirationSeconds: 3600 }
- name: ca
  secret:
    secretName: {{ $values.secrets.certificates }}
    items: [{ key: ca.pem, path: ca.pem }]
{{- end }}
{{- if has .component (list "edge" "transcoder") }}
- name: data
  emptyDir: {}
{{- end }}
{{- if and (ne .component "transcoder") ($values.store).tokenAudience }}
- name: store
  projected:
    sources:
      - serviceAccountToken: { audience: {{ quote $values.store.tokenAudience }}, path: token, expirationSeconds: 3600 }
{{- end }}
{{- with (include "tidewater.options" . | fromJson).extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* The pod template of a node. */}}
{{- define "tidewater.nodePod" -}}
{{- $name := include "tidewater.name" .root }}
{{- $options := include "tidewater.options" . | fromJson }}
{{- $isOrigin := eq .component "origin" }}
{{- $file := printf "/etc/tidewater/%s.toml" .component }}
{{- $checksum := dict "checksum/config" (include "tidewater.settings" . | sha256sum) }}
{{- $peers := include "tidewater.selector" .root | fromYaml | merge (dict "app.kubernetes.io/component" .component) -}}
metadata: {{- include "tidewater.podMetadata" (merge (dict "annotations" $checksum) .) | nindent 2 }}
spec:
  {{- include "tidewater.podBasics" . | nindent 2 }}
  {{- if $isOrigin }}
  # May review the tokens of the other pods.
  serviceAccountName: {{ $name }}-origin
  {{- else }}
  serviceAccountName: {{ $name }}-edge
  automountServiceAccountToken: false
  {{- end }}
  # The drain below, node.shutdown_grace, and a margin.
  terminationGracePeriodSeconds: {{ $isOrigin | ternary 90 60 }}
  {{- with $options.affinity }}
  affinity: {{- toYaml . | nindent 4 }}
  {{- end }}
  topologySpreadConstraints:
    {{- $when := $isOrigin | ternary "DoNotSchedule" "ScheduleAnyway" }}
    {{- $byHost := dict "maxSkew" 1 "topologyKey" "kubernetes.io/hostname" "whenUnsatisfiable" $when }}
    {{- range $options.topologySpreadConstraints | default (list $byHost) }}
    - {{ .labelSelector | empty | ternary (merge (dict "labelSelector" (dict "matchLabels" $peers)) .) . | toJson }}
    {{- end }}
  {{- if not $isOrigin }}
  initContainers:
    # Gets the certificate of this pod from an origin, for the token of the pod. Tries until it has one.
    - name: enrol
      {{- include "tidewater.containerBasics" . | nindent 6 }}
      command:
        - sh
        - -c
        - >-
          until tidewater certs node "$NODE" --dir /certs --replace --join {{ $name }}-enrol:7400
          --pod-token /pod/token --ca /ca/ca.pem; do sleep 2; done
      env:
        - name: NODE
          valueFrom: { fieldRef: { fieldPath: metadata.name } }
      volumeMounts:
        - { name: certs, mountPath: /certs }
        - { name: pod, mountPath: /pod, readOnly: true }
        - { name: ca, mountPath: /ca, readOnly: true }
  {{- end }}
  containers:
    - name: tidewater
      {{- include "tidewater.containerBasics" . | nindent 6 }}
      args: [run, --config, {{ $file }}]
      {{- include "tidewater.nodeInputs" . | nindent 6 }}
      ports:
        {{- if $isOrigin }}
        - { name: rtmp, containerPort: 1935, protocol: TCP }
        - { name: enrol, containerPort: 7400, protocol: TCP }
        {{- if (.root.Values.srt).enabled }}
        - { name: srt, containerPort: 9000, protocol: UDP }
        {{- end }}
        {{- if include "tidewater.apiSecret" .root }}
        - { name: api, containerPort: 8443, protocol: TCP }
        {{- end }}
        {{- else if ne .component "transcoder" }}
        - { name: http, containerPort: 8080, protocol: TCP }
        {{- end }}
        {{- with include "tidewater.webrtcPort" . }}
        - { name: webrtc, containerPort: {{ . }}, hostPort: {{ . }}, protocol: UDP }
        - { name: webrtc-tcp, containerPort: {{ . }}, hostPort: {{ . }}, protocol: TCP }
        {{- end }}
        - { name: cluster, containerPort: 7400, protocol: UDP }
        - { name: admin, containerPort: 8081, protocol: TCP }
      readinessProbe:
        httpGet: { path: /readyz, port: admin }
        periodSeconds: 2
      livenessProbe:
        httpGet: { path: /healthz, port: admin }
        periodSeconds: 10
        failureThreshold: 6
      lifecycle:
        preStop:
          exec:
            # Moves rooms and renditions away, and asks encoders and viewers to connect elsewhere.
            command:
              - sh
              - -c
              - >-
                tidewater cluster drain --config {{ $file }} --set admin.listen=127.0.0.1:8081
                --timeout {{ $isOrigin | ternary "50s" "10s" }} "$TIDEWATER_NODE__ID"; sleep {{ $isOrigin | ternary 10 12 }}
  volumes: {{- include "tidewater.nodeVolumes" . | nindent 4 }}
{{- end -}}
