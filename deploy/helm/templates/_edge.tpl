{{/* The pod of a node with the role edge. Takes "root", and "component": edge or recorder. */}}
{{- define "tidewater.edgePod" -}}
{{- $component := .component }}
{{- $isRecorder := eq $component "recorder" }}
{{- with .root }}
{{- $name := include "tidewater.name" . -}}
metadata:
  labels: &pods
    {{- include "tidewater.selector" . | nindent 4 }}
    app.kubernetes.io/component: {{ $component }}
  annotations:
    checksum/config: {{ include (print .Template.BasePath "/config.yaml") . | sha256sum }}
spec:
  serviceAccountName: {{ $name }}-edge
  automountServiceAccountToken: false
  # The drain below, node.shutdown_grace with http.drain_delay in it, and a margin.
  terminationGracePeriodSeconds: 60
  securityContext: {{- include "tidewater.podSecurity" . | nindent 4 }}
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: kubernetes.io/hostname
      whenUnsatisfiable: ScheduleAnyway
      labelSelector: { matchLabels: *pods }
  initContainers:
    # Gets the certificate of this pod from an origin, for the token of the pod. Tries until it has one.
    - name: enrol
      {{- include "tidewater.image" . | nindent 6 }}
      command:
        - sh
        - -c
        - >-
          until tidewater certs node "$NODE" --dir /certs --replace --join {{ $name }}-enrol:7400
          --pod-token /pod/token --ca /ca/ca.pem; do sleep 2; done
      env:
        - name: NODE
          valueFrom: { fieldRef: { fieldPath: metadata.name } }
      securityContext: {{- include "tidewater.containerSecurity" . | nindent 8 }}
      volumeMounts:
        - { name: certs, mountPath: /certs }
        - { name: pod, mountPath: /pod, readOnly: true }
        - { name: ca, mountPath: /ca, readOnly: true }
  containers:
    - name: tidewater
      {{- include "tidewater.image" . | nindent 6 }}
      args: [run, --config, /etc/tidewater/{{ $component }}.toml]
      {{- include "tidewater.node" . | nindent 6 }}
      ports:
        - { name: http, containerPort: 8080, protocol: TCP }
        - { name: cluster, containerPort: 7400, protocol: UDP }
        - { name: admin, containerPort: 8081, protocol: TCP }
      lifecycle:
        preStop:
          exec:
            # Sends viewers elsewhere, room by room over ten seconds.
            command:
              - sh
              - -c
              - tidewater cluster drain --config /etc/tidewater/{{ $component }}.toml --timeout 10s "$TIDEWATER_NODE__ID"; sleep 12
      resources: {{- toYaml ($isRecorder | ternary .Values.recorders .Values.edges).resources | nindent 8 }}
      volumeMounts:
        - { name: config, mountPath: /etc/tidewater, readOnly: true }
        - { name: certs, mountPath: /certs, readOnly: true }
        - { name: data, mountPath: /var/lib/tidewater }
        {{- with include "tidewater.storeMount" . }}{{ . | nindent 8 }}{{ end }}
  volumes:
    {{- with include "tidewater.storeVolume" . }}{{ . | nindent 4 }}{{ end }}
    - name: config
      configMap: { name: {{ $name }} }
    - name: certs
      emptyDir: { medium: Memory }
    {{- if not $isRecorder }}
    - name: data
      emptyDir: {}
    {{- end }}
    - name: pod
      projected:
        sources:
          - serviceAccountToken: { audience: tidewater, path: token, expirationSeconds: 3600 }
    - name: ca
      secret:
        secretName: {{ .Values.secrets.certificates }}
        items: [{ key: ca.pem, path: ca.pem }]
{{- end }}
{{- end -}}
