{{/* The trash retention of buckets. Its key is trashRetention, and keep is the released name, which the jobs and the CSI driver read. */}}

{{/* SETTINGS of a bucket or of the StorageClass. The same as JSON, with the retention as a text under keep. */}}
{{- define "dfs.retention.asKeep" -}}
{{- $settings := omit (. | default dict) "trashRetention" -}}
{{- range $key, $value := pick (. | default dict) "keep" "trashRetention" -}}
{{- $_ := set $settings "keep" (include "dfs.text" $value) -}}
{{- end -}}
{{ toJson $settings }}
{{- end }}

{{/* ROOT. JSON: all settings that can have a retention, by the name of their owner. */}}
{{- define "dfs.retention.owners" -}}
{{- $owners := dict -}}
{{- range .Values.buckets }}{{ $_ := set $owners (print "the bucket " .name) . }}{{ end -}}
{{- if and (.Values.csi).enabled ((.Values.csi).storageClass).enabled -}}
{{- $_ := set $owners "csi.storageClass.parameters" (.Values.csi.storageClass.parameters | default dict) -}}
{{- end -}}
{{ toJson $owners }}
{{- end }}

{{/* ROOT. It renders nothing. A retention that is read shorter than it was meant purges files. */}}
{{- define "dfs.retention.validate" -}}
{{- range $owner, $settings := include "dfs.retention.owners" . | fromJson -}}
{{- if and (hasKey $settings "trashRetention") (hasKey $settings "keep") -}}
{{- fail (printf "keep and trashRetention of %s are the same setting: give only trashRetention" $owner) -}}
{{- end -}}
{{- range $key, $given := pick $settings "keep" "trashRetention" -}}
{{- $value := include "dfs.text" $given | trim -}}
{{- $count := regexFind "^[0-9.]+" $value -}}
{{- $class := ternary ". Delete the StorageClass before you change it: its volumes stay" "" (hasPrefix "csi." $owner) -}}
{{- if regexMatch "^0*[1-9][0-9]*$" $value -}}
{{- fail (printf "%s of %s needs a unit: write %sd for days, or %ss for seconds%s" $key $owner $value $value $class) -}}
{{- else if regexMatch "^[0-9.]*[1-9][0-9.]* *[mM]$" $value -}}
{{- fail (printf "%s of %s is ambiguous: write %smonths, or %smin for minutes%s" $key $owner $count $count $class) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}
