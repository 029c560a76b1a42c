# A small cluster for trying it out, also on one machine, with little memory and small volumes.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
patches:
  - target: { kind: StatefulSet, name: metadata }
    patch: |-
      - op: replace
        path: /spec/template/spec/containers/0/resources
        value: { requests: { cpu: 50m, memory: 256Mi }, limits: { memory: 1Gi } }
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage
        value: 2Gi
  - target: { kind: StatefulSet, name: chunk }
    patch: |-
      - op: replace
        path: /spec/template/spec/containers/0/resources
        value: { requests: { cpu: 50m, memory: 128Mi }, limits: { memory: 512Mi } }
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage
        value: 5Gi
  # Segments of 1 GiB would be too large for a small volume.
  - target: { kind: ConfigMap, name: chunk-settings }
    patch: |-
      - op: add
        path: /data/DFS_SEGMENT_BYTES
        value: "268435456"
  - target: { kind: Deployment, name: gateway }
    patch: |-
      - op: replace
        path: /spec/template/spec/containers/0/resources
        value: { requests: { cpu: 50m, memory: 64Mi }, limits: { memory: 768Mi } }
  - target: { kind: HorizontalPodAutoscaler, name: gateway }
    patch: |-
      - op: replace
        path: /spec/maxReplicas
        value: 3
