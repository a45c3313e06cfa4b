{{/*
Settings that are strict in new installations, while upgrades keep what the release has. The workloads record
them in annotations, which a rollback sets back, too.
*/}}

{{/*
What is installed, as YAML. `state` is one of:
  running   the release has workloads; `linkSecret` and `trustLoopback` are their settings
  new       it has none
  unknown   the chart is rendered without a cluster, as by `helm template` and Argo CD
.Release.IsInstall cannot tell these apart: it is always true without a cluster.
*/}}
{{- define "selvage.installed" -}}
{{- $found := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "selvage.originName" .) -}}
{{- /* The StatefulSet is missing while its volumes are resized. */ -}}
{{- $found = or $found (lookup "apps/v1" "Deployment" .Release.Namespace (printf "%s-edge" (include "selvage.fullname" .))) -}}
{{- if $found -}}
state: running
linkSecret: {{ index $found.metadata.annotations "selvage/link-secret" | required "upgrade to the previous version of the chart first." }}
trustLoopback: {{ index $found.metadata.annotations "selvage/trust-loopback" | quote }}
{{- /* A cluster answers with a list even if it is empty. */ -}}
{{- else if lookup "apps/v1" "StatefulSet" .Release.Namespace "" -}}
{state: new, linkSecret: required, trustLoopback: "false"}
{{- else -}}
{state: unknown, linkSecret: disabled, trustLoopback: "true"}
{{- end -}}
{{- end }}

{{/* required, optional or disabled. */}}
{{- define "selvage.secretMode" -}}
{{- $mode := .Values.linkSecret.mode -}}
{{- if eq $mode "auto" }}{{ (include "selvage.installed" . | fromYaml).linkSecret }}{{ else }}{{ $mode }}{{ end -}}
{{- end }}

{{/* "true" or "false". */}}
{{- define "selvage.trustLoopback" -}}
{{- $value := .Values.access.trustLoopback -}}
{{- $value = dig "trust_loopback" $value (.Values.edge.config.access | default dict) | toString -}}
{{- if eq $value "auto" }}{{ (include "selvage.installed" . | fromYaml).trustLoopback }}{{ else }}{{ $value }}{{ end -}}
{{- end }}

{{- define "selvage.recorded" -}}
selvage/link-secret: {{ include "selvage.secretMode" . }}
selvage/trust-loopback: {{ include "selvage.trustLoopback" . | quote }}
{{- end }}

{{/* The Secret with the link secret, or nothing if links use none. */}}
{{- define "selvage.sharedSecret" -}}
{{- if ne (include "selvage.secretMode" .) "disabled" -}}
{{- .Values.linkSecret.existingSecret | default (printf "%s-link-secret" (include "selvage.fullname" .)) -}}
{{- end -}}
{{- end }}
