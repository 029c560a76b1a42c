{{- with .Values.monitoring.serviceMonitor }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "dfs.metadata" (list $ "distribute" "monitoring") | nindent 2 }}
    {{- include "dfs.moreLabels" .labels }}
spec:
  # The headless Services have the addresses of all pods.
  selector:
    matchLabels: { app.kubernetes.io/name: {{ include "dfs.name" (list $ "distribute") }} }
    matchExpressions:
      - { key: app.kubernetes.io/component, operator: In, values: [metadata-server, chunk-server, gateway, ipfs-bridge] }
  namespaceSelector: { matchNames: [{{ quote $.Release.Namespace }}] }
  endpoints:
    - { port: metrics, path: /metrics, interval: {{ .interval }} }
{{- end }}
{{- end }}
