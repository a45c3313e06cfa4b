{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "selvage.originName" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "origin") | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "selvage.selector" (list . "origin") | nindent 6 }}
  policyTypes:
  - Ingress
  {{- if .Values.networkPolicy.restrictEgress }}
  - Egress
  {{- end }}
  ingress:
  - from:
    {{- range concat (include "selvage.pools" . | splitList " ") (list "origin" "tool") }}
    - podSelector:
        matchLabels: {{- include "selvage.selector" (list $ .) | nindent 10 }}
    {{- end }}
    {{- if .Values.edge.hostNetwork }}
    {{- range .Values.networkPolicy.nodeCIDRs }}
    - ipBlock: {cidr: {{ . | quote }}}
    {{- end }}
    {{- end }}
    ports:
    - {protocol: TCP, port: link}
  {{- if include "selvage.adminIsOpen" (list . "origin") }}
  - from:
    - podSelector:
        matchLabels: {{- include "selvage.selector" (list . "tool") | nindent 10 }}
          selvage/tool: backup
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
  {{- end }}
{{- end }}
