{{/*
Pools of edges: "edge" serves viewers, and publishers unless there is a pool "ingest". The pool "worker" runs
pushes, pulls and transcodes, and has no clients. Each pool has its own ConfigMap, so a setting for viewers replaces only "edge".
*/}}

{{/* The names of the pools, separated by spaces. */}}
{{- define "selvage.pools" -}}
edge{{ if .Values.edge.ingest.enabled }} ingest{{ end }}{{ if .Values.workers.enabled }} worker{{ end }}
{{- end }}

{{/* The values of a pool as JSON, in the form of `edge`. Takes (list $ "ingest"). */}}
{{- define "selvage.pool" -}}
{{- $pool := deepCopy (index . 0).Values.edge -}}
{{- if ne (index . 1) "edge" -}}
{{- $own := ternary $pool.ingest (index . 0).Values.workers (eq (index . 1) "ingest") -}}
{{- $_ := set $pool "isExtraPool" true -}}
{{- $_ = set $pool "config" (mergeOverwrite (include "selvage.withoutViewers" (list $pool.config (index . 1)) | fromJson) (deepCopy ($own.config | default dict))) -}}
{{- /* edge.webrtc.addresses lead to the viewers' edges. */ -}}
{{- $_ = set $pool "webrtc" (set $pool.webrtc "addresses" (dig "webrtc" "addresses" list $own)) -}}
{{- range $key := list "affinity" "envFrom" "extraVolumes" "extraVolumeMounts" -}}
{{- with index $own $key }}{{ $_ = set $pool $key . }}{{ end -}}
{{- end -}}
{{- end -}}
{{- if eq (index . 1) "ingest" -}}
{{- $own := $pool.ingest -}}
{{- $_ := set $pool "replicas" $own.replicas -}}
{{- $_ = set $pool.autoscaling "enabled" false -}}
{{- $_ = set $pool "maxUnavailable" 1 -}}
{{- range $key := list "resources" "nodeSelector" "tolerations" "podAnnotations" -}}
{{- with index $own $key }}{{ $_ = set $pool $key . }}{{ end -}}
{{- end -}}
{{- $service := $own.service -}}
{{- with $service.type -}}
{{- $_ = set $pool.service "type" . -}}
{{- $_ = set $pool.service.udp "type" . -}}
{{- end -}}
{{- with $service.loadBalancerSourceRanges }}{{ $_ = set $pool.service "loadBalancerSourceRanges" . }}{{ end -}}
{{- range list $pool.service.tcp $pool.service.udp -}}
{{- $_ = set . "nodePort" $service.nodePort -}}
{{- $_ = set . "annotations" (mergeOverwrite (.annotations | default dict) ($service.annotations | default dict)) -}}
{{- end -}}
{{- else if eq (index . 1) "worker" -}}
{{- $own := (index . 0).Values.workers -}}
{{- $_ := set $pool "replicas" $own.replicas -}}
{{- $_ = set $pool.autoscaling "enabled" false -}}
{{- $_ = set $pool "maxUnavailable" 1 -}}
{{- $_ = set $pool "antiAffinity" $own.antiAffinity -}}
{{- range $key := list "resources" "nodeSelector" "tolerations" "priorityClassName" "podAnnotations" -}}
{{- with index $own $key }}{{ $_ = set $pool $key . }}{{ end -}}
{{- end -}}
{{- $_ = set $pool "hostNetwork" false -}}
{{- $_ = set $pool "proxyProtocol" false -}}
{{- $_ = set $pool.tls "enabled" false -}}
{{- /* Workers have no viewers, and no load balancer has to notice their end. */ -}}
{{- $_ = set $pool "drain" (dict "seconds" 15 "preStop" "none" "preStopSeconds" 0) -}}
{{- $_ = set $pool "secrets" $own.secrets -}}
{{- $_ = set $pool "srtPorts" $own.srt.ports -}}
{{- end -}}
{{- toJson $pool -}}
{{- end }}

{{/* edge.config as JSON, without the keys that only matter to an audience. Takes (list config "ingest"). */}}
{{- define "selvage.withoutViewers" -}}
{{- $config := deepCopy (index . 0) -}}
{{- /* Pushes wait for a publisher as viewers do. */ -}}
{{- $kept := dict "play" (ternary (list "interrupted" "republish_wait") list (eq (index . 1) "worker")) "http" (list "streams" "pages") -}}
{{- range $table, $keys := $kept -}}
{{- if kindIs "map" (index $config $table) -}}
{{- range $key := index $config $table | keys -}}
{{- if not (has $key $keys) }}{{ $_ := unset (index $config $table) $key }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $dropped := dict "listen" (list "trusted_proxies") "rtmfp" (list "late_after") "webrtc" (list "viewers" "convert") -}}
{{- $_ := set $dropped "limits" (list "connections" "connections_per_address" "connections_per_second" "encoder_reserve") -}}
{{- range $table, $keys := $dropped -}}
{{- if kindIs "map" (index $config $table) -}}
{{- range $keys }}{{ $_ := unset (index $config $table) . }}{{ end -}}
{{- end -}}
{{- end -}}
{{- toJson $config -}}
{{- end }}

{{/* Keys of a pool that follow from other values, unless its configuration has them. Takes (list $ "edge"), returns JSON. */}}
{{- define "selvage.poolDefaults" -}}
{{- $root := index . 0 -}}
{{- $config := dict -}}
{{- if and $root.Values.jaeger.enabled (not $root.Values.tracing.endpoint) -}}
{{- /* Where the port-forward of the notes puts it. */ -}}
{{- $_ := set $config "admin" (dict "trace_url" "http://localhost:16686") -}}
{{- end -}}
{{- with and (eq (index . 1) "edge") (include "selvage.publicUrl" $root) -}}
{{- $_ := set $config "http" (dict "public_url" .) -}}
{{- $_ = set $config "listen" (dict "trusted_proxies" $root.Values.web.trustedProxies) -}}
{{- end -}}
{{- if ne (toString $root.Values.edge.webrtc.enabled) "false" -}}
{{- $webrtc := dict -}}
{{- with include "selvage.announced" . | fromJsonArray }}{{ $_ := set $webrtc "addresses" . }}{{ end -}}
{{- /* A viewer at the encoders' address must not start a conversion that edge.config forbids. */ -}}
{{- if eq (index . 1) "ingest" }}{{ $_ := set $webrtc "convert" "none" }}{{ end -}}
{{- $_ := set $config "webrtc" $webrtc -}}
{{- end -}}
{{- toJson $config -}}
{{- end }}

{{/* Calls a template that reads `.Values.edge` with the values of a pool. Takes (list $ "worker" template [role]). */}}
{{- define "selvage.asPool" -}}
{{- $root := index . 0 -}}
{{- $values := set (omit $root.Values "edge") "edge" (include "selvage.pool" . | fromJson) -}}
{{- $scope := dict "Values" $values "Release" $root.Release "Chart" $root.Chart -}}
{{- include (index . 2) (ternary (list $scope (last .)) $scope (gt (len .) 3)) -}}
{{- end }}

{{/* The configuration of a pool as TOML. Takes (list $ "worker"). */}}
{{- define "selvage.poolConfig" -}}
{{- $root := index . 0 -}}
{{- $workers := $root.Values.workers -}}
{{- $config := mergeOverwrite (include "selvage.poolDefaults" . | fromJson) (include "selvage.pool" . | fromJson).config (include "selvage.asPool" (append . "selvage.edgeConfig") | fromYaml) -}}
{{- /* Every pool can have encoders or pushes: the viewers' edges accept encoders beside an ingest pool, too. */ -}}
{{- with int $root.Values.edge.drain.publisherSeconds -}}
{{- $_ := mergeOverwrite $config (dict "publish" (dict "drain_grace" (printf "%ds" .))) -}}
{{- end -}}
{{- if $workers.enabled -}}
{{- $jobs := set ($config.jobs | default dict) "worker" (eq (index . 1) "worker") -}}
{{- if $jobs.worker -}}
{{- if kindIs "slice" $workers.hosts }}{{ $_ := set $jobs "hosts" $workers.hosts }}{{ end -}}
{{- with $workers.transcodes }}{{ $_ := set $jobs "transcodes" . }}{{ end -}}
{{- range $kind := list "push" "pull" "renditions" "fallback" -}}
{{- with index $workers $kind }}{{ $_ := set $config $kind . }}{{ end -}}
{{- end -}}
{{- end -}}
{{- $_ := set $config "jobs" $jobs -}}
{{- end -}}
{{- include "selvage.toml" (list "" $config) -}}
{{- end }}

{{/* The image of a pool. Takes (list $ "worker"). */}}
{{- define "selvage.poolImage" -}}
{{- $root := index . 0 -}}
{{- $image := $root.Values.image -}}
{{- if eq (index . 1) "worker" -}}
{{- $own := $root.Values.workers.image -}}
{{- $tag := $own.tag | default (printf "%s-ffmpeg" ($image.tag | default $root.Chart.AppVersion)) -}}
{{- $image = dict "repository" ($own.repository | default $image.repository) "tag" $tag "digest" $own.digest -}}
{{- end -}}
{{- include "selvage.image" (dict "Values" (dict "image" $image) "Chart" $root.Chart) -}}
{{- end }}

{{/* Whether the pods of a Deployment share no node: "true" or nothing. */}}
{{- define "selvage.hasOwnNodes" -}}
{{- if dig "spec" "template" "spec" "affinity" "podAntiAffinity" "requiredDuringSchedulingIgnoredDuringExecution" list . -}}
true
{{- end -}}
{{- end }}

{{/*
Whether a Job sets the number of edges: "true" or nothing. A manifest with `replicas` competes with the autoscaler and
with `kubectl scale`: Helm 3 resets the number at each rollback, and Helm 4 fails with a conflict. Nor can the field
come and go with autoscaling, because Kubernetes goes to one pod when it is taken away.
So edges with nodes of their own keep a field that they have: their successors would wait for the end of the drain.
*/}}
{{- define "selvage.scalesByJob" -}}
{{- $live := lookup "apps/v1" "Deployment" .Release.Namespace (printf "%s-edge" (include "selvage.fullname" .)) -}}
{{- $keepsField := and (include "selvage.hasOwnNodes" $live) (ne (dig "metadata" "annotations" "selvage/replicas" "" $live) "job") -}}
{{- if and .Values.edge.scaleJob (not $keepsField) (ne (include "selvage.installed" . | fromYaml).state "unknown") -}}
true
{{- end -}}
{{- end }}

{{/* The events as JSON, with `from` and `until` in seconds since 1970. */}}
{{- define "selvage.events" -}}
{{- $events := list -}}
{{- if .Values.edge.autoscaling.enabled -}}
{{- range .Values.edge.autoscaling.events -}}
{{- $layout := "2006-01-02T15:04:05Z07:00" -}}
{{- $events = append $events (dict "from" (mustToDate $layout .from | unixEpoch) "until" (mustToDate $layout .until | unixEpoch) "minReplicas" .minReplicas) -}}
{{- end -}}
{{- end -}}
{{- toJson $events -}}
{{- end }}

{{/* The arguments of `selvage scale` for a pool, as JSON. Takes (list $ "edge"). */}}
{{- define "selvage.scaleArgs" -}}
{{- $root := index . 0 -}}
{{- $name := printf "%s-%s" (include "selvage.fullname" $root) (index . 1) -}}
{{- $pool := include "selvage.pool" . | fromJson -}}
{{- $args := list (printf "--exactly=%s=%d" $name (int $pool.replicas)) -}}
{{- if $pool.autoscaling.enabled -}}
{{- $args = list (printf "--autoscaled=%s=%d" $name (int $pool.autoscaling.minReplicas)) -}}
{{- range include "selvage.events" $root | fromJsonArray -}}
{{- $args = append $args (printf "--event=%s,%s,%d" .from .until (int .minReplicas)) -}}
{{- end -}}
{{- end -}}
{{- toJson $args -}}
{{- end }}

{{/* The spec of a Job that runs `selvage scale`. Takes (list $ args). */}}
{{- define "selvage.scaleJob" -}}
{{- $account := printf "%s-scale" (include "selvage.fullname" (index . 0)) -}}
{{- include "selvage.kubernetesJob" (list (index . 0) $account (prepend (index . 1) "scale")) -}}
{{- end }}
