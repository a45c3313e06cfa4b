{{- if and (include "selvage.retire" .) (ne (include "selvage.installed" . | fromYaml).state "unknown") -}}
# A rollback renders nothing and runs the hooks of its target. So every revision carries this hook, which removes the
# members that the revision has no pods for. The second run finds an origin that joined after the first.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "selvage.fullname" . }}-retire
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "tool") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-rollback,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # The command retries by itself. Its failed pod stays, with the reason in its log.
  backoffLimit: 0
  activeDeadlineSeconds: {{ add .Values.origin.remove.deadlineSeconds 120 }}
  template:
    metadata: {{- include "selvage.toolMetadata" (list . "retire") | nindent 6 }}
    spec:
      {{- include "selvage.podBase" . | nindent 6 }}
      {{- include "selvage.nodes" .Values.origin | nindent 6 }}
      restartPolicy: Never
      containers:
      {{- include "selvage.retire" . | nindent 6 }}
      {{- include "selvage.toolVolumes" . | nindent 6 }}
{{- end }}
