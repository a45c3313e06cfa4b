{{/* Scheduling of pods. Takes (list $ component antiAffinity values). */}}
{{- define "selvage.placement" -}}
{{- $root := index . 0 -}}
{{- $role := index . 1 -}}
{{- $anti := index . 2 -}}
{{- $values := index . 3 -}}
{{- $own := dict "matchLabels" (include "selvage.selector" (list $root $role) | fromYaml) -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $own -}}
{{- $affinity := deepCopy ($values.affinity | default dict) -}}
{{- $spread := list -}}
{{- /* In a rolling update, old pods must not count: the new ones would avoid their nodes, and end on one node together. */ -}}
{{- $revision := ternary dict (dict "matchLabelKeys" (list "pod-template-hash")) (eq $role "origin") -}}
{{- if ne $anti "none" -}}
{{- $kind := printf "%sDuringSchedulingIgnoredDuringExecution" $anti -}}
{{- if and (eq $anti "preferred") (semverCompare ">=1.31.0-0" $root.Capabilities.KubeVersion.Version) -}}
{{- $term = merge $term $revision -}}
{{- else if and (eq $anti "preferred") $revision -}}
{{- /* Before Kubernetes 1.31, only spread constraints can tell revisions apart. */ -}}
{{- $spread = append $spread (merge (dict "maxSkew" 1 "whenUnsatisfiable" "ScheduleAnyway") $term $revision) -}}
{{- end -}}
{{- if not $spread -}}
{{- $rules := $affinity.podAntiAffinity | default dict -}}
{{- $rule := ternary $term (dict "weight" 100 "podAffinityTerm" $term) (eq $anti "required") -}}
{{- $_ := set $affinity "podAntiAffinity" (set $rules $kind (prepend (index $rules $kind | default list) $rule)) -}}
{{- end -}}
{{- end -}}
{{- with $values.zoneSpread -}}
{{- $spread = append $spread (merge (dict "maxSkew" 1 "topologyKey" "topology.kubernetes.io/zone" "whenUnsatisfiable" . "labelSelector" $own) $revision) -}}
{{- end -}}
{{- with $affinity -}}
affinity: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $spread }}
topologySpreadConstraints: {{- toYaml . | nindent 0 }}
{{- end }}
{{- $tolerations := $values.tolerations | default list }}
{{- if ne $role "origin" }}
{{- $named := list }}
{{- range $tolerations }}{{ $named = append $named (.key | default "") }}{{ end }}
{{- /* Kubernetes would replace the edges of a lost node only after five minutes. */}}
{{- range $taint := list "node.kubernetes.io/unreachable" "node.kubernetes.io/not-ready" }}
{{- if not (has $taint $named) }}
{{- $tolerations = append $tolerations (dict "key" $taint "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" (int $values.lostNodeSeconds)) }}
{{- end }}
{{- end }}
{{- end }}
{{- include "selvage.nodes" (dict "nodeSelector" $values.nodeSelector "tolerations" $tolerations) }}
{{- with $values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- end }}

{{/* The eligible nodes. Takes the values of a role. */}}
{{- define "selvage.nodes" -}}
{{- with .nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .tolerations }}
tolerations: {{- toYaml . | nindent 0 }}
{{- end }}
{{- end }}
