{{/* Names and labels. */}}

{{- define "selvage.fullname" -}}
{{- $name := default .Chart.Name .Values.nameOverride -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 40 | trimSuffix "-" -}}
{{- else if contains $name .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end }}

{{/* Labels that select pods. They never change: selectors are immutable. Takes (list $ "edge"). */}}
{{- define "selvage.selector" -}}
{{- $root := index . 0 -}}
app.kubernetes.io/name: {{ default $root.Chart.Name $root.Values.nameOverride | trunc 63 }}
app.kubernetes.io/instance: {{ $root.Release.Name }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{/* Labels of objects, which change with the version. Takes (list $ "edge"). */}}
{{- define "selvage.labels" -}}
{{- $root := index . 0 -}}
{{ include "selvage.selector" . }}
app.kubernetes.io/version: {{ $root.Values.image.tag | default $root.Chart.AppVersion | trunc 63 | quote }}
app.kubernetes.io/part-of: selvage
app.kubernetes.io/managed-by: {{ $root.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
{{- with $root.Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "selvage.image" -}}
{{- with .Values.image -}}
{{- if .digest -}}
{{ .repository }}@{{ .digest }}
{{- else -}}
{{ .repository }}:{{ .tag | default $.Chart.AppVersion }}
{{- end -}}
{{- end -}}
{{- end }}

{{- define "selvage.serviceAccount" -}}
{{- if .Values.serviceAccount.create -}}
{{- .Values.serviceAccount.name | default (include "selvage.fullname" .) -}}
{{- else -}}
{{- .Values.serviceAccount.name | default "default" -}}
{{- end -}}
{{- end }}

{{/* Addresses of the origins. */}}

{{- define "selvage.originName" -}}{{ include "selvage.fullname" . }}-origin{{- end }}

{{- define "selvage.originsHost" -}}
{{ include "selvage.originName" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The address of one origin. Takes (list $ ordinal). */}}
{{- define "selvage.originAddress" -}}
{{- $root := index . 0 -}}
{{ include "selvage.originName" $root }}-{{ index . 1 }}.{{ include "selvage.originsHost" $root }}:{{ $root.Values.origin.port }}
{{- end }}

{{- define "selvage.linkName" -}}
{{ .Values.linkTLS.serverName | default (printf "link.%s" (include "selvage.fullname" .)) }}
{{- end }}

{{/* The Secret with the link's certificate. Takes (list $ "edge"). */}}
{{- define "selvage.linkSecret" -}}
{{- $root := index . 0 -}}
{{- $role := index . 1 -}}
{{- (index $root.Values.linkTLS $role).existingSecret | default (printf "%s-%s-link" (include "selvage.fullname" $root) $role) -}}
{{- end }}

{{- define "selvage.edgeSecret" -}}
{{- .Values.edge.tls.existingSecret | default (printf "%s-edge-tls" (include "selvage.fullname" .)) -}}
{{- end }}

{{/* The Secret with the publish key, or nothing if everybody may publish or edge.config.access has the rules. */}}
{{- define "selvage.publishKey" -}}
{{- $access := .Values.access -}}
{{- if not (or $access.open .Values.edge.config.access) -}}
{{- $access.existingSecret | default (printf "%s-publish-key" (include "selvage.fullname" .)) -}}
{{- end -}}
{{- end }}

{{/* The Secret that edges mount at /etc/selvage/access. Rules in edge.config.access may name its files. */}}
{{- define "selvage.accessSecret" -}}
{{- if .Values.edge.config.access -}}
{{- .Values.access.existingSecret -}}
{{- else -}}
{{- include "selvage.publishKey" . -}}
{{- end -}}
{{- end }}

{{/* How browsers reach the edges through the Ingress or the HTTPRoute; nothing without them. */}}
{{- define "selvage.publicUrl" -}}
{{- $web := .Values.web -}}
{{- if or $web.ingress.enabled $web.httpRoute.enabled -}}
{{ $web.https | ternary "https" "http" }}://{{ $web.host }}
{{- end -}}
{{- end }}

{{- define "selvage.traceEndpoint" -}}
{{- if .Values.tracing.endpoint -}}
{{- .Values.tracing.endpoint -}}
{{- else -}}
http://{{ include "selvage.fullname" . }}-jaeger.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:4317
{{- end -}}
{{- end }}

{{/*
A configuration as TOML, one line per key: `play.coalesce = "40ms"`. toToml is not used, because it writes
the numbers of values as floats. Takes (list prefix map).
*/}}
{{- define "selvage.toml" -}}
{{- $prefix := index . 0 -}}
{{- range $key, $value := index . 1 -}}
{{- if kindIs "map" $value -}}
{{ include "selvage.toml" (list (printf "%s%s." $prefix $key) $value) }}
{{- else if not (kindIs "invalid" $value) -}}
{{ $prefix }}{{ $key }} = {{ include "selvage.tomlValue" $value }}
{{ end -}}
{{- end -}}
{{- end }}

{{/* A value on one line. Strings, numbers and booleans are the same in JSON and TOML. */}}
{{- define "selvage.tomlValue" -}}
{{- $parts := list -}}
{{- if kindIs "map" . -}}
{{- range $key, $value := . -}}
{{- if not (kindIs "invalid" $value) -}}
{{- $parts = append $parts (printf "%s = %s" $key (include "selvage.tomlValue" $value)) -}}
{{- end -}}
{{- end -}}
{{- printf "{%s}" (join ", " $parts) -}}
{{- else if kindIs "slice" . -}}
{{- range . }}{{ $parts = append $parts (include "selvage.tomlValue" .) }}{{ end -}}
{{- printf "[%s]" (join ", " $parts) -}}
{{- else -}}
{{- toRawJson . -}}
{{- end -}}
{{- end }}

{{/* Configuration of both roles. Takes (list $ "edge"), returns YAML. */}}
{{- define "selvage.commonConfig" -}}
{{- $root := index . 0 -}}
{{- $values := $root.Values -}}
log: {{ toJson (pick $values.log "filter" "format") }}
{{- if $values.tracing.enabled }}
trace: {{ toJson (dict "endpoint" (include "selvage.traceEndpoint" $root) "sample" $values.tracing.sample "clients" $values.tracing.clients "frames" (int64 $values.tracing.frames)) }}
{{- end }}
{{- with $values.monitoring.streams }}
metrics: {{ toJson (dict "streams" (int64 .)) }}
{{- end }}
{{- end }}

{{/* "true" if clients reach the edges by SRT. The argument is the values of an edge. */}}
{{- define "selvage.hasSrt" -}}
{{- $enabled := .srt.enabled -}}
{{- if ternary $enabled .rtmfp.enabled (kindIs "bool" $enabled) }}true{{ end -}}
{{- end }}

{{/* "true" if clients reach the edges by UDP. The argument is the values of an edge. */}}
{{- define "selvage.hasUdp" -}}
{{- if or .rtmfp.enabled (include "selvage.hasSrt" .) .webrtc.enabled }}true{{ end -}}
{{- end }}

{{- define "selvage.edgeConfig" -}}
{{- $values := .Values -}}
{{- $listen := $values.listenAddress -}}
{{ include "selvage.commonConfig" (list . "edge") }}
origins: ["dns:{{ include "selvage.originsHost" . }}:{{ $values.origin.port }}"]
drain_grace: {{ $values.edge.drain.seconds }}s
listen:
  rtmp: "{{ $listen }}:{{ $values.edge.ports.rtmp }}"
  http: "{{ $listen }}:{{ $values.edge.ports.http }}"
  {{- if $values.edge.tls.enabled }}
  rtmps: "{{ $listen }}:{{ $values.edge.ports.rtmps }}"
  {{- end }}
  {{- if $values.edge.proxyProtocol }}
  proxy_protocol: {{ toJson $values.edge.proxyProtocol }}
  {{- end }}
rtmfp:
  enabled: {{ $values.edge.rtmfp.enabled }}
{{- if eq (toString $values.edge.srt.enabled) "false" }}
srt:
  enabled: false
{{- end }}
{{- if eq (toString $values.edge.webrtc.enabled) "false" }}
webrtc: {enabled: false}
{{- else if $values.edge.webrtc.addresses }}
webrtc: {addresses: {{ toJson $values.edge.webrtc.addresses }}}
{{- end }}
{{- if $values.edge.tls.enabled }}
tls:
  cert: /etc/selvage/tls/tls.crt
  key: /etc/selvage/tls/tls.key
{{- end }}
{{- if .Values.access.open }}
access: {open: true}
{{- else if include "selvage.publishKey" . }}
access:
  allow:
  - {may: [publish, write], key_file: /etc/selvage/access/key}
{{- end }}
{{- end }}

{{- define "selvage.originConfig" -}}
{{- $values := .Values -}}
{{ include "selvage.commonConfig" (list . "origin") }}
listen: "{{ $values.listenAddress }}:{{ $values.origin.port }}"
http: "{{ $values.listenAddress }}:{{ $values.origin.httpPort }}"
data: /var/lib/selvage
drain_grace: {{ $values.origin.drainSeconds }}s
cluster:
  name: {{ $values.origin.clusterName | default (include "selvage.fullname" .) | quote }}
  peers:
  {{- range $ordinal := until (int $values.origin.founders) }}
  - {{ add1 $ordinal }}={{ include "selvage.originAddress" (list $ $ordinal) }}
  {{- end }}
{{- if or $values.apps.configMaps $values.apps.existingClaim }}
apps:
  folder: /apps
{{- end }}
{{- end }}

{{/*
The addresses at which origins with an empty disk, or removed ones, look for the cluster. Other
origins ignore them, so a change must not restart the pods: the name of the ConfigMap does not depend on
this part of the configuration.
*/}}
{{- define "selvage.originJoin" -}}
{{- if gt (int .Values.origin.replicas) 1 -}}
cluster:
  join:
  {{- range $ordinal := until (int .Values.origin.replicas) }}
  - {{ include "selvage.originAddress" (list $ $ordinal) }}
  {{- end }}
{{- end -}}
{{- end }}

{{/* The protocols in a list of Service ports, separated by spaces. */}}
{{- define "selvage.protocols" -}}
{{- $found := list -}}
{{- range . }}{{ $found = append $found (.protocol | default "TCP") }}{{ end -}}
{{- $found | uniq | sortAlpha | join " " -}}
{{- end }}

{{/* The protocols of one port number. Takes (list number ports). */}}
{{- define "selvage.protocolsAt" -}}
{{- $number := index . 0 -}}
{{- $found := list -}}
{{- range index . 1 }}{{ if eq (int .port) $number }}{{ $found = append $found . }}{{ end }}{{ end -}}
{{- include "selvage.protocols" $found -}}
{{- end }}

{{/* Parts of pods. */}}

{{/*
Whether pods of a role have an admin port. It is on the loopback and set by variables, which `selvage
status` and `selvage drain` read as well. With hostNetwork the port would take a port of the node, so it is
only opened for an operator's own token. Takes (list $ "edge"), returns "true" or nothing.
*/}}
{{- define "selvage.admin" -}}
{{- $values := (index . 0).Values -}}
{{- $shared := and (eq (index . 1) "edge") $values.edge.hostNetwork -}}
{{- if and $values.admin.enabled (or $values.admin.existingSecret (not $shared)) -}}
true
{{- end -}}
{{- end }}

{{/* Whether other pods reach the admin port: origins for backups, edges for admin.service.from. Takes (list $ "edge"). */}}
{{- define "selvage.adminIsOpen" -}}
{{- $values := (index . 0).Values -}}
{{- if ternary $values.backup.schedule (and (not $values.edge.isExtraPool) $values.admin.service.from) (eq (index . 1) "origin") -}}
true
{{- end -}}
{{- end }}

{{/* The name of the process, in its configuration and in traces. Takes (list $ "edge"). */}}
{{- define "selvage.env" -}}
{{- $root := index . 0 -}}
{{- $role := index . 1 -}}
- name: SELVAGE_ID
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
{{- if eq $role "origin" }}
- name: SELVAGE_CLUSTER__ADVERTISE
  value: "$(SELVAGE_ID).{{ include "selvage.originsHost" $root }}:{{ $root.Values.origin.port }}"
{{- end }}
{{- with include "selvage.linkEnv" $root | trim }}
{{ . }}
{{- end }}
{{- /* The addresses of pods may be public ones, as with IPv6. */}}
{{- if and (eq $role "origin") (not $root.Values.linkTLS.enabled) (ne (include "selvage.secretMode" $root) "required") }}
- {name: SELVAGE_LINK__OPEN, value: "true"}
{{- end }}
{{- if and (eq $role "edge") (eq (toString $root.Values.access.trustLoopback) "true") }}
- {name: SELVAGE_ACCESS__TRUST_LOOPBACK, value: "true"}
{{- end }}
{{- if include "selvage.admin" . }}
- {name: SELVAGE_ADMIN__LISTEN, value: "{{ include "selvage.adminIsOpen" . | empty | ternary "127.0.0.1" $root.Values.listenAddress }}:{{ $root.Values.admin.port }}"}
{{- end }}
{{- if $root.Values.admin.enabled }}
- {name: SELVAGE_ADMIN__TOKEN_FILE, value: /etc/selvage/admin/{{ $root.Values.admin.secretKey }}}
{{- end }}
{{- /* If the admin API is at the public ports and they have TLS, plain HTTP refuses the token. */}}
{{- $admin := $root.Values.edge.config.admin | default dict }}
{{- if and (eq $role "edge") (or $root.Values.edge.tls.enabled (hasPrefix "https:" (include "selvage.publicUrl" $root))) (not (hasKey $admin "require_tls")) }}
{{- $names := list }}
{{- range $root.Values.edge.extraEnv }}{{ $names = append $names .name }}{{ end }}
{{- if and (or $admin.public (has "SELVAGE_ADMIN__PUBLIC" $names)) (not (has "SELVAGE_ADMIN__REQUIRE_TLS" $names)) }}
- {name: SELVAGE_ADMIN__REQUIRE_TLS, value: "true"}
{{- end }}
{{- end }}
{{- if $root.Values.tracing.enabled }}
- name: NODE_NAME
  valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
- name: OTEL_RESOURCE_ATTRIBUTES
  value: "k8s.namespace.name={{ $root.Release.Namespace }},k8s.pod.name=$(SELVAGE_ID),k8s.node.name=$(NODE_NAME)"
{{- end }}
{{- with (index $root.Values $role).extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/*
The secret and the certificates of links, as variables, so that `selvage cluster` finds them in the containers,
too.
*/}}
{{- define "selvage.linkEnv" -}}
- {name: SELVAGE_LINK__SECRET_FILE, value: /etc/selvage/link-secret/secret}
{{- if eq (include "selvage.secretMode" .) "optional" }}
- {name: SELVAGE_LINK__SECRET_OPTIONAL, value: "true"}
{{- end }}
{{- if .Values.linkTLS.enabled }}
- {name: SELVAGE_LINK__TLS__CERT, value: /etc/selvage/link/tls.crt}
- {name: SELVAGE_LINK__TLS__KEY, value: /etc/selvage/link/tls.key}
- {name: SELVAGE_LINK__TLS__CA, value: /etc/selvage/link/ca.crt}
- {name: SELVAGE_LINK__TLS__NAME, value: {{ include "selvage.linkName" . }}}
{{- end }}
{{- end }}

{{/* The mounts of these files. */}}
{{- define "selvage.linkMounts" }}
- {name: link-secret, mountPath: /etc/selvage/link-secret, readOnly: true}
{{- if .Values.linkTLS.enabled }}
- {name: link, mountPath: /etc/selvage/link, readOnly: true}
{{- end }}
{{- end }}

{{/* Their volumes. Takes (list $ "edge"). */}}
{{- define "selvage.linkVolumes" -}}
{{- $root := index . 0 }}
- name: link-secret
  secret: {secretName: {{ include "selvage.sharedSecret" $root }}, defaultMode: 0440, items: [{key: secret, path: secret}]}
{{- if $root.Values.linkTLS.enabled }}
- name: link
  secret: {secretName: {{ include "selvage.linkSecret" . }}, defaultMode: 0440}
{{- end }}
{{- end }}

{{/* The three probes. Takes (list $ "edge"). */}}
{{- define "selvage.probes" -}}
{{- $root := index . 0 -}}
{{- $port := ternary $root.Values.edge.ports.http $root.Values.origin.httpPort (eq (index . 1) "edge") -}}
{{- $exec := eq $root.Values.probes.kind "exec" -}}
{{- /* A large log takes time to load. */ -}}
startupProbe:
  {{- if $exec }}
  exec: {command: [/selvage, probe, startup, --http, "127.0.0.1:{{ $port }}"]}
  {{- else }}
  httpGet: {path: /startupz, port: http}
  {{- end }}
  periodSeconds: 2
  timeoutSeconds: 3
  failureThreshold: 300
{{- /* Checks only the process: restarts do not help a cluster without a leader. */}}
livenessProbe:
  {{- if $exec }}
  exec: {command: [/selvage, probe, live, --http, "127.0.0.1:{{ $port }}"]}
  {{- else }}
  httpGet: {path: /livez, port: http}
  {{- end }}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
{{- /*
An origin must know a leader, an edge must reach an origin. A terminating edge goes on passing: it gets no new clients
anyway, and kube-proxy would end its RTMFP sessions.
*/}}
{{- $ready := ternary "serving" "ready" (eq (index . 1) "edge") }}
readinessProbe:
  {{- if $exec }}
  exec: {command: [/selvage, probe, {{ $ready }}, --http, "127.0.0.1:{{ $port }}"]}
  {{- else }}
  httpGet: {path: /{{ $ready }}z, port: http}
  {{- end }}
  periodSeconds: 5
  timeoutSeconds: 3
  failureThreshold: 2
{{- end }}

{{/* Takes (list $ "edge"). */}}
{{- define "selvage.mounts" -}}
{{- $root := index . 0 -}}
- {name: config, mountPath: /etc/selvage/config, readOnly: true}
{{- include "selvage.linkMounts" $root }}
{{- if $root.Values.admin.enabled }}
- {name: admin, mountPath: /etc/selvage/admin, readOnly: true}
{{- end }}
{{- end }}

{{/* Changes whenever `--check` could have another result. Takes (list $ configuration image values). */}}
{{- define "selvage.settings" -}}
{{- $all := (index . 0).Values -}}
{{- $values := index . 3 -}}
{{- $extra := list $values.extraEnv $values.envFrom $values.extraVolumes $values.extraVolumeMounts $values.tls $values.secrets -}}
{{- $secrets := list $all.admin.existingSecret $all.access.existingSecret (include "selvage.sharedSecret" (index . 0)) -}}
{{- $extra = concat $extra $secrets (list $all.linkTLS $all.apps.configMaps) | compact -}}
selvage/settings: {{ list (index . 1) (index . 2) $extra | toJson | sha256sum | trunc 16 | quote }}
{{- end }}

{{/* The spec of an origin's volume claim. Takes origin.persistence. */}}
{{- define "selvage.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with .storageClass }}
storageClassName: {{ . }}
{{- end }}
resources:
  requests:
    storage: {{ .size }}
{{- end }}

{{/* Takes (list $ "edge"), and optionally the pool whose ConfigMap is mounted. */}}
{{- define "selvage.volumes" -}}
{{- $root := index . 0 -}}
- name: config
  configMap: {name: {{ include "selvage.configName" (list $root (last .)) }}}
{{- include "selvage.linkVolumes" . }}
{{- if $root.Values.admin.enabled }}
- name: admin
  secret:
    secretName: {{ include "selvage.adminSecret" $root }}
    defaultMode: 0440
    items: [{key: {{ $root.Values.admin.secretKey }}, path: {{ $root.Values.admin.secretKey }}}]
{{- end }}
{{- end }}

{{/* Common parts of all pods that do not use the Kubernetes API. */}}
{{- define "selvage.podBase" -}}
serviceAccountName: {{ include "selvage.serviceAccount" . }}
automountServiceAccountToken: false
{{ include "selvage.podCommon" . }}
{{- end }}

{{- define "selvage.podCommon" -}}
{{- /* Service links would set variables that begin with SELVAGE_, which the program reads as configuration. */ -}}
enableServiceLinks: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
{{- range . }}
- name: {{ . }}
{{- end }}
{{- end }}
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- end }}

{{- define "selvage.dnsEgress" -}}
- ports:
  - {protocol: UDP, port: 53}
  - {protocol: TCP, port: 53}
  {{- /* Policies apply to the port of the pod behind the Service: here that of OpenShift's DNS. */}}
  - {protocol: UDP, port: 5353}
  - {protocol: TCP, port: 5353}
{{- end }}

{{/* Allowed destinations of an edge or an origin with restricted egress. */}}
{{- define "selvage.egress" -}}
{{ include "selvage.dnsEgress" . }}
- to:
  - podSelector:
      matchLabels: {{- include "selvage.selector" (list . "origin") | nindent 8 }}
  ports:
  - {protocol: TCP, port: link}
{{- if and .Values.tracing.enabled .Values.tracing.endpoint }}
- ports:
  - {protocol: TCP, port: {{ regexFind "[0-9]+$" (trimSuffix "/" .Values.tracing.endpoint) | default "4317" }}}
{{- else if .Values.tracing.enabled }}
- to:
  - podSelector:
      matchLabels: {{- include "selvage.selector" (list . "jaeger") | nindent 8 }}
  ports:
  - {protocol: TCP, port: otlp}
{{- end }}
{{- with .Values.networkPolicy.extraEgress }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/*
A quantity such as 4Gi as PromQL: `4 * 1073741824`. Without a limit it is infinite.
Takes (list resources "memory").
*/}}
{{- define "selvage.limitBytes" -}}
{{- $limits := (index . 0).limits | default dict -}}
{{- $quantity := index $limits (index . 1) | default "Inf" | toString -}}
{{- $suffix := regexFind "[KMGTPkm]i?$" $quantity -}}
{{- $factors := dict "Ki" "1024" "Mi" "1048576" "Gi" "1073741824" "Ti" "1099511627776" "Pi" "1125899906842624" "k" "1000" "M" "1000000" "G" "1000000000" "T" "1000000000000" "P" "1000000000000000" "m" "0.001" -}}
{{- trimSuffix $suffix $quantity }} * {{ index $factors $suffix | default "1" -}}
{{- end }}
