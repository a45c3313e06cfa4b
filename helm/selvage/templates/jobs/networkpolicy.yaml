{{- if .Values.networkPolicy.enabled -}}
{{- $name := include "selvage.fullname" . -}}
{{- $isRestricted := .Values.networkPolicy.restrictEgress -}}
# Jobs and tests accept no connections.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-tool
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "tool") | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "selvage.selector" (list . "tool") | nindent 6 }}
  policyTypes:
  - Ingress
  {{- if $isRestricted }}
  - Egress
  egress: {{- include "selvage.dnsEgress" . | nindent 2 }}
  - to:
    - podSelector:
        matchLabels: {{- include "selvage.selector" (list . "origin") | nindent 10 }}
    ports:
    - {protocol: TCP, port: link}
    - {protocol: TCP, port: {{ .Values.admin.port }}}
  # The test writes through an edge, which may be on its node's network.
  - ports:
    - {protocol: TCP, port: {{ .Values.edge.ports.rtmp }}}
  {{- end }}
{{- if $isRestricted }}
{{- $others := dict "kubernetes" (.Values.networkPolicy.apiServerEgress | default list | toYaml | trimPrefix "[]") }}
{{- if .Values.backup.schedule }}{{ $_ := set $others "backup" (include "selvage.bucketEgress" .) }}{{ end }}
{{- range $tool, $rules := $others }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-tool-{{ $tool }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "selvage.labels" (list $ "tool") | nindent 4 }}
spec: {{- include "selvage.toolEgress" (list $ $tool $rules) | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
