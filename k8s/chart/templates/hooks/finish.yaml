{{- /* Its rights belong to the release and are no hooks, so that a rollout goes on after helm has stopped waiting. */}}
{{- define "dfs.hooks.finishRules" -}}
- apiGroups: [""]
  resources: [secrets]
  resourceNames:
    - {{ include "dfs.name" (list . "dfsctl") }}
    {{- if not .Values.tls.reload }}
    - {{ include "dfs.name" (list . "metadata-tls") }}
    - {{ include "dfs.name" (list . "chunk-tls") }}
    {{- end }}
  verbs: [get]
- { apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list] }
{{ include "dfs.hooks.rolloutRules" . }}
{{- end }}

{{- if .Values.hooks.enabled }}
{{ include "dfs.hooks.account" (list . "finish" (include "dfs.hooks.finishRules" .) "") }}
{{- $secrets := dict }}
{{- range .Values.s3Keys }}
{{- $namespace := .namespace | default $.Release.Namespace }}
{{- $_ := set $secrets $namespace (append (get $secrets $namespace | default list) .secretName) }}
{{- end }}
{{- $role := print (include "dfs.name" (list . "s3-keys")) "." .Release.Namespace }}
{{- range $namespace, $names := $secrets }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $role }}
  namespace: {{ quote $namespace }}
  labels:
    {{- include "dfs.labels" (list $ "finish") | nindent 4 }}
rules:
  - { apiGroups: [""], resources: [secrets], resourceNames: {{ toJson $names }}, verbs: [get, update] }
  - { apiGroups: [""], resources: [secrets], verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $role }}
  namespace: {{ quote $namespace }}
  labels:
    {{- include "dfs.labels" (list $ "finish") | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $role }} }
subjects:
  - { kind: ServiceAccount, name: {{ include "dfs.name" (list $ "finish") }}, namespace: {{ $.Release.Namespace | quote }} }
{{- end }}
---
{{ include "dfs.hooks.job" (list . "finish" "post-install,post-upgrade,post-rollback") }}
{{- end }}
