{{- $scaling := .Values.edge.autoscaling -}}
{{- if $scaling.enabled -}}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ include "selvage.fullname" . }}-edge
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "edge") | nindent 4 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: {{ include "selvage.fullname" . }}-edge
  {{- $minimum := int $scaling.minReplicas }}
  {{- /* An upgrade during an event keeps its minimum. */}}
  {{- $now := now | unixEpoch | int64 }}
  {{- range include "selvage.events" . | fromJsonArray }}
  {{- if and (le (int64 .from) $now) (lt $now (int64 .until)) }}{{ $minimum = max $minimum (int .minReplicas) }}{{ end }}
  {{- end }}
  minReplicas: {{ $minimum }}
  maxReplicas: {{ $scaling.maxReplicas }}
  metrics:
  {{- with $scaling.cpuPercent }}
  - type: Resource
    resource:
      name: cpu
      target: {type: Utilization, averageUtilization: {{ . }}}
  {{- end }}
  {{- with $scaling.viewers }}
  - type: Pods
    pods:
      metric: {name: {{ $scaling.viewersMetric }}}
      target: {type: AverageValue, averageValue: {{ int64 . | quote }}}
  {{- end }}
  {{- with $scaling.connections }}
  - type: Pods
    pods:
      metric: {name: {{ $scaling.connectionsMetric }}}
      target: {type: AverageValue, averageValue: {{ int64 . | quote }}}
  {{- end }}
  {{- with $scaling.egressBytes }}
  - type: Pods
    pods:
      metric: {name: {{ $scaling.egressMetric }}}
      target: {type: AverageValue, averageValue: {{ int64 . | quote }}}
  {{- end }}
  {{- with $scaling.extraMetrics }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  behavior:
    # Many viewers may join at the same time.
    scaleUp:
      stabilizationWindowSeconds: 0
      policies:
      - {type: Percent, value: 100, periodSeconds: 30}
      - {type: Pods, value: 2, periodSeconds: 30}
      selectPolicy: Max
    # The viewers of each removed edge have to reconnect.
    scaleDown:
      stabilizationWindowSeconds: {{ $scaling.scaleDown.stabilizationSeconds }}
      policies:
      - {type: Pods, value: {{ $scaling.scaleDown.pods }}, periodSeconds: {{ $scaling.scaleDown.periodSeconds }}}
{{- end }}
