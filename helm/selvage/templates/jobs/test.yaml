{{- /* Without a cluster, `kubectl apply` would create the pod at once, and fail to change it later. */ -}}
{{- if ne (include "selvage.installed" . | fromYaml).state "unknown" -}}
# `helm test`: checks that the voters are exactly the origins' pods, and that they commit a write through an edge.
# With rules in edge.config.access, which may refuse it, it reads instead.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "selvage.fullname" . }}-test
  namespace: {{ .Release.Namespace }}
  {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
  {{- include "selvage.toolMetadata" (list . "test" $hook) | nindent 2 }}
spec:
  {{- include "selvage.podBase" . | nindent 2 }}
  {{- include "selvage.nodes" .Values.origin | nindent 2 }}
  restartPolicy: Never
  initContainers:
  {{- include "selvage.tool" (list . "origins" (list "cluster" "status" "--origin" (printf "%s:%v" (include "selvage.originsHost" .) .Values.origin.port))) | nindent 2 }}
  {{- $check := list "cluster" "check" "--origin" }}
  {{- range $ordinal := until (int .Values.origin.replicas) }}
  {{- $check = append $check (include "selvage.originAddress" (list $ $ordinal)) }}
  {{- end }}
  {{- include "selvage.tool" (list . "voters" $check) | nindent 2 }}
  containers:
  {{- $edge := printf "%s-edge.%s.svc.%s:%v" (include "selvage.fullname" .) .Release.Namespace .Values.clusterDomain (first .Values.edge.service.tcp.rtmpPorts) }}
  {{- $url := printf "rtmp://%s/helm-test" $edge }}
  {{- if .Values.edge.config.access }}
  {{- include "selvage.tool" (list . "read" (list "so" "get" "--all" $url "probe")) | nindent 2 }}
  {{- else }}
  {{- $secret := include "selvage.publishKey" . }}
  {{- $query := ternary "?key=$(PUBLISH_KEY)" "" (ne $secret "") }}
  {{- include "selvage.tool" (list . "write" (list "so" "set" "--all" (print $url $query) "probe" "written=true") $secret) | nindent 2 }}
  {{- end }}
  {{- include "selvage.toolVolumes" . | nindent 2 }}
{{- end }}
