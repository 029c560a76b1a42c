{{/* What the chart tells its jobs. */}}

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
{{ include "dfs.scheme" . }}://{{ $host }}:9000
{{- end }}

{{/* list ROOT NAME SECTION STORAGE. An item of a list. */}}
{{- define "dfs.hooks.volume" -}}
- name: {{ include "dfs.name" (slice . 0 2) | quote }}
  values: {{ index . 2 }}.storage
  spec: {{ include "dfs.claimSpec" (last .) | fromYaml | toJson }}
{{- end }}

{{/* ROOT. As dfsctl/kubernetes/src/release.rs reads it. */}}
{{- define "dfs.hooks.release" -}}
namespace: {{ .Release.Namespace | quote }}
authoritySecret: {{ include "dfs.name" (list . "authority") | quote }}
keysSecret: {{ include "dfs.clusterKeys" . | quote }}
keysExist: {{ not (empty .Values.keys.existingSecret) }}
clientSecret: {{ include "dfs.name" (list . "dfsctl") | quote }}
metadata:
  {{- include "dfs.hooks.serverSet" (list . "metadata" 8080 (include "dfs.serviceHosts" (list . "api") | fromJsonArray)) | nindent 2 }}
chunk:
  {{- include "dfs.hooks.serverSet" (list . "chunk" 3001 list) | nindent 2 }}
gateways:
  - id: gateway
    secret: {{ include "dfs.name" (list . "gateway-tls") | quote }}
    hosts: {{ print (include "dfs.host" (list . "gateway")) "," (include "dfs.gatewayHosts" .) | nospace | splitList "," | compact | uniq | toJson }}
  {{- if .Values.bridge.enabled }}
  - id: bridge
    secret: {{ include "dfs.name" (list . "bridge-tls") | quote }}
    hosts: {{ include "dfs.serviceHosts" (list . "bridge") }}
  {{- end }}
gatewayDeployment: {{ include "dfs.name" (list . "gateway") | quote }}
s3Endpoint: {{ include "dfs.hooks.s3Endpoint" . | quote }}
{{- $server := ternary .Values.gateway .Values.standalone (empty (include "dfs.standalone" .)) }}
s3Region: {{ get ($server.settings | default dict) "DFS_REGION" | default "us-east-1" | quote }}
{{- $buckets := list }}
{{- range .Values.buckets }}
{{- $bucket := pick (include "dfs.retention.asKeep" . | fromJson) "name" "copies" "erasure" "keep" }}
{{- if hasKey . "versioning" }}{{ $_ := set $bucket "versioning" (has .versioning (list true "on")) }}{{ end }}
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
standaloneClaim: {{ include "dfs.name" (list . "standalone") | quote }}
{{- if include "dfs.standalone" . }}
standalone: true
singleClaims:
{{ include "dfs.hooks.volume" (list . "standalone" "standalone" .Values.standalone.storage) }}
{{- else }}
{{- $backup := .Values.backup.metadata }}
rolloutJob: {{ include "dfs.name" (list . "rollout") | quote }}
backupClaim: {{ $backup.storage.existingClaim | default (include "dfs.name" (list . "backup")) | quote }}
claimTemplates:
{{- range list "metadata" "chunk" (ternary "bridge" "" .Values.bridge.enabled) | compact }}
{{ include "dfs.hooks.volume" (list $ . . (get $.Values .).storage) }}
{{- end }}
{{- if and $backup.enabled (not $backup.storage.existingClaim) }}
singleClaims:
{{ include "dfs.hooks.volume" (list . "backup" "backup.metadata" $backup.storage) }}
{{- end }}
{{- end }}
{{- end }}

{{/* ROOT. An item of "env". Kubernetes reads $(NAME) in a value as a variable, and $$ as $. */}}
{{- define "dfs.hooks.releaseEnv" -}}
- name: DFS_RELEASE
  value: {{ include "dfs.hooks.release" . | fromYaml | toJson | replace "$" "$$" | quote }}
{{- end }}
