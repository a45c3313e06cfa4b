{{- range $pool := include "selvage.pools" . | splitList " " }}
{{- with $ }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "selvage.fullname" . }}-{{ $pool }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . $pool) | nindent 4 }}
spec:
  maxUnavailable: {{ (include "selvage.pool" (list . $pool) | fromJson).maxUnavailable }}
  # An edge that is not ready has no clients.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "selvage.selector" (list . $pool) | nindent 6 }}
{{- end }}
{{- end }}
