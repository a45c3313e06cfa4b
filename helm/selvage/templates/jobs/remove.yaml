{{- $members := .Values.origin.remove.members -}}
{{- if $members -}}
# Removes members from the cluster before the upgrade deletes their pods. A pod that is restarted or
# rescheduled stays a member.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "selvage.fullname" . }}-remove
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "tool") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  activeDeadlineSeconds: {{ .Values.origin.remove.deadlineSeconds }}
  template:
    metadata: {{- include "selvage.toolMetadata" (list . "remove") | nindent 6 }}
    spec:
      {{- include "selvage.podBase" . | nindent 6 }}
      {{- include "selvage.nodes" .Values.origin | nindent 6 }}
      restartPolicy: Never
      # In one step: going from three to one via two voters, neither of the two could fail.
      # Members that an earlier attempt has removed cause no error.
      initContainers:
      {{- $names := list }}
      {{- range $member := $members }}
      {{- $names = append $names (toString $member) }}
      {{- end }}
      {{- include "selvage.tool" (list $ "remove" (concat (list "cluster" "remove" "--origin" (printf "%s:%v" (include "selvage.originsHost" $) $.Values.origin.port)) $names)) | nindent 6 }}
      containers:
      {{- /* In case the list names other members than those that lose their pods. */}}
      {{- include "selvage.retire" . | nindent 6 }}
      {{- include "selvage.tool" (list . "status" (list "cluster" "status" "--origin" (printf "%s:%v" (include "selvage.originsHost" .) .Values.origin.port))) | nindent 6 }}
      {{- include "selvage.toolVolumes" . | nindent 6 }}
{{- end }}
