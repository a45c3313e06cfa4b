{{- if and .Values.admin.enabled (not .Values.admin.existingSecret) -}}
{{ include "selvage.generatedSecret" (list . (include "selvage.adminSecret" .) .Values.admin.secretKey "origin") }}
{{- end }}
