{{- $backup := .Values.backup -}}
{{- if $backup.schedule -}}
{{- $name := include "selvage.fullname" . -}}
{{- $flags := list "--admin" (printf "%s-origin-admin.%s.svc.%s:%v" $name .Release.Namespace .Values.clusterDomain .Values.admin.port) "--token-file" "/etc/selvage/admin/token" -}}
# The admin ports of the origins that are ready. They require the admin token.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-origin-admin
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "backup") | nindent 4 }}
spec:
  selector: {{- include "selvage.selector" (list . "origin") | nindent 4 }}
  ports:
  - {name: admin, port: {{ .Values.admin.port }}, targetPort: admin, protocol: TCP}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "tool") | nindent 4 }}
spec:
  schedule: {{ quote $backup.schedule }}
  timeZone: {{ quote $backup.timeZone }}
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata: {{- include "selvage.toolMetadata" (list . "backup") | nindent 10 }}
        spec:
          {{- include "selvage.podBase" . | nindent 10 }}
          {{- include "selvage.nodes" .Values.origin | nindent 10 }}
          restartPolicy: Never
          containers:
          {{- include "selvage.archiveTool" (list . (concat (list "backup" $backup.to) $flags ($backup.extraArgs | default list))) | nindent 10 }}
            - {name: admin, mountPath: /etc/selvage/admin, readOnly: true}
          volumes:
          {{- include "selvage.archiveVolume" . | nindent 10 }}
          - name: admin
            secret:
              secretName: {{ include "selvage.adminSecret" . }}
              defaultMode: 0440
              items: [{key: {{ .Values.admin.secretKey }}, path: token}]
{{- end }}
