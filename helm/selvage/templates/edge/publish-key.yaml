{{- $name := include "selvage.publishKey" . -}}
{{- $isOwn := and $name (not .Values.access.existingSecret) -}}
{{- if and $isOwn (eq (include "selvage.installed" . | fromYaml).state "unknown") -}}
{{- $job := include "selvage.kubernetesJob" (list . $name (list "fill-secret" $name)) -}}
# Without a cluster the chart cannot see the key, and each rendering would draw another one. So a Job fills this Secret once.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "edge") | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
---
{{ include "selvage.kubernetesAccount" (list . $name (list (dict "apiGroups" (list "") "resources" (list "secrets") "resourceNames" (list $name) "verbs" (list "get" "patch")))) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  # The pod of a Job cannot be changed, so another one needs another name.
  name: {{ $name }}-{{ sha256sum $job | trunc 6 }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "tool") | nindent 4 }}
spec: {{- $job | nindent 2 }}
{{- else if and $isOwn (not (lookup "v1" "Secret" .Release.Namespace $name)) -}}
# The key of publishers. It is a hook so that Helm creates it once and leaves it alone: an object of the
# release would be set back by a rollback.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "edge") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-2"
    helm.sh/resource-policy: keep
type: Opaque
stringData:
  key: {{ randAlphaNum 32 | quote }}
{{- end }}
