{{/* How encoders reach the release: by the Services of the pool "ingest", or else by those of "edge". */}}

{{- define "selvage.encodersPool" -}}
{{ .Values.edge.ingest.enabled | ternary "ingest" "edge" }}
{{- end }}

{{/*
The public side of a pool as JSON: `host` and `udpHost`, which are empty if they are not known, and the ports `rtmp`,
`rtmps` and `udp`, which are 0 if they are not known or do not exist. Takes (list $ "ingest").
*/}}
{{- define "selvage.entrance" -}}
{{- $root := index . 0 -}}
{{- $pool := include "selvage.pool" . | fromJson -}}
{{- $service := $pool.service -}}
{{- $rtmp := first $service.tcp.rtmpPorts -}}
{{- $rtmps := $service.tcp.rtmpsPort -}}
{{- $udp := $service.udp.port -}}
{{- if $pool.hostNetwork -}}
{{- $rtmp = $pool.ports.rtmp -}}
{{- $rtmps = $pool.ports.rtmps -}}
{{- $udp = $pool.ports.rtmp -}}
{{- else -}}
{{- if eq $service.type "NodePort" -}}
{{- $rtmp = $service.tcp.nodePort -}}
{{- $rtmps = 0 -}}
{{- end -}}
{{- if eq (ternary $service.udp.type "" $service.split | default $service.type) "NodePort" -}}
{{- $udp = $service.udp.nodePort -}}
{{- end -}}
{{- end -}}
{{- $names := ternary $pool.encoders dict (eq (index . 1) (include "selvage.encodersPool" $root)) -}}
{{- $found := dict "host" ($names.host | default "") "udpHost" ($names.udpHost | default $names.host | default "") "rtmp" $rtmp -}}
{{- $_ := set $found "rtmps" (ternary $rtmps 0 $pool.tls.enabled) -}}
{{- $_ = set $found "udp" (include "selvage.hasUdp" $pool | empty | ternary 0 $udp) -}}
{{- toJson $found -}}
{{- end }}

{{/*
The `publish.urls` of a pool, separated by commas. An unknown host is the placeholder HOST, so that no command shows a
pod's address. The viewers' edges have that placeholder beside an ingest pool, whose URLs the API then prefers: a change
for encoders does not replace them. Takes (list $ "ingest").
*/}}
{{- define "selvage.publishUrls" -}}
{{- $root := index . 0 -}}
{{- $pool := include "selvage.pool" . | fromJson -}}
{{- $at := include "selvage.entrance" . | fromJson -}}
{{- $http := $pool.config.http | default dict -}}
{{- $isDirect := and (eq (index . 1) "edge") (not (include "selvage.publicUrl" $root)) (not $http.cdn) -}}
{{- $host := $at.host -}}
{{- /* Without a proxy, the viewers' host is that of the Service. */ -}}
{{- if and $isDirect (not $host) $at.rtmp (eq (include "selvage.encodersPool" $root) "edge") -}}
{{- $host = $http.public_url | default "" | toString | regexFind "://(\\[[^]]+]|[^:/]+)" | trimPrefix "://" -}}
{{- end -}}
{{- /* On its node's network, an edge knows an address that works. */ -}}
{{- $knowsItself := and $isDirect $pool.hostNetwork (not $at.host) -}}
{{- if not (or (eq (index . 1) "worker") $knowsItself (dig "publish" "urls" nil $pool.config)) -}}
{{- /* The placeholder has no port, so that a change of the Services' ports replaces no pod. */ -}}
{{- $server := ternary "s://HOST" "://HOST" $pool.tls.enabled -}}
{{- $srt := "HOST" -}}
{{- if $host -}}
{{- /* Only a name can match the certificate. */ -}}
{{- $isSecure := and (gt (int $at.rtmps) 0) (not (regexMatch "^([0-9.]+|\\[.+])$" $host)) -}}
{{- $server = printf "%s://%s:%d" (ternary "s" "" $isSecure) $host (ternary $at.rtmps $at.rtmp $isSecure | int) -}}
{{- $srt = and $at.udp (printf "%s:%d" ($at.udpHost | default $host) (int $at.udp)) -}}
{{- end -}}
rtmp{{ $server }}
{{- if and $srt (include "selvage.hasSrt" $pool) }},srt://{{ $srt }}{{ end -}}
{{- if not (has "false" (list (toString $pool.webrtc.enabled) (toString $http.streams))) }},http{{ $server }}{{ end -}}
{{- end -}}
{{- end }}

{{/* The variable with those URLs, as YAML. Takes (list $ "ingest"). */}}
{{- define "selvage.publishEnv" -}}
{{- with include "selvage.publishUrls" . -}}
- {name: SELVAGE_PUBLISH__URLS, value: {{ quote . }}}
{{- end -}}
{{- end }}

{{/* The `webrtc.addresses` that follow from edge.encoders, as JSON. Takes (list $ "ingest"). */}}
{{- define "selvage.announced" -}}
{{- $at := include "selvage.entrance" . | fromJson -}}
{{- $addresses := list -}}
{{- if $at.host -}}
{{- with $at.udp }}{{ $addresses = append $addresses (printf "udp://%s:%d" $at.udpHost (int .)) }}{{ end -}}
{{- range list $at.rtmp $at.rtmps }}{{ with . }}{{ $addresses = append $addresses (printf "tcp://%s:%d" $at.host (int .)) }}{{ end }}{{ end -}}
{{- end -}}
{{- toJson $addresses -}}
{{- end }}

{{- define "selvage.refuseEncoders" -}}
{{- $name := include "selvage.encodersPool" . -}}
{{- $at := include "selvage.entrance" (list . $name) | fromJson -}}
{{- if and $at.udpHost (not $at.host) -}}
{{- fail "edge.encoders.udpHost needs edge.encoders.host." -}}
{{- end -}}
{{- if and $at.host (not $at.rtmp) -}}
{{- fail (printf "edge.encoders.host with a NodePort Service needs a fixed port: set %s." (eq $name "ingest" | ternary "edge.ingest.service.nodePort" "edge.service.tcp.nodePort")) -}}
{{- end -}}
{{- $issued := .Values.edge.tls.certManager -}}
{{- if and $at.rtmps $issued.enabled (regexMatch "^[^[]*[a-z]" $at.host) -}}
{{- if not (or (has $at.host $issued.dnsNames) (has (regexReplaceAll "^[^.]+" $at.host "*") $issued.dnsNames)) -}}
{{- fail (printf "edge.encoders.host is %s, so encoders need that name in the certificate: add it to edge.tls.certManager.dnsNames." $at.host) -}}
{{- end -}}
{{- end -}}
{{- end }}
