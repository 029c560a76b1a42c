{{- define "dfs.metadataSettings" }}
DFS_LISTEN: 0.0.0.0:8080
{{- /* These form a cluster only if none of them has data. A member that comes later waits until it is added. */}}
DFS_INITIAL_MEMBERS: {{ include "dfs.members" . | quote }}
{{- end }}

{{- define "dfs.chunkSettings" }}
DFS_LISTEN: 0.0.0.0:3001
DFS_METADATA: {{ include "dfs.memberAddresses" . | quote }}
DFS_CAPACITY: "0"
{{- end }}

{{- define "dfs.gatewaySettings" }}
DFS_S3_LISTEN: 0.0.0.0:9000
DFS_WEB_LISTEN: 0.0.0.0:9001
DFS_METADATA: {{ include "dfs.memberAddresses" . | quote }}
{{- /* Less than terminationGracePeriodSeconds. */}}
DFS_DRAIN_SECONDS: "45"
{{- with include "dfs.webUrl" . }}
DFS_WEB_URL: {{ quote . }}
{{- end }}
{{- if and .Values.ingress.enabled .Values.ingress.hosts.s3 }}
DFS_S3_URL: {{ printf "https://%s" .Values.ingress.hosts.s3 | quote }}
{{- end }}
{{- if include "dfs.consoleUrl" . }}
{{- if not (include "dfs.webUrl" .) }}
{{- fail "the console's share links need an address: set ingress.hosts.web or gateway.webUrl" }}
{{- end }}
DFS_CONSOLE_LISTEN: 0.0.0.0:9002
DFS_CONSOLE_URL: {{ include "dfs.consoleUrl" . | quote }}
{{- else if .Values.console.enabled }}
DFS_CONSOLE_LISTEN: 127.0.0.1:9002
{{- end }}
{{- with .Values.gateway.trustedProxies }}
DFS_TRUSTED_PROXIES: {{ join "," . | quote }}
{{- end }}
{{- if .Values.gateway.publicTlsSecret }}
DFS_PUBLIC_CERT: /etc/dfs-public/tls.crt
DFS_PUBLIC_KEY: /etc/dfs-public/tls.key
{{- end }}
{{- if .Values.bridge.enabled }}
DFS_BRIDGE: {{ include "dfs.name" (list . "bridge-0") }}.{{ include "dfs.host" (list . "bridge") }}:9002
{{- end }}
{{- end }}

{{- range list "metadata metadata-server" "chunk chunk-server" "gateway gateway" }}
{{- $kind := splitList " " . | first }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "dfs.metadata" (list $ (print $kind "-settings") (splitList " " . | last)) | nindent 2 }}
data:
  {{- include "dfs.settings" (list $ $kind) | nindent 2 }}
{{- end }}
