{{/* The parts that the pods of servers share. "KIND" is a section of the values: metadata, chunk, gateway or bridge. */}}

{{/* list ROOT KIND. The data of the ConfigMap KIND-settings. */}}
{{- define "dfs.settings" -}}
{{- $root := first . -}}
{{- $own := include (printf "dfs.%sSettings" (last .)) $root | fromYaml -}}
{{- $all := merge $own (dict "DFS_LOG_LEVEL" $root.Values.logLevel "DFS_LOG_FORMAT" "json" "DFS_METRICS_LISTEN" "0.0.0.0:9090") -}}
{{- range $name, $value := (get $root.Values (last .)).settings -}}
{{- if not (kindIs "invalid" $value) -}}
{{- $_ := set $all $name (include "dfs.text" $value) -}}
{{- end -}}
{{- end -}}
{{ toYaml $all }}
{{- end }}

{{/* list ROOT KIND PROGRAM. A pod template's metadata, and its spec but for containers and volumes. */}}
{{- define "dfs.serverPod" -}}
{{- $root := first . -}}
{{- $values := get $root.Values (index . 1) -}}
{{- $component := list $root (last .) -}}
metadata:
  labels:
    {{- include "dfs.podLabels" $component | nindent 4 }}
  annotations:
    kubectl.kubernetes.io/default-container: {{ last . }}
    {{- /* Servers read their settings only at the start, so a change must give a new revision. */}}
    checksum/settings: {{ include "dfs.settings" (initial .) | sha256sum | quote }}
    {{- range $name, $value := $values.podAnnotations }}
    {{ quote $name }}: {{ include "dfs.text" $value | quote }}
    {{- end }}
spec:
  serviceAccountName: {{ include "dfs.name" $component }}
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 60
  {{- include "dfs.podDefaults" $root | nindent 2 }}
  {{- range $name, $value := pick $values "nodeSelector" "tolerations" "priorityClassName" }}
  {{- if $value }}
  {{- dict $name $value | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  {{- with $values.antiAffinity }}
  affinity:
    podAntiAffinity:
      {{- if eq . "required" }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              {{- include "dfs.selector" $component | nindent 14 }}
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                {{- include "dfs.selector" $component | nindent 16 }}
      {{- end }}
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          {{- include "dfs.selector" $component | nindent 10 }}
  {{- end }}
{{- end }}

{{/* list ROOT KIND PROGRAM PORT. A server's container but for env, ports and mounts. PORT answers the probes. */}}
{{- define "dfs.serverContainer" -}}
{{- $root := first . -}}
{{ include "dfs.containerDefaults" (list $root (index . 2)) }}
envFrom:
  - configMapRef: { name: {{ include "dfs.name" (list $root (index . 1)) }}-settings }
livenessProbe:
  httpGet: { path: /health, port: {{ last . }}, scheme: HTTPS }
  periodSeconds: 10
  failureThreshold: 6
  timeoutSeconds: 5
readinessProbe:
  httpGet: { path: /ready, port: {{ last . }}, scheme: HTTPS }
  periodSeconds: 5
  failureThreshold: 2
  timeoutSeconds: 5
resources:
  {{- (get $root.Values (index . 1)).resources | default dict | toYaml | nindent 2 }}
{{- end }}

{{/* list ROOT PROGRAM */}}
{{- define "dfs.serviceAccount" -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "dfs.metadata" (append . (last .)) | nindent 2 }}
automountServiceAccountToken: false
{{- end }}

{{/* The section "storage" of the values. */}}
{{- define "dfs.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
resources: { requests: { storage: {{ .size }} } }
{{- end }}

{{/* list ROOT KIND. Kubernetes refuses every change of a claim template, of its labels too. */}}
{{- define "dfs.dataClaim" -}}
persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
      labels:
        app.kubernetes.io/name: {{ include "dfs.name" (list (first .) "distribute") }}
        app.kubernetes.io/part-of: distribute
    spec:
      {{- include "dfs.claimSpec" (get (first .).Values (last .)).storage | nindent 6 }}
{{- end }}

{{/* The section "service" of the values. Without "Local", all callers would have the addresses of nodes. */}}
{{- define "dfs.serviceType" -}}
{{- if ne .type "ClusterIP" -}}
type: {{ .type }}
externalTrafficPolicy: Local
{{- end -}}
{{- end }}

{{/* A list from the values, as further items of the list before it: list INDENT ITEMS */}}
{{- define "dfs.more" -}}
{{- if last . }}{{ toYaml (last .) | nindent (first .) }}{{ end -}}
{{- end }}

{{- define "dfs.zoneField" -}}
{ fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
{{- end }}
