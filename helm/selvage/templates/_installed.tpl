{{/*
What is installed, as YAML. `state` is one of:
  running   the release has workloads; `linkSecret` is their mode, and `isReplaced` says that all pods have that mode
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
isReplaced: {{ eq (dig "status" "updatedReplicas" 0 $found | int) (dig "status" "replicas" -1 $found | int) }}
{{- /* A cluster answers with a list even if it is empty. */ -}}
{{- else if lookup "apps/v1" "StatefulSet" .Release.Namespace "" -}}
{state: new, linkSecret: required}
{{- else -}}
{state: unknown, linkSecret: required}
{{- end -}}
{{- end }}

{{/*
required or optional. Pods without the secret cannot connect to pods that require it, so a release that an earlier chart has
installed with the mode `disabled` gets there in two upgrades.
*/}}
{{- define "selvage.secretMode" -}}
{{- $installed := include "selvage.installed" . | fromYaml -}}
{{- if ne .Values.linkSecret.mode "auto" -}}
{{ .Values.linkSecret.mode }}
{{- else if or (eq $installed.linkSecret "required") (and (eq $installed.linkSecret "optional") $installed.isReplaced) -}}
required
{{- else -}}
optional
{{- end -}}
{{- end }}

{{/* The annotation in which the workloads record their mode. A rollback sets it back, too. */}}
{{- define "selvage.recorded" -}}
selvage/link-secret: {{ include "selvage.secretMode" . }}
{{- end }}
