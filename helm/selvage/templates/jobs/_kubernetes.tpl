{{/* The only Jobs with a Kubernetes token: they set the number of edges, or fill a Secret with a random value. */}}

{{/* An account with a Role. Takes (list $ name rules). */}}
{{- define "selvage.kubernetesAccount" -}}
{{- $root := index . 0 -}}
{{- $name := index . 1 -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ $root.Release.Namespace }}
  labels: {{- include "selvage.labels" (list $root "tool") | nindent 4 }}
automountServiceAccountToken: false
{{- /* The platform may have put the credentials for the registry into the account of the other pods. */}}
{{- with (lookup "v1" "ServiceAccount" $root.Release.Namespace (include "selvage.serviceAccount" $root)).imagePullSecrets }}
{{- if not $root.Values.serviceAccount.create }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ $root.Release.Namespace }}
  labels: {{- include "selvage.labels" (list $root "tool") | nindent 4 }}
rules: {{- toYaml (index . 2) | nindent 0 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ $root.Release.Namespace }}
  labels: {{- include "selvage.labels" (list $root "tool") | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
- {kind: ServiceAccount, name: {{ $name }}, namespace: {{ $root.Release.Namespace }}}
{{- end }}

{{/* The spec of a Job that runs a command with such an account. Takes (list $ account args). */}}
{{- define "selvage.kubernetesJob" -}}
{{- $root := index . 0 -}}
backoffLimit: 4
activeDeadlineSeconds: 600
template:
  metadata: {{- include "selvage.toolMetadata" (list $root "kubernetes") | nindent 4 }}
  spec:
    serviceAccountName: {{ index . 1 }}
    automountServiceAccountToken: true
    {{- include "selvage.podCommon" $root | nindent 4 }}
    {{- include "selvage.nodes" $root.Values.edge | nindent 4 }}
    restartPolicy: Never
    containers:
    - name: {{ first (index . 2) }}
      image: {{ include "selvage.image" $root | quote }}
      imagePullPolicy: {{ $root.Values.image.pullPolicy }}
      args: {{ toJson (index . 2) }}
      resources:
        requests: {cpu: 20m, memory: 32Mi}
        limits: {memory: 128Mi}
      securityContext: {{- toYaml $root.Values.containerSecurityContext | nindent 8 }}
{{- end }}
