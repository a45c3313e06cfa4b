{{/*
Checks that the schema cannot express. Each message says what to do. Included once, so that an invalid
combination renders nothing.
*/}}
{{- define "selvage.refuse" -}}
{{- $v := .Values -}}
{{- if and .Release.IsInstall (lt (int $v.origin.replicas) (int $v.origin.founders)) -}}
{{- fail (printf "origin.founders is %d and origin.replicas %d: a cluster is founded once all its founders are up. Set both to the same number at the first installation." (int $v.origin.founders) (int $v.origin.replicas)) -}}
{{- end -}}
{{- if and $v.edge.tls.enabled (not $v.edge.tls.existingSecret) (not $v.edge.tls.certManager.enabled) -}}
{{- fail "edge.tls.enabled needs edge.tls.existingSecret or edge.tls.certManager.enabled." -}}
{{- end -}}
{{- if $v.edge.tls.certManager.enabled -}}
{{- if $v.edge.tls.existingSecret -}}
{{- fail "edge.tls.existingSecret and edge.tls.certManager.enabled: choose one." -}}
{{- end -}}
{{- if or (not $v.edge.tls.certManager.dnsNames) (not $v.edge.tls.certManager.issuerRef.name) -}}
{{- fail "edge.tls.certManager needs dnsNames and issuerRef.name." -}}
{{- end -}}
{{- end -}}
{{- if $v.linkTLS.enabled -}}
{{- if $v.linkTLS.certManager.enabled -}}
{{- if or $v.linkTLS.origin.existingSecret $v.linkTLS.edge.existingSecret -}}
{{- fail "linkTLS.certManager.enabled and an existingSecret: choose one." -}}
{{- end -}}
{{- if not $v.linkTLS.certManager.issuerRef.name -}}
{{- fail "linkTLS.certManager needs issuerRef.name." -}}
{{- end -}}
{{- else if not (and $v.linkTLS.origin.existingSecret $v.linkTLS.edge.existingSecret) -}}
{{- fail "linkTLS.enabled needs linkTLS.origin.existingSecret and linkTLS.edge.existingSecret, or linkTLS.certManager.enabled." -}}
{{- end -}}
{{- end -}}
{{- if and (eq (include "selvage.installed" . | fromYaml).linkSecret "disabled") (eq $v.linkSecret.mode "required") -}}
{{- fail "linkSecret.mode cannot change from disabled to required in one upgrade: old and new pods could not connect. Upgrade with linkSecret.mode=optional first, and wait until all pods are replaced." -}}
{{- end -}}
{{- if and (eq $v.edge.drain.preStop "command") (not (include "selvage.admin" (list . "edge"))) -}}
{{- fail "edge.drain.preStop command needs admin.enabled, and with edge.hostNetwork also admin.existingSecret: a Secret whose key admin.secretKey is the token of operators." -}}
{{- end -}}
{{- if and $v.admin.enabled (has (int $v.admin.port) (list (int $v.edge.ports.rtmp) (int $v.edge.ports.rtmps) (int $v.edge.ports.http) (int $v.origin.port) (int $v.origin.httpPort))) -}}
{{- fail "admin.port is also a port of edges or origins." -}}
{{- end -}}
{{- if and $v.monitoring.serviceMonitor.enabled $v.networkPolicy.enabled (not $v.networkPolicy.monitoringFrom) -}}
{{- fail "monitoring.serviceMonitor.enabled with networkPolicy.enabled needs networkPolicy.monitoringFrom: otherwise nothing can reach the metrics." -}}
{{- end -}}
{{- if and $v.tracing.enabled (not $v.tracing.endpoint) (not $v.jaeger.enabled) -}}
{{- fail "tracing.enabled needs tracing.endpoint or jaeger.enabled." -}}
{{- end -}}
{{- if and $v.apps.configMaps $v.apps.existingClaim -}}
{{- fail "apps.configMaps and apps.existingClaim: choose one." -}}
{{- end -}}
{{- if and $v.edge.hostNetwork $v.networkPolicy.enabled (not $v.networkPolicy.nodeCIDRs) -}}
{{- fail "edge.hostNetwork with networkPolicy.enabled needs networkPolicy.nodeCIDRs: the origins' policy cannot identify edges on their node's network." -}}
{{- end -}}
{{- with $v.edge.autoscaling -}}
{{- if .enabled -}}
{{- if lt (int .maxReplicas) (int .minReplicas) -}}
{{- fail "edge.autoscaling.maxReplicas is below minReplicas." -}}
{{- end -}}
{{- if not (or .cpuPercent .viewers .connections .egressBytes .extraMetrics) -}}
{{- fail "edge.autoscaling.enabled needs one of cpuPercent, viewers, connections, egressBytes and extraMetrics." -}}
{{- end -}}
{{- range include "selvage.events" $ | fromJsonArray -}}
{{- if ge (int64 .from) (int64 .until) -}}
{{- fail "edge.autoscaling.events: until must be later than from." -}}
{{- end -}}
{{- if gt (int .minReplicas) (int $v.edge.autoscaling.maxReplicas) -}}
{{- fail "edge.autoscaling.events: minReplicas is above edge.autoscaling.maxReplicas." -}}
{{- end -}}
{{- end -}}
{{- else if .events -}}
{{- fail "edge.autoscaling.events needs edge.autoscaling.enabled." -}}
{{- end -}}
{{- end -}}
{{- if and (eq $v.edge.drain.preStop "sleep") (lt (int $v.edge.drain.preStopSeconds) 1) -}}
{{- fail "edge.drain.preStopSeconds must be at least 1 for preStop sleep; preStop none leaves it out." -}}
{{- end -}}
{{- include "selvage.refuseKeys" . -}}
{{- include "selvage.refuseEncoders" . -}}
{{- include "selvage.refuseJobs" . -}}
{{- include "selvage.refuseWebAndBackup" . -}}
{{- /* New origins reuse the names of removed ones: an outdated list would remove them. */ -}}
{{- $prefix := printf "%s-" (include "selvage.originName" .) -}}
{{- range $v.origin.remove.members -}}
{{- $name := toString . -}}
{{- if and (hasPrefix $prefix $name) (lt (int (trimPrefix $prefix $name)) (int $v.origin.replicas)) -}}
{{- fail (printf "origin.remove.members names %s, which is one of the %d origins that stay: empty the list after the upgrade that removed it, and remove those with the highest numbers." $name (int $v.origin.replicas)) -}}
{{- end -}}
{{- end -}}
{{- /* Shrinking without removal would leave voters that never answer. The installed number is known only if the chart can look it up. */ -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "selvage.originName" .) -}}
{{- $fewer := sub (int .spec.replicas) (int $v.origin.replicas) -}}
{{- if lt (len $v.origin.remove.members) (int $fewer) -}}
{{- fail (printf "there are %d origins, and %d are wanted: name the %d members to remove in origin.remove.members (selvage cluster status)." (int .spec.replicas) (int $v.origin.replicas) (int $fewer)) -}}
{{- end -}}
{{- end -}}
{{- end }}

{{/* Checks workers and their jobs. No message repeats a key or a URL. */}}
{{- define "selvage.refuseJobs" -}}
{{- $v := .Values -}}
{{- $workers := $v.workers -}}
{{- $mount := "/etc/selvage/secrets/" -}}
{{- $source := ternary "edge.config" "workers" (empty $workers.enabled) -}}
{{- $jobs := ternary $v.edge.config $workers (empty $workers.enabled) -}}
{{- range $kind := list "push" "pull" "renditions" "fallback" -}}
{{- if and $workers.enabled (index $v.edge.config $kind) -}}
{{- fail (printf "edge.config.%s with workers.enabled: move the entries to workers.%s." $kind $kind) -}}
{{- end -}}
{{- range $where, $table := dict "edge.ingest.config" $v.edge.ingest.config "workers.config" $workers.config -}}
{{- if index ($table | default dict) $kind -}}
{{- fail (printf "%s.%s is set by the chart: use the value %s.%s." $where $kind $source $kind) -}}
{{- end -}}
{{- end -}}
{{- if and (not $workers.enabled) (index $workers $kind) -}}
{{- fail (printf "workers.%s needs workers.enabled." $kind) -}}
{{- end -}}
{{- range $index, $job := index $jobs $kind -}}
{{- $where := printf "%s.%s[%d]" $source $kind $index -}}
{{- $advice := printf "Put it into a Secret, list the Secret in workers.secrets, and set %%s: %sSECRET/ENTRY." $mount -}}
{{- if hasKey $job "key" -}}
{{- fail (printf "%s.key is a secret, and would be stored in a ConfigMap. %s" $where (printf $advice "key_file")) -}}
{{- end -}}
{{- /* A password, a query other than SRT's mode and latency, or a fixed stream key at the end of a push URL. */ -}}
{{- $private := list -}}
{{- range $field, $urls := dict "url" (list ($job.url | default "")) "fallback" $job.fallback -}}
{{- range $url := $urls -}}
{{- $query := and (contains "?" $url) (not (regexMatch "^[^?]*[?]((mode=[a-z]+|latency=[0-9]+)(&|$))*$" $url)) -}}
{{- $streamKey := and (eq $kind "push") (not $job.key_file) (regexMatch "://[^/]*/[^/]+/[^{]+$" $url) -}}
{{- if or (regexMatch "://[^/]*@" $url) $query $streamKey }}{{ $private = append $private $field }}{{ end -}}
{{- end -}}
{{- end -}}
{{- if has "url" $private -}}
{{- fail (printf "%s.url has a password, a query or a stream key, and would be stored in a ConfigMap. %s" $where (printf $advice "url_file")) -}}
{{- else if $private -}}
{{- fail (printf "%s.fallback has a URL with a password or a query, and would be stored in a ConfigMap. Use URLs without them." $where) -}}
{{- end -}}
{{- range $field := list "key_file" "url_file" "ca" -}}
{{- $path := index $job $field | default "" -}}
{{- $secret := trimPrefix $mount $path | splitList "/" | first -}}
{{- if and (hasPrefix $mount $path) (not (and $workers.enabled (has $secret ($workers.secrets | default list)))) -}}
{{- fail (printf "%s.%s needs workers.enabled, and the Secret %s in workers.secrets." $where $field $secret) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if $workers.enabled -}}
{{- $image := $workers.image -}}
{{- if and $v.image.digest (not $image.digest) (not $image.tag) -}}
{{- fail "image.digest with workers.enabled needs workers.image.digest or workers.image.tag: workers have another image." -}}
{{- end -}}
{{- range $workers.srt.ports -}}
{{- if has (int .) (list (int $v.edge.ports.rtmp) (int $v.edge.ports.http)) -}}
{{- fail (printf "workers.srt.ports has %d, which is also in edge.ports: choose another port." (int .)) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}

{{- define "selvage.refuseWebAndBackup" -}}
{{- $v := .Values -}}
{{- if include "selvage.publicUrl" . -}}
{{- if not $v.web.host -}}
{{- fail "web.ingress and web.httpRoute need web.host." -}}
{{- end -}}
{{- if not $v.web.trustedProxies -}}
{{- fail "web.ingress and web.httpRoute need web.trustedProxies, the networks of the proxy's pods: otherwise all viewers share the limits of one address." -}}
{{- end -}}
{{- if $v.edge.proxyProtocol -}}
{{- fail "With edge.proxyProtocol, edges would refuse the proxy of web.ingress or web.httpRoute, which sends no PROXY header." -}}
{{- end -}}
{{- if and $v.web.httpRoute.enabled (not $v.web.httpRoute.parentRefs) -}}
{{- fail "web.httpRoute needs parentRefs." -}}
{{- end -}}
{{- end -}}
{{- if and $v.admin.service.from (or (not $v.admin.enabled) $v.edge.hostNetwork) -}}
{{- fail "admin.service.from needs admin.enabled, and edges that are not on their node's network." -}}
{{- end -}}
{{- $backup := $v.backup -}}
{{- /* A token that only this Kubernetes cluster knows would be lost together with the data. */ -}}
{{- if and $backup.schedule (not (and $v.admin.enabled $v.admin.existingSecret)) -}}
{{- fail "backup.schedule needs admin.enabled and admin.existingSecret: a Secret with an admin token of which you keep a copy, because a restore needs it." -}}
{{- end -}}
{{- if and $backup.schedule (not (hasSuffix "/" ($backup.to | default ""))) -}}
{{- fail "backup.schedule needs a folder in backup.to, with a slash at its end: s3://BUCKET/PREFIX/, or /backup/ with backup.existingClaim." -}}
{{- end -}}
{{- range $key := list "to" "restoreFrom" -}}
{{- if and (hasPrefix "/" (index $backup $key | default "")) (not $backup.existingClaim) -}}
{{- fail (printf "backup.%s is a path, which needs backup.existingClaim." $key) -}}
{{- end -}}
{{- end -}}
{{- if and $backup.restoreFrom (not $v.origin.persistence.enabled) -}}
{{- fail "backup.restoreFrom needs origin.persistence.enabled." -}}
{{- end -}}
{{- end }}

{{/* Refuses a workload whose pods would wait for ever for a Secret, a ConfigMap or a claim. Takes (list $ workload). */}}
{{- define "selvage.refuseMissing" -}}
{{- $root := index . 0 -}}
{{- $v := $root.Values -}}
{{- $pod := (index . 1).spec.template.spec -}}
{{- $isMade := dict "config" true "tls" $v.edge.tls.certManager.enabled "link" $v.linkTLS.certManager.enabled -}}
{{- $_ := set $isMade "access" (not $v.access.existingSecret) -}}
{{- $_ = set $isMade "link-secret" (not $v.linkSecret.existingSecret) -}}
{{- $_ = set $isMade "admin" (not $v.admin.existingSecret) -}}
{{- $needed := list -}}
{{- range $pod.volumes -}}
{{- if not (index $isMade .name) -}}
{{- with .secret }}{{ $needed = append $needed (list "Secret" .secretName .optional) }}{{ end -}}
{{- with .configMap }}{{ $needed = append $needed (list "ConfigMap" .name .optional) }}{{ end -}}
{{- with .persistentVolumeClaim }}{{ $needed = append $needed (list "PersistentVolumeClaim" .claimName false) }}{{ end -}}
{{- end -}}
{{- end -}}
{{- $sources := (first $pod.containers).envFrom | default list -}}
{{- range (first $pod.containers).env }}{{ $sources = append $sources (.valueFrom | default dict) }}{{ end -}}
{{- range $sources -}}
{{- with or .secretRef .secretKeyRef }}{{ $needed = append $needed (list "Secret" .name .optional) }}{{ end -}}
{{- with or .configMapRef .configMapKeyRef }}{{ $needed = append $needed (list "ConfigMap" .name .optional) }}{{ end -}}
{{- end -}}
{{- $workload := (index . 1).metadata.name -}}
{{- range $needed -}}
{{- if not (or (last .) (lookup "v1" (first .) $root.Release.Namespace (index . 1))) -}}
{{- fail (printf "%s needs the %s %s, which does not exist. Create it first, or set tools.checkConfig=false if this upgrade creates it." $workload (first .) (index . 1)) -}}
{{- end -}}
{{- end -}}
{{- end }}
