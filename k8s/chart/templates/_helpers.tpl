{{/* Names, labels and addresses. "ROOT" is the chart's top-level context. */}}

{{/* ROOT. A release's name may be too long for that of a server, and have dots or a first digit, which Services refuse. */}}
{{- define "dfs.prefix" -}}
{{- if kindIs "string" .Values.namePrefix -}}
{{- .Values.namePrefix -}}
{{- else if eq .Release.Name "dfs" -}}
{{- else if regexMatch "^[a-z][a-z0-9-]{0,29}$" .Release.Name -}}
{{- .Release.Name }}-
{{- else -}}
dfs-{{ .Release.Name | replace "." "-" | trunc 17 }}-{{ sha256sum .Release.Name | trunc 8 }}-
{{- end -}}
{{- end }}

{{/* list ROOT NAME */}}
{{- define "dfs.name" -}}
{{ include "dfs.prefix" (first .) }}{{ last . }}
{{- end }}

{{/* list ROOT SERVICE */}}
{{- define "dfs.host" -}}
{{ include "dfs.name" . }}.{{ (first .).Release.Namespace }}.svc
{{- end }}

{{/* ROOT. The Secret with master.key and admin.key. */}}
{{- define "dfs.clusterKeys" -}}
{{ .Values.keys.existingSecret | default (include "dfs.name" (list . "cluster-keys")) }}
{{- end }}

{{/* list ROOT PROGRAM */}}
{{- define "dfs.image" -}}
{{- $root := first . -}}
{{ $root.Values.image.registry | trimSuffix "/" }}/{{ last . }}:{{ include "dfs.text" ($root.Values.image.tag | default $root.Chart.AppVersion) }}
{{- end }}

{{/* A scalar as it was typed. Helm reads numbers as floats, and would print 2.68435456e+08. */}}
{{- define "dfs.text" -}}
{{ if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}

{{/* list ROOT COMPONENT. Selectors cannot change, so they have no label for the release: the name tells releases apart. */}}
{{- define "dfs.selector" -}}
app.kubernetes.io/name: {{ include "dfs.name" (list (first .) "distribute") }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* list ROOT COMPONENT */}}
{{- define "dfs.labels" -}}
{{ include "dfs.selector" . }}
app.kubernetes.io/part-of: distribute
{{- end }}

{{/* list ROOT COMPONENT */}}
{{- define "dfs.podLabels" -}}
{{ include "dfs.labels" . }}
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
{{- end }}

{{/* list ROOT COMPONENT. The labels of a pod that the network policies let call the servers. */}}
{{- define "dfs.clientLabels" -}}
{{ include "dfs.podLabels" . }}
dfs/client: "true"
{{- end }}

{{/* list ROOT NAME COMPONENT. What stands below "metadata:". */}}
{{- define "dfs.metadata" -}}
name: {{ include "dfs.name" (initial .) }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "dfs.labels" (list (first .) (last .)) | nindent 2 }}
{{- end }}

{{/* ROOT. NAME=HOST:PORT,.. of all metadata servers. */}}
{{- define "dfs.members" -}}
{{- $name := include "dfs.name" (list . "metadata") -}}
{{- range $i := until (int .Values.metadata.replicas) -}}
{{ if $i }},{{ end }}{{ $name }}-{{ $i }}={{ $name }}-{{ $i }}.{{ include "dfs.host" (list $ "metadata") }}:8080
{{- end -}}
{{- end }}

{{/* ROOT. HOST:PORT,.. of the pods and not of one Service, because callers must be able to find the leader. */}}
{{- define "dfs.memberAddresses" -}}
{{ regexReplaceAll "[^,=]+=" (include "dfs.members" .) "" }}
{{- end }}

{{/* ROOT. Empty if only a port-forward reaches the console. */}}
{{- define "dfs.consoleUrl" -}}
{{- if not .Values.console.enabled -}}
{{- else if .Values.console.url -}}
{{ .Values.console.url | trimSuffix "/" }}
{{- else if and .Values.ingress.enabled .Values.ingress.hosts.console -}}
https://{{ .Values.ingress.hosts.console }}
{{- end -}}
{{- end }}

{{/* ROOT. May be empty. */}}
{{- define "dfs.webUrl" -}}
{{- if .Values.gateway.webUrl -}}
{{ .Values.gateway.webUrl | trimSuffix "/" }}
{{- else if and .Values.ingress.enabled .Values.ingress.hosts.web -}}
https://{{ .Values.ingress.hosts.web }}
{{- end -}}
{{- end }}

{{/* ROOT. HOST,.. that the gateways' certificate has beside the name of their Service. May be empty. */}}
{{- define "dfs.gatewayHosts" -}}
{{- $hosts := .Values.gateway.hosts | default list -}}
{{- range list .Values.console.url .Values.gateway.webUrl | compact -}}
{{- $hosts = append $hosts (urlParse .).hostname -}}
{{- end -}}
{{ $hosts | uniq | join "," }}
{{- end }}

{{/* ROOT. What every pod's spec has. It meets the Pod Security profile "restricted". */}}
{{- define "dfs.podDefaults" -}}
enableServiceLinks: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ if kindIs "string" . }}{{ quote . }}{{ else }}{{ quote .name }}{{ end }}
  {{- end }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  {{- /* "Always" would open the bridge's key to the group at each start, and the bridge refuses such a file. */}}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end }}

{{/* list ROOT PROGRAM. What every container has. */}}
{{- define "dfs.containerDefaults" -}}
image: {{ include "dfs.image" . | quote }}
imagePullPolicy: {{ (first .).Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}
