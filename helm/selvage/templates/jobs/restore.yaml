{{- $backup := .Values.backup -}}
{{- if and $backup.restoreFrom .Release.IsInstall -}}
{{- $name := include "selvage.fullname" . -}}
{{- $claim := printf "data-%s-0" (include "selvage.originName" .) -}}
{{- $secret := include "selvage.adminSecret" . -}}
{{- $token := ternary (list "--token-file" "/etc/selvage/admin/token") list (ne $secret "") -}}
{{- if eq (include "selvage.installed" . | fromYaml).state "unknown" -}}
{{- fail "backup.restoreFrom needs helm install with a cluster: without one, the chart cannot see whether the origins have volumes already." -}}
{{- end -}}
{{- range $ordinal := until 7 -}}
{{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" (include "selvage.originName" $) $ordinal) -}}
{{- fail (printf "backup.restoreFrom needs new volumes, but the claim %s exists. If you no longer need its data: kubectl -n %s delete --ignore-not-found job/%s-from-backup pvc/%s" .metadata.name $.Release.Namespace $name .metadata.name) -}}
{{- end -}}
{{- end -}}
# The first origin's volume, which the StatefulSet takes by its name. Helm's default policy would delete a claim of this name.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.selector" (list . "origin") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-delete-policy: hook-failed
    {{- with .Values.origin.persistence.annotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec: {{- include "selvage.claimSpec" .Values.origin.persistence | nindent 2 }}
{{- if and .Values.networkPolicy.enabled .Values.networkPolicy.restrictEgress }}
---
# The release's policies do not exist yet.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-from-backup
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "tool") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec: {{- include "selvage.toolEgress" (list . "restore" (include "selvage.bucketEgress" .)) | nindent 2 }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-from-backup
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "tool") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata: {{- include "selvage.toolMetadata" (list . "restore") | nindent 6 }}
    spec:
      {{- /* An account that the chart creates does not exist yet. */}}
      serviceAccountName: {{ ternary "default" (include "selvage.serviceAccount" .) .Values.serviceAccount.create }}
      automountServiceAccountToken: false
      {{- include "selvage.podCommon" . | nindent 6 }}
      {{- include "selvage.nodes" .Values.origin | nindent 6 }}
      restartPolicy: Never
      containers:
      {{- include "selvage.archiveTool" (list . (concat (list "restore" $backup.restoreFrom "--origin-data" "/var/lib/selvage") $token ($backup.restoreArgs | default list))) | nindent 6 }}
        - {name: data, mountPath: /var/lib/selvage}
        {{- if $secret }}
        - {name: admin, mountPath: /etc/selvage/admin, readOnly: true}
        {{- end }}
      volumes:
      {{- include "selvage.archiveVolume" . | nindent 6 }}
      - name: data
        persistentVolumeClaim: {claimName: {{ $claim }}}
      {{- if $secret }}
      - name: admin
        secret:
          secretName: {{ $secret }}
          defaultMode: 0440
          items: [{key: {{ .Values.admin.secretKey }}, path: token}]
      {{- end }}
{{- end }}
