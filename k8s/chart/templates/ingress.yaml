{{- if .Values.ingress.enabled }}
{{- $hosts := .Values.ingress.hosts }}
{{- $all := list $hosts.s3 $hosts.web $hosts.console | compact }}
{{- if not $all }}
{{- fail "ingress.enabled needs a host: set ingress.hosts.s3, ingress.hosts.web or ingress.hosts.console" }}
{{- else if ne (len $all) (len (uniq $all)) }}
{{- fail "ingress.hosts: S3, files over HTTP and the console each need a host of their own" }}
{{- else if and $hosts.console (not .Values.console.enabled) }}
{{- fail "ingress.hosts.console needs console.enabled" }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "dfs.metadata" (list . "gateway" "gateway") | nindent 2 }}
  {{- with .Values.ingress.annotations }}
  annotations:
    {{- range $name, $value := . }}
    {{ quote $name }}: {{ include "dfs.text" $value | quote }}
    {{- end }}
  {{- end }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - hosts: {{ toJson $all }}
      {{- with .Values.ingress.tlsSecret }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    {{- range $port, $host := $hosts }}
    {{- if $host }}
    - host: {{ quote $host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: { service: { name: {{ include "dfs.name" (list $ "gateway") }}, port: { name: {{ $port }} } } }
    {{- end }}
    {{- end }}
{{- end }}
