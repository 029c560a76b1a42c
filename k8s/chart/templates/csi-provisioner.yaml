{{- if and (.Values.csi).enabled ((.Values.csi).storageClass).enabled }}
{{- $name := include "dfs.csi.name" . }}
{{- $account := include "dfs.name" (list . "csi-provisioner") }}
{{- $class := .Values.csi.storageClass }}
{{- $parameters := include "dfs.retention.asKeep" $class.parameters | fromJson }}
{{- /* Kubernetes would refuse it too, but only after the job "prepare" has changed the cluster. */}}
{{- with lookup "storage.k8s.io/v1" "StorageClass" "" $name }}
{{- $had := include "dfs.stringMap" (list "parameters" .parameters) }}
{{- if or (ne .reclaimPolicy $class.reclaimPolicy) (ne $had (include "dfs.stringMap" (list "parameters" $parameters))) }}
{{- fail (printf "csi.storageClass: the StorageClass %s has the reclaimPolicy %s and the parameters %s, which cannot change. Keep them, or delete the class first: its volumes stay" $name .reclaimPolicy (toJson (.parameters | default dict))) }}
{{- end }}
{{- end }}
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ $name }}
  {{- include "dfs.labelsAndAnnotations" (list . "csi-provisioner") | nindent 2 }}
provisioner: {{ $name }}
reclaimPolicy: {{ $class.reclaimPolicy }}
mountOptions: {{ $class.mountOptions | default list | toJson }}
{{- with $parameters }}
parameters:
  {{- range $key, $value := . }}
  {{ $key }}: {{ include "dfs.text" $value | quote }}
  {{- end }}
{{- end }}
---
{{ include "dfs.hooks.account" (list . "csi-provisioner" "- { apiGroups: [\"\"], resources: [secrets], verbs: [create] }" dict) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-csi
  {{- include "dfs.labelsAndAnnotations" (list . "csi-provisioner") | nindent 2 }}
rules:
  - { apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list, watch] }
  - { apiGroups: [""], resources: [persistentvolumes], verbs: [list, watch, create{{ if eq $class.reclaimPolicy "Delete" }}, delete{{ end }}] }
  - { apiGroups: [""], resources: [events], verbs: [create] }
  - { apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}-csi
  {{- include "dfs.labelsAndAnnotations" (list . "csi-provisioner") | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}-csi }
subjects:
  - { kind: ServiceAccount, name: {{ $account }}, namespace: {{ .Release.Namespace | quote }} }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "dfs.metadata" (list . "csi-provisioner" "csi-provisioner") | nindent 2 }}
spec:
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels:
      {{- include "dfs.selector" (list . "csi-provisioner") | nindent 6 }}
  template:
    {{- include "dfs.clientPod" (list . "csi-provisioner") | replace "Token: false" "Token: true" | nindent 4 }}
      serviceAccountName: {{ $account }}
      containers:
        - name: csi-provisioner
          {{- include "dfs.containerDefaults" (list . "dfsctl") | nindent 10 }}
          command: [dfsctl, kubernetes, csi-provisioner]
          args:
            - --driver={{ $name }}
            - --namespace={{ .Release.Namespace }}
          resources:
            {{- .Values.csi.resources | default dict | toYaml | nindent 12 }}
          volumeMounts:
            - { name: config, mountPath: /etc/dfs, readOnly: true }
      volumes:
        {{- include "dfs.clientVolume" . | nindent 8 }}
{{- end }}
