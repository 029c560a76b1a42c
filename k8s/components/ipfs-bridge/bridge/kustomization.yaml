# The files beside this one are rendered from k8s/chart.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dfs
resources:
  - bridge.yaml
  - network.yaml
