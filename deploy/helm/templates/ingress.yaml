{{- if (.Values.ingress).enabled }}
{{- $name := include "tidewater.name" . }}
{{- $host := required "ingress.enabled needs ingress.host" .Values.ingress.host }}
{{- /* HTTP-FLV is one endless response and WebSockets last for hours. Other controllers ignore these. */}}
{{- $streaming := dict
  "nginx.ingress.kubernetes.io/proxy-buffering" "off"
  "nginx.ingress.kubernetes.io/proxy-read-timeout" "3600"
  "nginx.ingress.kubernetes.io/proxy-send-timeout" "3600" }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}-watch
  labels: {{- include "tidewater.labels" . | nindent 4 }}
  annotations: {{- mergeOverwrite $streaming (.Values.ingress.annotations | default dict) | toYaml | nindent 4 }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with .Values.ingress.tlsSecret }}
  tls: [{ hosts: [{{ quote $host }}], secretName: {{ . }} }]
  {{- end }}
  rules:
    - host: {{ quote $host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: { name: {{ $name }}-watch, port: { name: http } }
{{- end }}
