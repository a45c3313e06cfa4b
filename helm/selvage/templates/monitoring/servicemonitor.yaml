{{- if .Values.monitoring.serviceMonitor.enabled -}}
{{- range $role := prepend (include "selvage.pools" . | splitList " ") "origin" }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "selvage.fullname" $ }}-{{ $role }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "selvage.labels" (list $ $role) | nindent 4 }}
    {{- with $.Values.monitoring.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "selvage.selector" (list $ $role) | nindent 6 }}
      {{- if ne $role "origin" }}
      selvage/service: http
      {{- end }}
  endpoints:
  - port: http
    path: /metrics
    interval: {{ $.Values.monitoring.serviceMonitor.interval }}
    {{- if has $role (list "ingest" "worker") }}
    # The alerts find all edges by this label.
    relabelings:
    - {action: replace, targetLabel: service, replacement: {{ include "selvage.fullname" $ }}-edge-http}
    {{- end }}
{{- end }}
{{- end }}
