{{- /* Runs before the release's objects exist or change, so all that it needs is a hook too. */}}
{{- define "dfs.hooks.beforePrepare" -}}
helm.sh/hook: pre-install,pre-upgrade,pre-rollback
helm.sh/hook-weight: "-1"
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{- /* RBAC cannot limit "create" to names. Without "update", the job cannot overwrite the root or the master key. */}}
{{- define "dfs.hooks.prepareRules" -}}
{{ include "dfs.hooks.certificateRules" . }}
- { apiGroups: [""], resources: [secrets], verbs: [create] }
- { apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list, patch] }
{{ include "dfs.hooks.statefulSetRule" . }}
{{- end }}

{{- if .Values.hooks.enabled }}
{{ include "dfs.hooks.account" (list . "prepare" (include "dfs.hooks.prepareRules" .) (include "dfs.hooks.beforePrepare" .)) }}
{{- if .Values.networkPolicy.enabled }}
---
# For a namespace that denies all egress already. The address of the Kubernetes API is not known here.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "dfs.metadata" (list . "prepare" "prepare") | nindent 2 }}
  annotations:
    {{- include "dfs.hooks.beforePrepare" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "dfs.selector" (list . "prepare") | nindent 6 }}
  policyTypes: [Egress]
  egress: [{}]
{{- end }}
---
{{ include "dfs.hooks.job" (list . "prepare" "pre-install,pre-upgrade,pre-rollback") }}
{{- end }}
