# A bridge to IPFS, and gateways that know it. It talks to no other peer before you name some: see docs/operations/kustomize.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - bridge
patches:
  - target: { kind: ConfigMap, name: gateway-settings }
    patch: |-
      - op: add
        path: /data/DFS_BRIDGE
        value: bridge-0.bridge.dfs.svc:9002
