{{- if .Values.jaeger.enabled -}}
# For trials: traces are kept in memory.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "selvage.fullname" . }}-jaeger
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "jaeger") | nindent 4 }}
spec:
  replicas: 1
  selector:
    matchLabels: {{- include "selvage.selector" (list . "jaeger") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "selvage.selector" (list . "jaeger") | nindent 8 }}
        {{- with .Values.commonLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "selvage.serviceAccount" . }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      containers:
      - name: jaeger
        image: {{ .Values.jaeger.image | quote }}
        imagePullPolicy: IfNotPresent
        ports:
        - {name: otlp, containerPort: 4317, protocol: TCP}
        - {name: ui, containerPort: 16686, protocol: TCP}
        readinessProbe:
          tcpSocket: {port: otlp}
        livenessProbe:
          tcpSocket: {port: ui}
          failureThreshold: 6
        resources: {{- toYaml .Values.jaeger.resources | nindent 10 }}
        securityContext: {{- toYaml .Values.containerSecurityContext | nindent 10 }}
        volumeMounts:
        - {name: tmp, mountPath: /tmp}
      volumes:
      - name: tmp
        emptyDir: {}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "selvage.fullname" . }}-jaeger
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "jaeger") | nindent 4 }}
spec:
  type: ClusterIP
  selector: {{- include "selvage.selector" (list . "jaeger") | nindent 4 }}
  ports:
  - {name: otlp, port: 4317, targetPort: otlp, protocol: TCP}
  - {name: ui, port: 16686, targetPort: ui, protocol: TCP}
{{- end }}
{{- if and .Values.jaeger.enabled .Values.networkPolicy.enabled }}
---
# Its page is reachable by kubectl port-forward, which policies do not affect.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "selvage.fullname" . }}-jaeger
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "jaeger") | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "selvage.selector" (list . "jaeger") | nindent 6 }}
  policyTypes:
  - Ingress
  ingress:
  - from:
    {{- range append (include "selvage.pools" . | splitList " ") "origin" }}
    - podSelector:
        matchLabels: {{- include "selvage.selector" (list $ .) | nindent 10 }}
    {{- end }}
    {{- if .Values.edge.hostNetwork }}
    {{- range .Values.networkPolicy.nodeCIDRs }}
    - ipBlock: {cidr: {{ . | quote }}}
    {{- end }}
    {{- end }}
    ports:
    - {protocol: TCP, port: otlp}
{{- end }}
