{{- $edge := .Values.edge -}}
{{- $config := mergeOverwrite (deepCopy $edge.config) (fromYaml (include "selvage.edgeConfig" .)) -}}
{{- $sleep := and (eq $edge.drain.preStop "sleep") (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) -}}
{{- $command := eq $edge.drain.preStop "command" -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "selvage.fullname" . }}-edge
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "edge") | nindent 4 }}
  annotations: {{- include "selvage.recorded" . | nindent 4 }}
spec:
  {{- if not $edge.autoscaling.enabled }}
  replicas: {{ $edge.replicas }}
  {{- else }}
  {{- /* The current number, which the autoscaler controls. Without the field, turning autoscaling on would leave one edge. */}}
  {{- with lookup "apps/v1" "Deployment" .Release.Namespace (printf "%s-edge" (include "selvage.fullname" .)) }}
  replicas: {{ max (int .spec.replicas) (int $edge.autoscaling.minReplicas) }}
  {{- end }}
  {{- end }}
  strategy:
    type: RollingUpdate
    rollingUpdate:
      {{- if $edge.hostNetwork }}
      # Edges on the same node would conflict over their ports.
      maxSurge: 0
      maxUnavailable: 1
      {{- else }}
      maxSurge: 1
      maxUnavailable: 0
      {{- end }}
  selector:
    matchLabels: {{- include "selvage.selector" (list . "edge") | nindent 6 }}
  template:
    metadata:
      annotations:
        checksum/config: {{ include "selvage.toml" (list "" $config) | sha256sum }}
        {{- with $edge.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      labels: {{- include "selvage.selector" (list . "edge") | nindent 8 }}
        {{- with merge (deepCopy $edge.podLabels) .Values.commonLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "selvage.podBase" . | nindent 6 }}
      {{- include "selvage.placement" (list . "edge" (ternary "required" $edge.antiAffinity $edge.hostNetwork)) | nindent 6 }}
      {{- if $edge.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      # The preStop hook, the drain, and a reserve.
      terminationGracePeriodSeconds: {{ add $edge.drain.seconds (ternary $edge.drain.preStopSeconds 0 (ne $edge.drain.preStop "none")) 15 }}
      containers:
      - name: edge
        image: {{ include "selvage.image" . | quote }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        args: [edge, --config, /etc/selvage/config/edge.toml]
        env: {{- include "selvage.env" (list . "edge") | nindent 8 }}
        {{- if $sleep }}
        lifecycle:
          preStop:
            sleep: {seconds: {{ $edge.drain.preStopSeconds }}}
        {{- else if $command }}
        lifecycle:
          preStop:
            exec: {command: [/selvage, drain, --wait, "{{ $edge.drain.seconds }}s"]}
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
      volumes: {{- include "selvage.volumes" (list . "edge") | nindent 6 }}
      {{- if $edge.tls.enabled }}
      - name: tls
        secret: {secretName: {{ include "selvage.edgeSecret" . }}, defaultMode: 0440}
      {{- end }}
      {{- with include "selvage.accessSecret" . }}
      - name: access
        secret: {secretName: {{ . }}, defaultMode: 0440}
      {{- end }}
