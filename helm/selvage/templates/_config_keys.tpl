{{/* The configuration keys that the chart sets itself, each with the value that sets it. */}}

{{- define "selvage.commonKeys" -}}
id: "fullnameOverride; each node has the name of its pod"
log.filter: log.filter
log.format: log.format
trace.endpoint: tracing.endpoint
trace.sample: tracing.sample
trace.clients: tracing.clients
trace.frames: tracing.frames
link.secret_file: linkSecret.existingSecret
link.secret_optional: linkSecret.mode
link.open: linkSecret.mode
link.tls: linkTLS
admin.listen: admin.port
admin.token_file: admin.existingSecret
{{- end }}

{{- define "selvage.edgeKeys" -}}
{{ include "selvage.commonKeys" . }}
origins: origin.replicas and origin.port
drain_grace: edge.drain.seconds
publish.drain_grace: edge.drain.publisherSeconds
listen.rtmp: edge.ports.rtmp
listen.rtmfp: edge.ports.rtmp
listen.srt: edge.ports.rtmp
listen.webrtc: edge.ports.rtmp
listen.rtmps: edge.ports.rtmps
listen.http: edge.ports.http
listen.proxy_protocol: edge.proxyProtocol
tls: edge.tls
rtmfp.enabled: edge.rtmfp.enabled
srt.enabled: edge.srt.enabled
webrtc.enabled: edge.webrtc.enabled
webrtc.addresses: edge.webrtc.addresses
{{- end }}

{{- define "selvage.originKeys" -}}
{{ include "selvage.commonKeys" . }}
listen: origin.port
http: origin.httpPort
data: origin.persistence
node: origin.founders
drain_grace: origin.drainSeconds
cluster.name: origin.clusterName
cluster.peers: origin.founders
cluster.join: origin.replicas
cluster.advertise: clusterDomain
{{- if or .Values.apps.configMaps .Values.apps.existingClaim }}
apps.folder: apps.configMaps or apps.existingClaim
{{- end }}
{{- end }}

{{/* Refuses those keys in every table of further keys. */}}
{{- define "selvage.refuseKeys" -}}
{{- $v := .Values -}}
{{- $tables := dict "origin.config" $v.origin.config "edge.config" $v.edge.config -}}
{{- $_ := set $tables "edge.ingest.config" $v.edge.ingest.config -}}
{{- $_ = set $tables "workers.config" $v.workers.config -}}
{{- range $where, $table := $tables -}}
{{- $keys := include (ternary "selvage.originKeys" "selvage.edgeKeys" (eq $where "origin.config")) $ | fromYaml -}}
{{- if eq $where "edge.ingest.config" }}{{ $_ := set $keys "webrtc.addresses" "edge.ingest.webrtc.addresses" }}{{ end -}}
{{- range $key, $instead := $keys -}}
{{- $found := $table | default dict -}}
{{- range $part := splitList "." $key -}}
{{- if kindIs "map" $found -}}
{{- $found = index $found $part -}}
{{- else if not (kindIs "invalid" $found) -}}
{{- fail (printf "%s.%s must be a table." $where (splitList "." $key | first)) -}}
{{- end -}}
{{- end -}}
{{- if not (kindIs "invalid" $found) -}}
{{- fail (printf "%s.%s is set by the chart: use the value %s." $where $key $instead) -}}
{{- end -}}
{{- end -}}
{{- if and (dig "admin" "public" false ($table | default dict)) (not $v.admin.enabled) -}}
{{- fail (printf "%s.admin.public needs admin.enabled." $where) -}}
{{- end -}}
{{- end -}}
{{- end }}
