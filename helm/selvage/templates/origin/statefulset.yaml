{{- $origin := .Values.origin -}}
{{- $config := mergeOverwrite (deepCopy $origin.config) (fromYaml (include "selvage.originConfig" .)) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "selvage.originName" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "origin") | nindent 4 }}
  annotations: {{- include "selvage.recorded" . | nindent 4 }}
    {{- include "selvage.settings" (list . $config (include "selvage.image" .) $origin) | nindent 4 }}
spec:
  replicas: {{ $origin.replicas }}
  serviceName: {{ include "selvage.originName" . }}
  # In parallel: founders wait for each other, and after a restart of all origins the first one alone
  # would never be ready.
  podManagementPolicy: Parallel
  minReadySeconds: {{ $origin.minReadySeconds }}
  updateStrategy:
    type: {{ $origin.updateStrategy }}
  selector:
    matchLabels: {{- include "selvage.selector" (list . "origin") | nindent 6 }}
  template:
    metadata:
      {{- with $origin.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
      labels: {{- include "selvage.selector" (list . "origin") | nindent 8 }}
        {{- with merge (deepCopy $origin.podLabels) .Values.commonLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "selvage.podBase" . | nindent 6 }}
      {{- include "selvage.placement" (list . "origin" $origin.antiAffinity $origin) | nindent 6 }}
      # The drain, 2 s for a change of leader, 2 s for closing links, and a reserve.
      terminationGracePeriodSeconds: {{ add $origin.drainSeconds 20 }}
      containers:
      - name: origin
        image: {{ include "selvage.image" . | quote }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        args: [origin, --config, /etc/selvage/config/origin.toml]
        env: {{- include "selvage.env" (list . "origin") | nindent 8 }}
        {{- with $origin.envFrom }}
        envFrom: {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - {name: link, containerPort: {{ $origin.port }}, protocol: TCP}
        - {name: http, containerPort: {{ $origin.httpPort }}, protocol: TCP}
        {{- if include "selvage.adminIsOpen" (list . "origin") }}
        - {name: admin, containerPort: {{ .Values.admin.port }}, protocol: TCP}
        {{- end }}
        {{- include "selvage.probes" (list . "origin") | nindent 8 }}
        resources: {{- toYaml $origin.resources | nindent 10 }}
        securityContext: {{- toYaml .Values.containerSecurityContext | nindent 10 }}
        volumeMounts: {{- include "selvage.mounts" (list . "origin") | nindent 8 }}
        - {name: data, mountPath: /var/lib/selvage}
        {{- range $app, $_ := .Values.apps.configMaps }}
        - {name: app-{{ $app }}, mountPath: /apps/{{ $app }}, readOnly: true}
        {{- end }}
        {{- if .Values.apps.existingClaim }}
        - {name: apps, mountPath: /apps, readOnly: true}
        {{- end }}
        {{- with $origin.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes: {{- include "selvage.volumes" (list . "origin") | nindent 6 }}
      {{- with $origin.extraVolumes }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- range $app, $map := .Values.apps.configMaps }}
      - name: app-{{ $app }}
        configMap: {name: {{ $map }}}
      {{- end }}
      {{- with .Values.apps.existingClaim }}
      - name: apps
        persistentVolumeClaim: {claimName: {{ . }}, readOnly: true}
      {{- end }}
      {{- if not $origin.persistence.enabled }}
      - name: data
        emptyDir: {}
      {{- end }}
  {{- if $origin.persistence.enabled }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: {{ $origin.persistence.whenDeleted }}
    whenScaled: {{ $origin.persistence.whenScaled }}
  # Claims are immutable: their content must not depend on the version or on labels.
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
      labels: {{- include "selvage.selector" (list . "origin") | nindent 8 }}
      {{- with $origin.persistence.annotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec: {{- include "selvage.claimSpec" $origin.persistence | nindent 6 }}
  {{- end }}
