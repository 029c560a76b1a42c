# Three metadata servers, three chunk servers, and as many gateways as are needed. The files beside this one are rendered from
# k8s/chart. Do not apply this folder itself, but an overlay (kubectl apply -k k8s/overlays/small), after you have made the
# Namespaces and the Secrets: see docs/operations/kustomize.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dfs
resources:
  - settings.yaml
  - metadata.yaml
  - chunk.yaml
  - gateway.yaml
  - disruption.yaml
  - network.yaml
