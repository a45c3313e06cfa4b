{{- if .Values.networkPolicy.enabled -}}
{{- range $pool := include "selvage.pools" . | splitList " " }}
{{- $edge := include "selvage.pool" (list $ $pool) | fromJson }}
{{- with and (not $edge.hostNetwork) $ }}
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
  {{- if or (ne $pool "worker") $edge.srtPorts .Values.networkPolicy.monitoringFrom }}
  ingress:
  {{- end }}
  {{- with $edge.srtPorts }}
  # SRT encoders, from anywhere.
  - ports:
    {{- range . }}
    - {protocol: UDP, port: {{ . }}}
    {{- end }}
  {{- end }}
  {{- if ne $pool "worker" }}
  # Clients, from anywhere.
  - ports:
    - {protocol: TCP, port: {{ .Values.edge.ports.rtmp }}}
    {{- if .Values.edge.tls.enabled }}
    - {protocol: TCP, port: {{ .Values.edge.ports.rtmps }}}
    {{- end }}
    {{- if include "selvage.hasUdp" .Values.edge }}
    - {protocol: UDP, port: {{ .Values.edge.ports.rtmp }}}
    {{- end }}
  {{- end }}
  {{- with and (eq $pool "edge") .Values.admin.service.from }}
  - from: {{- toYaml . | nindent 4 }}
    ports:
    - {protocol: TCP, port: admin}
  {{- end }}
  {{- with .Values.networkPolicy.monitoringFrom }}
  - from: {{- toYaml . | nindent 4 }}
    ports:
    - {protocol: TCP, port: http}
  {{- end }}
  {{- if .Values.networkPolicy.restrictEgress }}
  egress: {{- include "selvage.egress" . | nindent 2 }}
  {{- if eq $pool "worker" }}
  {{- with .Values.workers.egress }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- end }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
