{{- if and .Values.networkPolicy.enabled (not .Values.edge.hostNetwork) -}}
{{- range $pool := include "selvage.pools" . | splitList " " }}
{{- with $ }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "selvage.fullname" . }}-{{ $pool }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . $pool) | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "selvage.selector" (list . $pool) | nindent 6 }}
  policyTypes:
  - Ingress
  {{- if .Values.networkPolicy.restrictEgress }}
  - Egress
  {{- end }}
  ingress:
  # Clients, from anywhere.
  - ports:
    - {protocol: TCP, port: {{ .Values.edge.ports.rtmp }}}
    {{- if .Values.edge.tls.enabled }}
    - {protocol: TCP, port: {{ .Values.edge.ports.rtmps }}}
    {{- end }}
    {{- if .Values.edge.rtmfp.enabled }}
    - {protocol: UDP, port: {{ .Values.edge.ports.rtmp }}}
    {{- end }}
  {{- with .Values.networkPolicy.monitoringFrom }}
  - from: {{- toYaml . | nindent 4 }}
    ports:
    - {protocol: TCP, port: http}
  {{- end }}
  {{- if .Values.networkPolicy.restrictEgress }}
  egress: {{- include "selvage.egress" . | nindent 2 }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
