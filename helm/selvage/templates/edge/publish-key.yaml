{{- if and (include "selvage.publishKey" .) (not .Values.access.existingSecret) -}}
{{ include "selvage.generatedSecret" (list . (include "selvage.publishKey" .) "key" "edge") }}
{{- end }}
