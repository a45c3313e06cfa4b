{{- /*
Ports are targeted by number. Kubernetes merges lists of ports by number alone (kubernetes#105610),
so if TCP and UDP share a number, an upgrade that changes the list can lose an entry with its name.
For the same reason a common Service always has both entries, also while RTMFP is off, and they are
adjacent: otherwise Helm 3 refuses to change them.
*/ -}}
{{- range $pool := include "selvage.pools" . | splitList " " }}
{{- with $ }}
{{- $edge := include "selvage.pool" (list . $pool) | fromJson -}}
{{- $service := $edge.service -}}
{{- $name := printf "%s-%s" (include "selvage.fullname" .) $pool -}}
{{- if ne $pool "worker" -}}
{{- $live := lookup "v1" "Service" .Release.Namespace $name -}}
{{- $udp := dict "name" "rtmfp" "port" $service.udp.port "targetPort" $edge.ports.rtmp "protocol" "UDP" -}}
{{- with $service.udp.nodePort }}{{ $_ := set $udp "nodePort" . }}{{ end -}}
{{- $hasUdp := eq (include "selvage.hasUdp" $edge) "true" -}}
{{- $tcp := list -}}
{{- range $index, $port := $service.tcp.rtmpPorts -}}
{{- $entry := dict "name" (ternary "rtmp" (printf "rtmp-%d" (int $port)) (eq $index 0)) "port" $port "targetPort" $edge.ports.rtmp "protocol" "TCP" -}}
{{- if and (eq $index 0) $service.tcp.nodePort }}{{ $_ := set $entry "nodePort" $service.tcp.nodePort }}{{ end -}}
{{- $tcp = append $tcp $entry -}}
{{- end -}}
{{- if $edge.tls.enabled -}}
{{- $tcp = append $tcp (dict "name" "rtmps" "port" $service.tcp.rtmpsPort "targetPort" $edge.ports.rtmps "protocol" "TCP") -}}
{{- end -}}
{{- $services := list (dict "name" $name "type" $service.type "annotations" $service.tcp.annotations "ports" $tcp "sticky" false) -}}
{{- if $service.split -}}
{{- if $hasUdp -}}
{{- $services = append $services (dict "name" (printf "%s-udp" $name) "type" ($service.udp.type | default $service.type) "annotations" $service.udp.annotations "ports" (list $udp) "sticky" true) -}}
{{- end -}}
{{- else -}}
{{- /* A Service created without UDP stays so while no protocol needs it. */ -}}
{{- $withUdp := $hasUdp -}}
{{- if not $withUdp -}}
{{- $withUdp = true -}}
{{- with $live -}}
{{- $withUdp = has "UDP" (include "selvage.protocols" .spec.ports | splitList " ") -}}
{{- end -}}
{{- end -}}
{{- $both := list -}}
{{- range $tcp -}}
{{- $both = append $both . -}}
{{- if and $withUdp (eq (int .port) (int $udp.port)) }}{{ $both = append $both $udp }}{{ end -}}
{{- end -}}
{{- if and $withUdp (not (has $udp $both)) }}{{ $both = append $both $udp }}{{ end -}}
{{- $services = list (dict "name" $name "type" $service.type "annotations" (merge (deepCopy $service.tcp.annotations) $service.udp.annotations) "ports" $both "sticky" true) -}}
{{- end -}}
{{- /* Changes that Kubernetes cannot apply correctly are refused. */ -}}
{{- with $live -}}
{{- $old := .spec.ports -}}
{{- $new := (first $services).ports -}}
{{- range concat $old $new -}}
{{- $number := int .port -}}
{{- $was := include "selvage.protocolsAt" (list $number $old) -}}
{{- $will := include "selvage.protocolsAt" (list $number $new) -}}
{{- if and (ne $was $will) (or (contains " " $was) (contains " " $will) (and $was $will)) -}}
{{- fail (printf "the Service %s has %s at port %d and would get %s: Kubernetes merges ports by number, and would lose one. Delete the Service first; its address may change: kubectl -n %s delete service %s" $name $was $number ($will | default "none") $.Release.Namespace $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range $one := $services }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $one.name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "selvage.labels" (list $ $pool) | nindent 4 }}
  {{- with $one.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $one.type }}
  {{- if ne $one.type "ClusterIP" }}
  externalTrafficPolicy: {{ $service.externalTrafficPolicy }}
  {{- end }}
  {{- if eq $one.type "LoadBalancer" }}
  {{- with $service.loadBalancerClass }}
  loadBalancerClass: {{ . }}
  {{- end }}
  {{- with $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- end }}
  {{- if $one.sticky }}
  # A client whose NAT assigns another port still reaches the edge with its session.
  sessionAffinity: ClientIP
  {{- end }}
  selector: {{- include "selvage.selector" (list $ $pool) | nindent 4 }}
  ports:
  {{- range $one.ports }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
{{- else if $edge.srtPorts }}
{{- $srt := .Values.workers.srt }}
{{- $type := $srt.type | default $service.udp.type | default $service.type }}
---
# Only the worker that has the job listens. So there is no session affinity, and every node forwards to all
# workers: an encoder's next attempt can reach another one.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-srt
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . $pool) | nindent 4 }}
  {{- with $srt.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $type }}
  {{- if eq $type "LoadBalancer" }}
  {{- with $service.loadBalancerClass }}
  loadBalancerClass: {{ . }}
  {{- end }}
  {{- with $srt.loadBalancerSourceRanges | default $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- end }}
  selector: {{- include "selvage.selector" (list . $pool) | nindent 4 }}
  ports:
  {{- range $edge.srtPorts }}
  - {name: srt-{{ . }}, port: {{ . }}, targetPort: {{ . }}, protocol: UDP}
  {{- end }}
{{- end }}
{{- if .Values.monitoring.serviceMonitor.enabled }}
---
# For Prometheus inside the cluster. The Services above do not expose this port.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-http
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . $pool) | nindent 4 }}
    selvage/service: http
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "selvage.selector" (list . $pool) | nindent 4 }}
  ports:
  - {name: http, port: {{ .Values.edge.ports.http }}, targetPort: http, protocol: TCP}
{{- end }}
{{- end }}
{{- end }}
