{{- $name := include "selvage.fullname" . -}}
{{- $pools := include "selvage.pools" . | splitList " " -}}
{{- $events := include "selvage.events" . | fromJsonArray -}}
{{- $byJob := include "selvage.scalesByJob" . -}}
{{- if or $byJob $events -}}
{{- $deployments := list -}}
{{- range $pools }}{{ $deployments = append $deployments (printf "%s-%s" $name .) }}{{ end -}}
{{- $verbs := list "get" "patch" -}}
{{- $rules := list (dict "apiGroups" (list "apps") "resources" (list "deployments/scale") "resourceNames" $deployments "verbs" $verbs) -}}
{{- if .Values.edge.autoscaling.enabled -}}
{{- $rules = append $rules (dict "apiGroups" (list "autoscaling") "resources" (list "horizontalpodautoscalers") "resourceNames" (list (print $name "-edge")) "verbs" $verbs) -}}
{{- end -}}
# Only the Jobs below have this account. It can change the number of this release's edges.
{{ include "selvage.kubernetesAccount" (list . (print $name "-scale") $rules) }}
{{- end }}
{{- if $byJob }}
{{- $args := list }}
{{- $restore := list }}
{{- range $pool := $pools }}
{{- $own := include "selvage.scaleArgs" (list $ $pool) | fromJsonArray }}
{{- $args = concat $args $own }}
{{- $live := lookup "apps/v1" "Deployment" $.Release.Namespace (printf "%s-%s" $name $pool) }}
{{- if and $live (ne (dig "metadata" "annotations" "selvage/replicas" "" $live) "job") }}
{{- $restore = concat $restore $own }}
{{- if and (eq $pool "edge") $.Values.edge.autoscaling.enabled }}
{{- $restore = append $restore (printf "--at-least=%s-edge=%d" $name (int $live.spec.replicas)) }}
{{- end }}
{{- end }}
{{- end }}
---
# Sets the number of edges; with autoscaling, it only raises it to the minimum.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "tool") | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec: {{- include "selvage.scaleJob" (list . $args) | nindent 2 }}
{{- with $restore }}
---
# This upgrade takes `replicas` out of the manifest, which leaves one edge. The Job restores the number at once.
# It is no hook, because with --wait a hook would start only after all origins were replaced.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore-{{ $.Release.Revision }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "selvage.labels" (list $ "tool") | nindent 4 }}
spec:
  ttlSecondsAfterFinished: 600
  {{- include "selvage.scaleJob" (list $ .) | nindent 2 }}
{{- end }}
{{- end }}
{{- range $index, $event := $events }}
{{- range $end := list "from" "until" }}
---
# Sets the autoscaler's minimum. The command compares the times itself, so a run in another year changes nothing.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-{{ $end }}-{{ $index }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "selvage.labels" (list $ "tool") | nindent 4 }}
spec:
  {{- /* The first whole minute that is not before the time. */}}
  schedule: {{ dateInZone "4 15 2 1 *" (add (index $event $end | int64) 59) "UTC" | quote }}
  timeZone: Etc/UTC
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec: {{- include "selvage.scaleJob" (list $ (include "selvage.scaleArgs" (list $ "edge") | fromJsonArray)) | nindent 6 }}
{{- end }}
{{- end }}
