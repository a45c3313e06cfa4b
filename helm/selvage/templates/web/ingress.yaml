{{- $web := .Values.web -}}
{{- $name := include "selvage.fullname" . -}}
{{- $port := first .Values.edge.service.tcp.rtmpPorts -}}
{{- with $web.ingress -}}
{{- if .enabled -}}
{{- /* Requests for HLS wait for the next part, and responses with FLV never end. */ -}}
{{- $nginx := dict -}}
{{- range $key, $value := dict "proxy-buffering" "off" "proxy-request-buffering" "off" "proxy-read-timeout" "3600" "proxy-send-timeout" "3600" -}}
{{- $_ := set $nginx (print "nginx.ingress.kubernetes.io/" $key) $value -}}
{{- end -}}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "selvage.labels" (list $ "edge") | nindent 4 }}
  annotations: {{- mergeOverwrite $nginx (.annotations | default dict) | toYaml | nindent 4 }}
spec:
  {{- with .className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with .tlsSecret }}
  tls:
  - {hosts: [{{ quote $web.host }}], secretName: {{ . }}}
  {{- end }}
  rules:
  - host: {{ quote $web.host }}
    http:
      paths:
      - path: /
        pathType: Prefix
        backend:
          service: {name: {{ $name }}-edge, port: {number: {{ $port }}}}
{{- end }}
{{- end }}
{{- with $web.httpRoute }}
{{- if .enabled }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "selvage.labels" (list $ "edge") | nindent 4 }}
spec:
  parentRefs: {{ toJson .parentRefs }}
  hostnames: [{{ quote $web.host }}]
  rules:
  - backendRefs:
    - {name: {{ $name }}-edge, port: {{ $port }}}
    # No timeout: requests for HLS wait for the next part, and responses with FLV never end.
    timeouts: {request: 0s}
{{- end }}
{{- end }}
