{{- if and (include "selvage.admin" (list . "edge")) .Values.admin.service.enabled -}}
# The console. Unless admin.service.from is set, the port is on the pods' loopback, which only `kubectl port-forward` reaches.
# The second port lets the same command also forward the port for viewers.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "selvage.fullname" . }}-admin
  namespace: {{ .Release.Namespace }}
  labels: {{- include "selvage.labels" (list . "edge") | nindent 4 }}
spec:
  selector: {{- include "selvage.selector" (list . "edge") | nindent 4 }}
  ports:
  - {name: admin, port: {{ .Values.admin.port }}, targetPort: {{ .Values.admin.port }}, protocol: TCP}
  - {name: streams, port: {{ .Values.edge.ports.rtmp }}, targetPort: {{ .Values.edge.ports.rtmp }}, protocol: TCP}
{{- end }}
