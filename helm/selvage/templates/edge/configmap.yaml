{{- range $pool := include "selvage.pools" . | splitList " " }}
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
