{{- define "dfs.moreLabels" }}
{{- range $name, $value := . }}
    {{ quote $name }}: {{ include "dfs.text" $value | quote }}
{{- end }}
{{- end }}

{{- /* scripts/k8s.sh render copies both files from docs/. */}}
{{- if .Values.monitoring.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "dfs.metadata" (list . "distribute" "monitoring") | nindent 2 }}
    {{- include "dfs.moreLabels" .Values.monitoring.prometheusRule.labels }}
spec:
  {{- .Files.Get "files/alerts.yml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "dfs.metadata" (list . "dashboard" "monitoring") | nindent 2 }}
    {{- include "dfs.moreLabels" .Values.monitoring.dashboard.labels }}
data:
  distribute.json: {{ .Files.Get "files/grafana-dashboard.json" | quote }}
{{- end }}
