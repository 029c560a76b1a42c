{{/* What the three jobs share. Their program is `dfsctl kubernetes`. */}}

{{/* list ROOT KIND PORT HOSTS */}}
{{- define "dfs.hooks.serverSet" -}}
{{- $root := first . -}}
{{- $kind := index . 1 -}}
statefulSet: {{ include "dfs.name" (list $root $kind) | quote }}
replicas: {{ int (get $root.Values $kind).replicas }}
domain: {{ include "dfs.host" (list $root $kind) | quote }}
port: {{ index . 2 }}
claim: data
secret: {{ include "dfs.name" (list $root (print $kind "-tls")) | quote }}
hosts: {{ toJson (last .) }}
{{- end }}

{{/* ROOT. A public certificate seldom has the name of the Service. */}}
{{- define "dfs.hooks.s3Endpoint" -}}
{{- $host := include "dfs.host" (list . "gateway") -}}
{{- if .Values.gateway.publicTlsSecret -}}
{{- range .Values.gateway.hosts | default list | reverse -}}
{{- if not (regexMatch "[*:]" .) }}{{ $host = . }}{{ end -}}
{{- end -}}
{{- end -}}
https://{{ $host }}:9000
{{- end }}

{{/* ROOT. As dfsctl/kubernetes/src/release.rs reads it. */}}
{{- define "dfs.hooks.release" -}}
namespace: {{ .Release.Namespace | quote }}
authoritySecret: {{ include "dfs.name" (list . "authority") | quote }}
keysSecret: {{ include "dfs.clusterKeys" . | quote }}
keysExist: {{ not (empty .Values.keys.existingSecret) }}
clientSecret: {{ include "dfs.name" (list . "dfsctl") | quote }}
metadata:
  {{- include "dfs.hooks.serverSet" (list . "metadata" 8080 (list (include "dfs.host" (list . "api")))) | nindent 2 }}
chunk:
  {{- include "dfs.hooks.serverSet" (list . "chunk" 3001 list) | nindent 2 }}
gateways:
  - id: gateway
    secret: {{ include "dfs.name" (list . "gateway-tls") | quote }}
    hosts: {{ print (include "dfs.host" (list . "gateway")) "," (include "dfs.gatewayHosts" .) | nospace | splitList "," | compact | toJson }}
  {{- if .Values.bridge.enabled }}
  - id: bridge
    secret: {{ include "dfs.name" (list . "bridge-tls") | quote }}
    hosts: [{{ include "dfs.host" (list . "bridge") | quote }}]
  {{- end }}
gatewayDeployment: {{ include "dfs.name" (list . "gateway") | quote }}
s3Endpoint: {{ include "dfs.hooks.s3Endpoint" . | quote }}
s3Region: {{ get (.Values.gateway.settings | default dict) "DFS_REGION" | default "us-east-1" | quote }}
{{- $buckets := list }}
{{- range .Values.buckets }}
{{- $bucket := pick . "name" "copies" "erasure" }}
{{- if hasKey . "versioning" }}{{ $_ := set $bucket "versioning" (has .versioning (list true "on")) }}{{ end }}
{{- if hasKey . "keep" }}{{ $_ := set $bucket "keep" (include "dfs.text" .keep) }}{{ end }}
{{- $buckets = append $buckets $bucket }}
{{- end }}
buckets: {{ toJson $buckets }}
{{- $keys := list }}
{{- range .Values.s3Keys }}
{{- $key := dict "secretName" .secretName "namespace" (.namespace | default $.Release.Namespace) }}
{{- $_ := set $key "buckets" (.buckets | default list) }}
{{- $_ := set $key "access" (.access | default "write") }}
{{- $_ := set $key "prefix" (.prefix | default "" | trimPrefix "/" | trimSuffix "*") }}
{{- $keys = append $keys $key }}
{{- end }}
s3Keys: {{ toJson $keys }}
patienceSeconds: {{ int .Values.hooks.patienceSeconds }}
okToStop: {{ .Values.hooks.okToStop }}
reloadsCertificates: {{ .Values.tls.reload }}
{{- end }}

{{/* ROOT. The names of the Secrets that have certificates, as JSON. */}}
{{- define "dfs.hooks.certificateSecrets" -}}
{{- $names := list -}}
{{- range list "metadata-tls" "chunk-tls" "gateway-tls" (ternary "bridge-tls" "" .Values.bridge.enabled) "dfsctl" | compact -}}
{{- $names = append $names (include "dfs.name" (list $ .)) -}}
{{- end -}}
{{ toJson $names }}
{{- end }}

{{/* ROOT */}}
{{- define "dfs.hooks.certificateRules" -}}
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [{{ include "dfs.name" (list . "authority") | quote }}, {{ include "dfs.clusterKeys" . | quote }}]
  verbs: [get]
- apiGroups: [""]
  resources: [secrets]
  resourceNames: {{ include "dfs.hooks.certificateSecrets" . }}
  verbs: [get, update]
{{- end }}

{{/* ROOT */}}
{{- define "dfs.hooks.statefulSetRule" -}}
- apiGroups: [apps]
  resources: [statefulsets]
  resourceNames: [{{ include "dfs.name" (list . "metadata") }}, {{ include "dfs.name" (list . "chunk") }}]
  verbs: [get]
{{- end }}

{{/* ROOT */}}
{{- define "dfs.hooks.rolloutRules" -}}
{{- $pods := list -}}
{{- range $kind := list "metadata" "chunk" -}}
{{- range until (int (get $.Values $kind).replicas) -}}
{{- $pods = append $pods (printf "%s-%d" (include "dfs.name" (list $ $kind)) .) -}}
{{- end -}}
{{- end -}}
{{ include "dfs.hooks.statefulSetRule" . }}
- { apiGroups: [apps], resources: [deployments], resourceNames: [{{ include "dfs.name" (list . "gateway") }}], verbs: [get] }
- { apiGroups: [""], resources: [pods], verbs: [list] }
- { apiGroups: [""], resources: [pods], resourceNames: {{ toJson $pods }}, verbs: [delete] }
- { apiGroups: [""], resources: [pods/eviction], resourceNames: {{ toJson $pods }}, verbs: [create] }
{{- end }}

{{/* list ROOT JOB RULES ANNOTATIONS. A ServiceAccount, its Role, and their binding. */}}
{{- define "dfs.hooks.account" -}}
{{- $root := first . -}}
{{- $job := index . 1 -}}
{{- $name := include "dfs.name" (list $root $job) -}}
{{- $metadata := include "dfs.metadata" (list $root $job $job) -}}
{{- with last . }}{{ $metadata = print $metadata "\nannotations:" (nindent 2 .) }}{{ end -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- $metadata | nindent 2 }}
rules:
  {{- index . 2 | trim | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- $metadata | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ $root.Release.Namespace | quote }} }
{{- end }}

{{/* list ROOT JOB. A Job's spec. */}}
{{- define "dfs.hooks.jobSpec" -}}
{{- $root := first . -}}
# The program retries what can succeed, so a failure is final. A pod that is evicted starts again.
backoffLimit: 0
podFailurePolicy:
  rules:
    - { action: Ignore, onPodConditions: [{ type: DisruptionTarget, status: "True" }] }
ttlSecondsAfterFinished: 86400
template:
  metadata:
    labels:
      {{- include "dfs.clientLabels" . | nindent 6 }}
  spec:
    restartPolicy: Never
    serviceAccountName: {{ include "dfs.name" . }}
    automountServiceAccountToken: true
    {{- include "dfs.podDefaults" $root | nindent 4 }}
    {{- with pick $root.Values.dfsctl "nodeSelector" "tolerations" }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    containers:
      - name: {{ last . }}
        {{- include "dfs.containerDefaults" (list $root "dfsctl") | nindent 8 }}
        command: [dfsctl, kubernetes, {{ last . }}]
        env:
          {{- /* Kubernetes reads $(NAME) in a value as a variable, and $$ as $. */}}
          - name: DFS_RELEASE
            value: {{ include "dfs.hooks.release" $root | fromYaml | toJson | replace "$" "$$" | quote }}
        terminationMessagePolicy: FallbackToLogsOnError
        resources:
          {{- $root.Values.hooks.resources | default dict | toYaml | nindent 10 }}
{{- end }}

{{/* list ROOT JOB EVENTS */}}
{{- define "dfs.hooks.job" -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "dfs.metadata" (list (first .) (index . 1) (index . 1)) | nindent 2 }}
  annotations:
    helm.sh/hook: {{ last . }}
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
spec:
  {{- include "dfs.hooks.jobSpec" (initial .) | nindent 2 }}
{{- end }}
