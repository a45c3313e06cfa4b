{{- range $pool := without (include "selvage.pools" . | splitList " ") "ingest" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "selvage.fullname" $ }}-{{ $pool }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "selvage.labels" (list $ $pool) | nindent 4 }}
data:
  edge.toml: |
    {{- include "selvage.poolConfig" (list $ $pool) | trim | nindent 4 }}
{{- end }}
