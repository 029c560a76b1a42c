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

{{/* ROOT. It renders nothing. Released values may have a number of seconds under keep, so that only gets a warning. */}}
{{- define "dfs.retention.validate" -}}
{{- range $owner, $settings := include "dfs.retention.owners" . | fromJson -}}
{{- if hasKey $settings "trashRetention" -}}
{{- if hasKey $settings "keep" -}}
{{- fail (printf "keep and trashRetention of %s are the same setting: give only trashRetention" $owner) -}}
{{- end -}}
{{- $value := include "dfs.text" $settings.trashRetention | trim -}}
{{- if regexMatch "^0*[1-9][0-9]*$" $value -}}
{{- fail (printf "trashRetention of %s needs a unit: write %sd for days, or %ss for seconds" $owner $value $value) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}

{{/* ROOT. Paragraphs for the notes. */}}
{{- define "dfs.retention.warnings" -}}
{{- range $owner, $settings := include "dfs.retention.owners" . | fromJson -}}
{{- range $key, $given := pick $settings "keep" "trashRetention" -}}
{{- $value := include "dfs.text" $given | trim -}}
{{- $count := regexFind "^[0-9]+" $value -}}
{{- if regexMatch "^0*[1-9][0-9]* *m?$" $value }}
{{- $isMinutes := hasSuffix "m" $value }}

WARNING: {{ $key }}: {{ $value }} of {{ $owner }} means {{ $count }} {{ ternary "minutes" "seconds" $isMinutes }}. After that time, deleted and overwritten files are gone for good.
  Write trashRetention: {{ $count }}{{ ternary "months for months" "d for days" $isMinutes }} in its place, or trashRetention: {{ $count }}{{ ternary "min" "s" $isMinutes }} if this is what you mean.
{{- if hasPrefix "csi." $owner }}
  Delete the StorageClass before that upgrade: its volumes stay. Change their buckets with `dfsctl bucket set --trash-retention`.
{{- end }}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}
