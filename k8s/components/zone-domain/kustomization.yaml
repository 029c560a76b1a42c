# Tells chunk servers their zone, makes it their failure domain too, and lets gateways read copies in their own zone first.
# This needs pods that have the zone as a label: Kubernetes 1.35 and later set it, 1.33 and 1.34 with the feature gate
# PodTopologyLabelsAdmission. Without the label each pod is its own domain. It makes sense with three zones or more.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: { kind: StatefulSet, name: chunk }
    patch: |-
      - op: test
        path: /spec/template/spec/containers/0/env/2/name
        value: DFS_DOMAIN
      - op: replace
        path: /spec/template/spec/containers/0/env/2/valueFrom
        value: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: { name: DFS_ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
  - target: { kind: Deployment, name: gateway }
    patch: |-
      - op: test
        path: /spec/template/spec/containers/0/env/1/name
        value: DFS_DOMAIN
      - op: replace
        path: /spec/template/spec/containers/0/env/1/valueFrom
        value: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
