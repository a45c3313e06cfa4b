{{/* The Secret with the link secret. */}}
{{- define "selvage.sharedSecret" -}}
{{- .Values.linkSecret.existingSecret | default (printf "%s-link-secret" (include "selvage.fullname" .)) -}}
{{- end }}

{{/* The Secret with the admin token, or nothing if there are no admin ports. */}}
{{- define "selvage.adminSecret" -}}
{{- if .Values.admin.enabled -}}
{{- .Values.admin.existingSecret | default (printf "%s-admin-token" (include "selvage.fullname" .)) -}}
{{- end -}}
{{- end }}

{{/* A Secret whose entry gets a random value once, and then keeps it. Takes (list $ name entry role). */}}
{{- define "selvage.generatedSecret" -}}
{{- $root := index . 0 -}}
{{- $name := index . 1 -}}
{{- $entry := index . 2 -}}
{{- $labels := include "selvage.labels" (list $root (index . 3)) -}}
{{- if eq (include "selvage.installed" $root | fromYaml).state "unknown" -}}
{{- $job := include "selvage.kubernetesJob" (list $root $name (list "fill-secret" $name "--entry" $entry)) -}}
# Without a cluster the chart cannot see the value, and each rendering would draw another one. So a Job fills this Secret once.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ $root.Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
---
{{ include "selvage.kubernetesAccount" (list $root $name (list (dict "apiGroups" (list "") "resources" (list "secrets") "resourceNames" (list $name) "verbs" (list "get" "patch")))) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  # The pod of a Job cannot be changed, so another one needs another name.
  name: {{ $name }}-{{ sha256sum $job | trunc 6 }}
  namespace: {{ $root.Release.Namespace }}
  labels: {{- include "selvage.labels" (list $root "tool") | nindent 4 }}
spec: {{- $job | nindent 2 }}
{{- else if not (lookup "v1" "Secret" $root.Release.Namespace $name) -}}
# This Secret is a hook so that Helm creates it once and leaves it alone: a rollback would set an object of the
# release back, or delete it. The weight puts it before the Jobs that use it.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ $root.Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-2"
    helm.sh/resource-policy: keep
type: Opaque
stringData:
  {{ $entry }}: {{ randAlphaNum 32 | quote }}
{{- end }}
{{- end }}
