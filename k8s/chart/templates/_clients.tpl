{{/* The pods that run dfsctl with the first admin's key. */}}

{{/* list ROOT COMPONENT. A pod template's metadata, and its spec but for containers and volumes. */}}
{{- define "dfs.clientPod" -}}
metadata:
  labels:
    {{- include "dfs.clientLabels" . | nindent 4 }}
spec:
  automountServiceAccountToken: false
  {{- include "dfs.podDefaults" (first .) | nindent 2 }}
  {{- with pick (first .).Values.dfsctl "nodeSelector" "tolerations" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/* list ROOT RESOURCES. /tmp is part of the root file system, because `kubectl drain` refuses a pod with an emptyDir. */}}
{{- define "dfs.clientContainer" -}}
{{ include "dfs.containerDefaults" (list (first .) "dfsctl") | replace "readOnlyRootFilesystem: true" "readOnlyRootFilesystem: false" }}
resources:
  {{- last . | default dict | toYaml | nindent 2 }}
{{- end }}

{{/* ROOT */}}
{{- define "dfs.clientVolume" -}}
- { name: config, secret: { secretName: {{ include "dfs.name" (list . "dfsctl") }}, defaultMode: 256 } } # 0400
{{- end }}

{{/* Waits for `kubectl exec`. A plain `sleep` as process 1 would ignore SIGTERM. */}}
{{- define "dfs.idleCommand" -}}
command: [bash, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
{{- end }}
