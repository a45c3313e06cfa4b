{{- if .Values.monitoring.prometheusRule.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "selvage.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "monitoring") | nindent 4 }}
    {{- with .Values.monitoring.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- $words := dict "NAMESPACE" .Release.Namespace "FULLNAME" (include "selvage.fullname" .) "MAJORITY" (add1 (div .Values.origin.replicas 2) | toString) "ORIGIN_MEMORY" (include "selvage.limitBytes" (list .Values.origin.resources "memory")) "EDGE_MEMORY" (include "selvage.limitBytes" (list .Values.edge.resources "memory")) }}
{{- $_ := set $words "INGEST_MEMORY" (include "selvage.limitBytes" (list (.Values.edge.ingest.resources | default .Values.edge.resources) "memory")) }}
{{- $rules := .Files.Get "monitoring/rules.yaml" -}}
{{- range $word, $meaning := $words }}
{{- $rules = replace $word $meaning $rules }}
{{- end }}
spec: {{- $rules | nindent 2 }}
{{- end }}
