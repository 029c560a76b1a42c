{{/*
The pods of a StatefulSet share one Secret, and each server may see only its own key. A subPath mount does that, but never
follows a change. So a sidecar mounts the Secret, and copies the pod's files to /dev/shm, which a pod's containers share.
An emptyDir would make `kubectl drain` refuse the pod.
*/}}

{{/* FOLDER */}}
{{- define "dfs.tlsEnv" -}}
- { name: DFS_CA, value: {{ . }}/ca.pem }
- { name: DFS_CERT, value: {{ . }}/cert.pem }
- { name: DFS_KEY, value: {{ . }}/key.pem }
{{- end }}

{{/* ROOT */}}
{{- define "dfs.ownTlsEnv" -}}
{{ include "dfs.tlsEnv" (ternary "/dev/shm" "/etc/dfs" .Values.tls.reload) }}
{{- end }}

{{- define "dfs.ownTlsMounts" -}}
- { name: tls, mountPath: /etc/dfs/ca.pem, subPath: ca.pem, readOnly: true }
- { name: tls, mountPath: /etc/dfs/cert.pem, subPathExpr: $(DFS_ID).pem, readOnly: true }
- { name: tls, mountPath: /etc/dfs/key.pem, subPathExpr: $(DFS_ID).key, readOnly: true }
{{- end }}

{{/* ROOT */}}
{{- define "dfs.certificateSidecar" -}}
initContainers:
  - name: certificates
    restartPolicy: Always
    {{- include "dfs.containerDefaults" (list . "dfsctl") | nindent 4 }}
    command:
      - bash
      - -c
      - |
        {{- .Files.Get "files/copy-certificate.sh" | trim | nindent 8 }}
    env:
      - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
      - { name: FROM, value: /etc/dfs-all }
      - { name: TO, value: /dev/shm }
    {{- /* The server starts when its certificate is there, however long that takes. */}}
    startupProbe:
      exec: { command: [bash, -c, test -s /dev/shm/cert.pem] }
      periodSeconds: 1
      failureThreshold: 86400
      timeoutSeconds: 5
    resources:
      requests: { cpu: 5m, memory: 8Mi }
      limits: { memory: 64Mi }
    volumeMounts:
      - { name: tls, mountPath: /etc/dfs-all, readOnly: true }
{{- end }}
