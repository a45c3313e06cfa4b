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

{{/* A container that removes the members above origin.replicas, or nothing if there can be none. */}}
{{- define "selvage.retire" -}}
{{- $count := int .Values.origin.replicas -}}
{{- $args := list "cluster" "retire" "--domain" (include "selvage.originsHost" .) "--timeout" (printf "%ds" (int .Values.origin.remove.deadlineSeconds)) -}}
{{- range $ordinal := until $count -}}
{{- $args = concat $args (list (ternary "--origin" "--fallback" (eq $ordinal 0)) (include "selvage.originAddress" (list $ $ordinal))) -}}
{{- end -}}
{{- /* The schema allows seven origins. */ -}}
{{- range $ordinal := untilStep $count 7 1 -}}
{{- $args = append $args (printf "%s-%d" (include "selvage.originName" $) $ordinal) -}}
{{- end -}}
{{- if lt $count 7 }}{{ include "selvage.tool" (list . "retire" $args) }}{{ end -}}
{{- end }}
