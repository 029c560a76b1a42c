{{- /* Refuses values that would otherwise be ignored, or collide. It renders nothing. */}}
{{- if eq (toString .Values.enabled) "false" }}
{{- fail (printf "enabled: false needs `condition: %s.enabled` at this dependency in the parent's Chart.yaml" .Chart.Name) }}
{{- end }}

{{- if regexMatch "^@?sha256:" (toString .Values.image.tag) }}
{{- fail "image.tag is a digest, and each image has its own: set image.digests" }}
{{- end }}

{{- include "dfs.retention.validate" . }}

{{- /* .Release is the only map that the subcharts of a release share. */}}
{{- $key := print "dfs.prefix/" (include "dfs.prefix" .) }}
{{- with get .Release $key }}
{{- fail (printf "%s and %s would give their objects the same names: set namePrefix for the one that is new" . $.Chart.Name) }}
{{- end }}
{{- $_ := set .Release $key .Chart.Name }}

{{- /* A parent may add a second cluster to its release, so only the Services of this alias count. */}}
{{- if .Release.IsUpgrade }}
{{- $prefixes := list }}
{{- range (lookup "v1" "Service" .Release.Namespace "").items }}
{{- $name := dig "labels" "app.kubernetes.io/name" "" .metadata }}
{{- $isOwn := eq (dig "annotations" "dfs/subchart" "" .metadata) (include "dfs.subchart" $) }}
{{- if and $isOwn (hasSuffix "distribute" $name) (eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name) }}
{{- $prefixes = append $prefixes (trimSuffix "distribute" $name) }}
{{- end }}
{{- end }}
{{- if and $prefixes (not (has (include "dfs.prefix" .) $prefixes)) }}
{{- fail (printf "namePrefix cannot change: the release has %q, and an empty cluster would take the place of its servers. Upgrade with all the values that `helm get values` shows" (first $prefixes)) }}
{{- end }}
{{- end }}

{{- if include "dfs.standalone" . }}
{{- $values := toJson .Values | fromJson }}
{{- $refused := list }}
{{- $defaults := dict "metadata.replicas" 3 "chunk.replicas" 3 "metadata.storage.size" "20Gi" "chunk.storage.size" "100Gi" "console.enabled" true }}
{{- $paths := list "zones.enabled" "csi.enabled" "bridge.enabled" "keys.existingSecret" "backup.content.enabled" "backup.metadata.storage.existingClaim" }}
{{- range list "serviceMonitor" "prometheusRule" "dashboard" }}{{ $paths = append $paths (print "monitoring." . ".enabled") }}{{ end }}
{{- range $kind := list "metadata" "chunk" "gateway" }}
{{- range list "storage.className" "settings" "extraEnv" "extraVolumes" "nodeSelector" "tolerations" "affinity" }}
{{- $paths = append $paths (print $kind "." .) }}
{{- end }}
{{- end }}
{{- range $path := keys $defaults | concat $paths | sortAlpha }}
{{- $value := $values }}
{{- range splitList "." $path }}{{ $value = get ($value | default dict) . }}{{ end }}
{{- if ne (toString ($value | default "")) (toString (get $defaults $path)) }}{{ $refused = append $refused $path }}{{ end }}
{{- end }}
{{- range .Values.buckets }}
{{- if or .erasure (gt (int .copies) 1) }}{{ $refused = append $refused (print "copies or erasure of the bucket " .name) }}{{ end }}
{{- end }}
{{- with $refused }}
{{- fail (printf "mode: standalone is one pod with one volume, which the section `standalone` configures. Leave out, or use mode: cluster for: %s. The mode cannot change for a release that exists" (join ", " .)) }}
{{- end }}

{{- if and .Values.standalone.plainHttp .Values.gateway.publicTlsSecret }}
{{- fail "gateway.publicTlsSecret is for TLS, which standalone.plainHttp turns off: set only one of them" }}
{{- end }}
{{- end }}
