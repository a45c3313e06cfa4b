{{- if not .Values.linkSecret.existingSecret -}}
{{ include "selvage.generatedSecret" (list . (include "selvage.sharedSecret" .) "secret" "origin") }}
{{- end }}
