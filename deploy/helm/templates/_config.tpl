{{/* From values to the configuration of a component. Keys are flat, as in "record.s3.region". */}}

{{/* Every key of the type "secret" in docs/reference/configuration.md; a test compares the two. */}}
{{- define "tidewater.secretKeys" -}}
- admin.token
- admin.backup_token
- auth.token_secret
- auth.backup_token_secret
- auth.tx_push_key
- auth.tx_push_backup_key
- auth.tx_play_key
- auth.tx_play_backup_key
- events.store
- export.clickhouse.password
- hooks.secret
- hooks.backup_secret
- record.s3.secret_key
- record.s3.session_token
- room.shop_key
- room.backup_shop_key
- srt.passphrase
- srt.play_passphrase
- webrtc.turn_login
- webrtc.turn_secret
- traces.authorization
{{- end -}}

{{/*
Not empty if a component uses a key of `config` or `secretRefs`. Takes "component" and "key". Transcoders lose whole
sections, because a section without its secrets may be invalid.
*/}}
{{- define "tidewater.uses" -}}
{{- if eq .component "origin" }}yes
{{- else if eq .component "transcoder" }}{{ regexFind `^(node|cluster|admin|transcode|traces|log)\.` .key }}
{{- else if not (regexMatch `^(events\.store|export\.|room\.(backup_)?shop_key|srt\.)` .key) }}yes
{{- end }}
{{- end -}}

{{/* Adds the tree "from" to the flat dict "into", under "prefix". */}}
{{- define "tidewater.flatten" -}}
{{- range $key, $value := .from }}
  {{- if kindIs "map" $value }}
    {{- include "tidewater.flatten" (dict "from" $value "into" $.into "prefix" (printf "%s%s." $.prefix $key)) }}
  {{- else if not (kindIs "invalid" $value) }}
    {{- $_ := set $.into (print $.prefix $key) $value }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* What the chart sets unless `config` does, as YAML. Takes "root", "component", and "given": the keys of `config`. */}}
{{- define "tidewater.defaults" -}}
{{- $name := include "tidewater.name" .root }}
{{- $values := .root.Values }}
{{- $namespace := .root.Release.Namespace }}
node.data: /var/lib/tidewater
node.shutdown_grace: 10s
cluster.listen: "[::]:7400"
cluster.control: {{ include "tidewater.control" .root }}
cluster.ca: /certs/ca.pem
admin.listen: "[::]:8081"
{{- if eq .component "transcoder" }}
node.roles: [transcode]
{{- else }}
{{- /* A node knows neither the names nor the ports of the Services. */}}
{{- $host := get .given "public.host" }}
{{- $push := $host | default (printf "%s-push.%s.svc" $name $namespace) }}
rtmp.advertise: "{{ $push }}:{{ $values.origins.service.port | default 1935 }}"
{{- if ($values.ingress).enabled }}
public.http: "http{{ if $values.ingress.tlsSecret }}s{{ end }}://{{ $values.ingress.host }}"
{{- else if or $host (not (hasKey .given "http.advertise")) }}
{{- $edge := dict }}
{{- include "tidewater.flatten" (dict "from" $values.edges.config "into" $edge "prefix" "") }}
{{- $scheme := or (hasKey .given "http.tls.cert") (hasKey $edge "http.tls.cert") | ternary "https" "http" }}
{{- $port := printf ":%v" ($values.edges.service.port | default 80) }}
{{- if has (print $scheme $port) (list "http:80" "https:443") }}{{ $port = "" }}{{ end }}
public.http: "{{ $scheme }}://{{ $host | default (printf "%s-watch.%s.svc" $name $namespace) }}{{ $port }}"
{{- end }}
{{- end }}
{{- with include "tidewater.webrtcPort" . }}
webrtc.listen: "[::]:{{ . }}"
{{- end }}
{{- if eq .component "origin" }}
node.roles: [control, origin]
cluster.ca_key: /ca/ca.key
cluster.kubernetes.account: {{ $namespace }}/{{ $name }}-edge
rtmp.listen: "[::]:1935"
auth.publish: key
{{- if ($values.srt).enabled }}
srt.listen: "[::]:9000"
{{- end }}
{{- if include "tidewater.apiSecret" .root }}
api.listen: "[::]:8443"
api.tls.cert: /api/tls.crt
api.tls.key: /api/tls.key
{{- end }}
{{- else if ne .component "transcoder" }}
node.roles: [edge]
http.listen: "[::]:8080"
http.drain_delay: 5s
auth.allow_guests: true
{{- end }}
{{- end -}}

{{/* The WebRTC port of a component, if it has one. Takes "root" and "component". */}}
{{- define "tidewater.webrtcPort" -}}
{{- if (.root.Values.webrtc).enabled }}{{ get .root.Values.webrtc (print .component "Port") }}{{ end }}
{{- end -}}

{{/* Name of the Secret with the certificate of the API, if it has one. */}}
{{- define "tidewater.apiSecret" -}}
{{- if (.Values.api).enabled }}{{ .Values.api.tlsSecret }}{{ end }}
{{- end -}}

{{/*
The configuration of a component, as JSON. Takes "root" and "component".
  plain:  key -> value, for the ConfigMap
  inline: key -> value, for the chart's Secret
  files:  key -> name and key of the Secret that holds it, inline ones included
*/}}
{{- define "tidewater.settings" -}}
{{- $values := .root.Values }}
{{- $component := .component }}
{{- $secretKeys := include "tidewater.secretKeys" . | fromYamlArray }}
{{- $given := dict }}
{{- include "tidewater.flatten" (dict "from" $values.config "into" $given "prefix" "") }}
{{- range $key := keys $given }}
  {{- if not (include "tidewater.uses" (dict "component" $component "key" $key)) }}{{ $_ := unset $given $key }}{{ end }}
{{- end }}
{{- include "tidewater.flatten" (dict "from" (include "tidewater.values" . | fromJson).config "into" $given "prefix" "") }}
{{- $plain := include "tidewater.defaults" (dict "root" .root "component" $component "given" $given) | fromYaml }}
{{- range $key, $value := $given }}{{ $_ := set $plain $key $value }}{{ end }}
{{- if and ($values.recorders).count (has $component (list "edge" "recorder")) }}
  {{- $_ := set $plain "record.recorder" (eq $component "recorder") }}
{{- end }}

{{- $files := dict "admin.token" (dict "name" $values.secrets.admin "key" "token") }}
{{- range $key, $ref := $values.secretRefs }}
  {{- if not (has $key $secretKeys) }}
    {{- fail (printf "secretRefs: %s is not a secret key; use one of %s" $key (join ", " $secretKeys)) }}
  {{- else if eq $key "admin.token" }}
    {{- fail "secretRefs: name the Secret of admin.token in secrets.admin" }}
  {{- else if and $ref (include "tidewater.uses" (dict "component" $component "key" $key)) }}
    {{- $_ := set $files $key $ref }}
  {{- end }}
{{- end }}
{{- if $values.secrets.store }}{{ $_ := unset $plain "record.s3.secret_key" }}{{ end }}

{{- $inline := dict }}
{{- range $key := $secretKeys }}
  {{- if and (hasKey $plain $key) (not (hasKey $files $key)) }}
    {{- $value := get $plain $key }}
    {{- $_ := set $inline $key (kindIs "string" $value | ternary $value (toJson $value)) }}
    {{- $name := printf "%s-config" (include "tidewater.name" $.root) }}
    {{- $_ = set $files $key (dict "name" $name "key" (printf "%s.%s" $component $key)) }}
  {{- end }}
  {{- $_ := unset $plain $key }}
{{- end }}
{{- dict "plain" $plain "inline" $inline "files" $files | toJson }}
{{- end -}}

{{/*
A flat dict as TOML. Helm reads every number of a values file as a float, which toToml writes as 20000.0; JSON has
the integer, and its strings and lists are valid TOML.
*/}}
{{- define "tidewater.toml" -}}
{{- range $key, $value := . }}
{{ $key }} = {{ toRawJson $value }}
{{- end }}
{{- end -}}

{{/*
Variables with the secrets, or with secrets.files the names of their files, which images up to 0.1.0 refuse. Takes
"root", and the "files" of tidewater.settings.
*/}}
{{- define "tidewater.secretEnv" -}}
{{- range $key, $ref := .files }}
{{- $name := printf "TIDEWATER_%s" ($key | replace "." "__" | upper) }}
{{- if $.root.Values.secrets.files }}
- { name: {{ $name }}_FILE, value: /secrets/{{ $key }} }
{{- else }}
- { name: {{ $name }}, valueFrom: { secretKeyRef: { name: {{ quote $ref.name }}, key: {{ quote $ref.key }} } } }
{{- end }}
{{- end }}
{{- end -}}

{{/* The volume with those files. The kubelet updates it, unlike a variable, when a Secret changes. */}}
{{- define "tidewater.secretVolume" -}}
- name: secrets
  projected:
    defaultMode: 0440
    sources:
      {{- range $key, $ref := . }}
      - secret: { name: {{ quote $ref.name }}, items: [{ key: {{ quote $ref.key }}, path: {{ $key }} }] }
      {{- end }}
{{- end -}}
