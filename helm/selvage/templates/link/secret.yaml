{{- $name := include "selvage.sharedSecret" . -}}
{{- if and $name (not .Values.linkSecret.existingSecret) (not (lookup "v1" "Secret" .Release.Namespace $name)) -}}
# The secret of links. It is a hook so that Helm creates it once and leaves it alone: a rollback would set an
# object of the release back, or delete it. The weight puts it before the Jobs that use it.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "origin") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-2"
    helm.sh/resource-policy: keep
type: Opaque
stringData:
  secret: {{ randAlphaNum 48 | quote }}
{{- end }}
