{{- /*
Before an upgrade changes anything, each workload whose settings change runs `--check` in a copy of its new pod. The
configuration comes from an annotation, because its ConfigMap does not exist yet.
Without a cluster, every workload is checked. Argo CD runs these hooks before each sync, also before the first one.
*/ -}}
{{- $state := (include "selvage.installed" . | fromYaml).state -}}
{{- $isUnknown := eq $state "unknown" -}}
{{- if and .Values.tools.checkConfig (ne $state "new") -}}
{{- $isGenerated := dict "link-secret" (not .Values.linkSecret.existingSecret) "admin" (not .Values.admin.existingSecret) -}}
{{- $configs := dict -}}
{{- $workloads := list -}}
{{- range $file := list "edge/configmap" "edge/deployment" "origin/configmap" "origin/statefulset" -}}
{{- range $text := include (printf "%s/%s.yaml" $.Template.BasePath $file) $ | splitList "\n---\n" -}}
{{- with fromYaml $text -}}
{{- if eq .kind "ConfigMap" }}{{ $_ := set $configs .metadata.name .data }}{{ else }}{{ $workloads = append $workloads . }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range $workload := $workloads -}}
{{- $name := $workload.metadata.name -}}
{{- if not $isUnknown }}{{ include "selvage.refuseMissing" (list $ $workload) }}{{ end -}}
{{- $live := lookup "apps/v1" $workload.kind $.Release.Namespace $name -}}
{{- if ne (index $workload.metadata.annotations "selvage/settings") (dig "metadata" "annotations" "selvage/settings" "" $live) -}}
{{- $pod := $workload.spec.template.spec -}}
{{- $container := first $pod.containers -}}
{{- $data := index $configs (first $pod.volumes).configMap.name -}}
{{- $file := keys $data | first -}}
{{- $config := index $data $file -}}
{{- /* The only origin of a cluster takes its number from its name. */ -}}
{{- $env := prepend (rest $container.env) (dict "name" "SELVAGE_ID" "value" (print $name "-0")) -}}
{{- $volumes := list -}}
{{- range $pod.volumes -}}
{{- if eq .name "config" -}}
{{- $item := dict "path" $file "fieldRef" (dict "fieldPath" "metadata.annotations['selvage/config']") -}}
{{- $volumes = append $volumes (dict "name" .name "downwardAPI" (dict "items" (list $item))) -}}
{{- /* Without a cluster, Jobs fill the chart's Secrets only after the check. Any long text can stand in for them. */ -}}
{{- else if and $isUnknown (index $isGenerated .name) -}}
{{- $item := dict "path" (first .secret.items).path "fieldRef" (dict "fieldPath" "metadata.uid") -}}
{{- $volumes = append $volumes (dict "name" .name "downwardAPI" (dict "items" (list $item))) -}}
{{- /* A claim may be attached to another node. */ -}}
{{- else if or .persistentVolumeClaim .ephemeral -}}
{{- $volumes = append $volumes (dict "name" .name "emptyDir" dict) -}}
{{- else -}}
{{- $volumes = append $volumes . -}}
{{- end -}}
{{- /* Without a cluster, a Job creates the publish key only after the check. */ -}}
{{- if and $isUnknown (eq .name "access") (not $.Values.access.existingSecret) -}}
{{- $_ := set .secret "optional" true -}}
{{- $config = regexReplaceAll "(?m)^access\\.allow .*$" $config "" -}}
{{- end -}}
{{- /* cert-manager issues new certificates only after the upgrade. */ -}}
{{- $isIssued := or (and (eq .name "tls") $.Values.edge.tls.certManager.enabled) (and (eq .name "link") $.Values.linkTLS.certManager.enabled) -}}
{{- if and $isIssued (not (lookup "v1" "Secret" $.Release.Namespace .secret.secretName)) -}}
{{- $_ := set .secret "optional" true -}}
{{- if eq .name "tls" -}}
{{- $config = regexReplaceAll "(?m)^(tls\\.|listen\\.rtmps ).*$" $config "" -}}
{{- else -}}
{{- $kept := list -}}
{{- range $env }}{{ if not (hasPrefix "SELVAGE_LINK__TLS__" .name) }}{{ $kept = append $kept . }}{{ end }}{{ end -}}
{{- $env = $kept -}}
{{- if and (eq $container.name "origin") (ne (include "selvage.secretMode" $) "required") -}}
{{- $env = append $env (dict "name" "SELVAGE_LINK__OPEN" "value" "true") -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range $workload.spec.volumeClaimTemplates }}{{ $volumes = append $volumes (dict "name" .metadata.name "emptyDir" dict) }}{{ end }}
{{- $spec := include "selvage.checkJob" (dict "root" $ "pod" $pod "config" $config "env" $env "volumes" $volumes "isUnknown" $isUnknown) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* `kubectl apply` ignores hooks, and cannot change the pod of a Job. */}}
  name: {{ $name }}-check{{ if $isUnknown }}-{{ sha256sum $spec | trunc 6 }}{{ end }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "selvage.labels" (list $ "tool") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    # After the Secrets that the chart creates, and before origins are removed.
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec: {{- $spec | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
