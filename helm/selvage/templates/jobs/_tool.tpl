{{/*
One call of the command against the origins, as a container. Takes (list $ name args), and optionally the
Secret with the publish key, which is $(PUBLISH_KEY) in the arguments.
*/}}
{{- define "selvage.tool" -}}
{{- $root := index . 0 -}}
{{- $secret := "" -}}
{{- if gt (len .) 3 }}{{ $secret = index . 3 }}{{ end -}}
- name: {{ index . 1 }}
  image: {{ include "selvage.image" $root | quote }}
  imagePullPolicy: {{ $root.Values.image.pullPolicy }}
  args: {{ toJson (index . 2) }}
  {{- $link := include "selvage.linkEnv" $root | trim }}
  {{- if or $link $secret }}
  env:
  {{- if $secret }}
  - name: PUBLISH_KEY
    valueFrom: {secretKeyRef: {name: {{ $secret }}, key: key}}
  {{- end }}
  {{- with $link }}
  {{- . | nindent 2 }}
  {{- end }}
  {{- end }}
  {{- with include "selvage.linkMounts" $root | trim }}
  volumeMounts: {{- . | nindent 2 }}
  {{- end }}
  resources:
    requests: {cpu: 20m, memory: 32Mi}
    limits: {memory: 128Mi}
  securityContext: {{- toYaml $root.Values.containerSecurityContext | nindent 4 }}
{{- end }}

{{- define "selvage.toolVolumes" -}}
{{- with include "selvage.linkVolumes" (list . "origin") }}
volumes: {{- . }}
{{- end }}
{{- end }}
