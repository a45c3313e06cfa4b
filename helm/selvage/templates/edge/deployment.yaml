{{- range $pool := include "selvage.pools" . | splitList " " }}
{{- with $ }}
{{- $edge := include "selvage.pool" (list . $pool) | fromJson -}}
{{- $name := printf "%s-%s" (include "selvage.fullname" .) $pool -}}
{{- $sleep := and (eq $edge.drain.preStop "sleep") (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) -}}
{{- $command := eq $edge.drain.preStop "command" -}}
{{- $publishers := int .Values.edge.drain.publisherSeconds -}}
{{- $drain := max $edge.drain.seconds $publishers -}}
{{- /* The preStop hook, and a reserve. */ -}}
{{- $margin := add (ternary $edge.drain.preStopSeconds 0 (ne $edge.drain.preStop "none")) 15 -}}
{{- $annotations := deepCopy ($edge.podAnnotations | default dict) -}}
{{- /* The cluster autoscaler waits only ten minutes. On the viewers' edges, the annotation would keep nodes after an event. */ -}}
{{- if and $publishers $edge.isExtraPool -}}
{{- $annotations = merge $annotations (dict "cluster-autoscaler.kubernetes.io/safe-to-evict" "false") -}}
{{- end -}}
{{- $live := lookup "apps/v1" "Deployment" .Release.Namespace $name -}}
{{- /* If an old edge keeps a new one off its node and no node is free, the old one has to go first. */ -}}
{{- $exclusive := or (eq $edge.antiAffinity "required") (ne (include "selvage.hasOwnNodes" $live) "") }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . $pool) | nindent 4 }}
  annotations: {{- include "selvage.recorded" . | nindent 4 }}
    {{- include "selvage.settings" (list . (print (include "selvage.poolConfig" (list . $pool)) (include "selvage.publishEnv" (list . $pool))) (include "selvage.poolImage" (list . $pool)) $edge) | nindent 4 }}
    {{- if include "selvage.scalesByJob" . }}
    selvage/replicas: job
    {{- end }}
spec:
  {{- if include "selvage.scalesByJob" . }}
  {{- else if not $edge.autoscaling.enabled }}
  replicas: {{ $edge.replicas }}
  {{- else if $live }}
  {{- /* Without the field, turning autoscaling on would leave one edge. */}}
  replicas: {{ max (int $live.spec.replicas) (int $edge.autoscaling.minReplicas) }}
  {{- end }}
  # A new edge may have to wait for the node of one that drains. Only edges with nodes of their own get the time of
  # a broadcast for that, because this deadline also reports pods that cannot start.
  progressDeadlineSeconds: {{ add (ternary $drain $edge.drain.seconds (or $exclusive $edge.hostNetwork)) $margin 600 }}
  strategy:
    type: RollingUpdate
    rollingUpdate:
      {{- if $edge.hostNetwork }}
      # Edges on the same node would conflict over their ports.
      maxSurge: 0
      maxUnavailable: 1
      {{- else }}
      maxSurge: 1
      maxUnavailable: {{ ternary 1 0 $exclusive }}
      {{- end }}
  selector:
    matchLabels: {{- include "selvage.selector" (list . $pool) | nindent 6 }}
  template:
    metadata:
      {{- with $annotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
      labels: {{- include "selvage.selector" (list . $pool) | nindent 8 }}
        {{- with merge (deepCopy $edge.podLabels) .Values.commonLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "selvage.podBase" . | nindent 6 }}
      {{- include "selvage.placement" (list . $pool (ternary "required" $edge.antiAffinity $edge.hostNetwork) $edge) | nindent 6 }}
      {{- if $edge.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      terminationGracePeriodSeconds: {{ add $drain $margin }}
      containers:
      - name: edge
        image: {{ include "selvage.poolImage" (list . $pool) | quote }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        args: [edge, --config, /etc/selvage/config/edge.toml]
        env: {{- include "selvage.asPool" (list . $pool "selvage.env" "edge") | nindent 8 }}
        {{- with include "selvage.publishEnv" (list . $pool) }}
        {{ . }}
        {{- end }}
        {{- with $edge.envFrom }}
        envFrom: {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if $sleep }}
        lifecycle:
          preStop:
            sleep: {seconds: {{ $edge.drain.preStopSeconds }}}
        {{- else if $command }}
        lifecycle:
          preStop:
            exec: {command: [/selvage, drain, --terminating, --wait, "{{ $drain }}s"]}
        {{- end }}
        ports:
        {{- $onHost := $edge.hostNetwork }}
        - {name: rtmp, containerPort: {{ $edge.ports.rtmp }}, protocol: TCP{{ if $onHost }}, hostPort: {{ $edge.ports.rtmp }}{{ end }}}
        {{- /* Also while RTMFP is off: see services.yaml. */}}
        - {name: rtmfp, containerPort: {{ $edge.ports.rtmp }}, protocol: UDP{{ if $onHost }}, hostPort: {{ $edge.ports.rtmp }}{{ end }}}
        {{- if $edge.tls.enabled }}
        - {name: rtmps, containerPort: {{ $edge.ports.rtmps }}, protocol: TCP{{ if $onHost }}, hostPort: {{ $edge.ports.rtmps }}{{ end }}}
        {{- end }}
        - {name: http, containerPort: {{ $edge.ports.http }}, protocol: TCP{{ if $onHost }}, hostPort: {{ $edge.ports.http }}{{ end }}}
        {{- if and (eq $pool "edge") (include "selvage.admin" (list . "edge")) }}
        - {name: admin, containerPort: {{ .Values.admin.port }}, protocol: TCP}
        {{- end }}
        {{- range $edge.srtPorts }}
        - {name: srt-{{ . }}, containerPort: {{ . }}, protocol: UDP}
        {{- end }}
        {{- include "selvage.probes" (list . "edge") | nindent 8 }}
        resources: {{- toYaml $edge.resources | nindent 10 }}
        securityContext: {{- toYaml .Values.containerSecurityContext | nindent 10 }}
        volumeMounts: {{- include "selvage.mounts" (list . "edge") | nindent 8 }}
        {{- if $edge.tls.enabled }}
        - {name: tls, mountPath: /etc/selvage/tls, readOnly: true}
        {{- end }}
        {{- if include "selvage.accessSecret" . }}
        - {name: access, mountPath: /etc/selvage/access, readOnly: true}
        {{- end }}
        {{- range $index, $secret := $edge.secrets }}
        - {name: secret-{{ $index }}, mountPath: /etc/selvage/secrets/{{ $secret }}, readOnly: true}
        {{- end }}
        {{- with $edge.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes: {{- include "selvage.volumes" (list . "edge" $pool) | nindent 6 }}
      {{- with $edge.extraVolumes }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- range $index, $secret := $edge.secrets }}
      - name: secret-{{ $index }}
        secret: {secretName: {{ quote $secret }}, defaultMode: 0440}
      {{- end }}
      {{- if $edge.tls.enabled }}
      - name: tls
        secret: {secretName: {{ include "selvage.edgeSecret" . }}, defaultMode: 0440}
      {{- end }}
      {{- with include "selvage.accessSecret" . }}
      - name: access
        {{- /* With an item, the kubelet waits until the Secret has the key. */}}
        secret: {secretName: {{ . }}, defaultMode: 0440{{ if not $.Values.access.existingSecret }}, items: [{key: key, path: key}]{{ end }}}
      {{- end }}
{{- end }}
{{- end }}
