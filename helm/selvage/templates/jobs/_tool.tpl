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

{{/* Labels and annotations of the pod of a Job or a test. Takes (list $ "scale"), and optionally further annotations. */}}
{{- define "selvage.toolMetadata" -}}
{{- $root := index . 0 -}}
{{- $tools := $root.Values.tools -}}
labels: {{- include "selvage.selector" (list $root "tool") | nindent 2 }}
  selvage/tool: {{ index . 1 }}
  {{- with merge (deepCopy ($tools.podLabels | default dict)) $root.Values.commonLabels }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with merge (ternary (last .) dict (gt (len .) 2)) ($tools.podAnnotations | default dict) }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* The spec of a policy that lets one kind of tool reach DNS and these destinations. Takes (list $ "scale" rules). */}}
{{- define "selvage.toolEgress" -}}
podSelector:
  matchLabels: {{- include "selvage.selector" (list (index . 0) "tool") | nindent 4 }}
    selvage/tool: {{ index . 1 }}
policyTypes:
- Egress
egress:
{{ include "selvage.dnsEgress" . }}
{{ index . 2 }}
{{- end }}

{{- define "selvage.bucketEgress" -}}
{{- .Values.backup.egress | default list | toYaml | trimPrefix "[]" -}}
{{- end }}

{{/* The container of a backup or a restore. It ends with its list of mounts. Takes (list $ args). */}}
{{- define "selvage.archiveTool" -}}
{{- $root := index . 0 -}}
{{- $backup := $root.Values.backup -}}
- name: {{ first (index . 1) }}
  image: {{ include "selvage.image" $root | quote }}
  imagePullPolicy: {{ $root.Values.image.pullPolicy }}
  args: {{ toJson (index . 1) }}
  {{- with $backup.envFrom }}
  envFrom: {{ toJson . }}
  {{- end }}
  terminationMessagePolicy: FallbackToLogsOnError
  resources: {{ toJson $backup.resources }}
  securityContext: {{- toYaml $root.Values.containerSecurityContext | nindent 4 }}
  volumeMounts:
  {{- if $backup.existingClaim }}
  - {name: backup, mountPath: /backup}
  {{- end }}
{{- end }}

{{- define "selvage.archiveVolume" -}}
{{- with .Values.backup.existingClaim -}}
- name: backup
  persistentVolumeClaim: {claimName: {{ . }}}
{{- end -}}
{{- end }}
