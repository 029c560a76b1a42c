# Three metadata servers, three chunk servers, and as many gateways as are needed. Do not apply this folder itself, but an overlay (kubectl apply -k
# k8s/overlays/small), after you have made the Namespaces and the Secrets: see docs/operations/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dfs
labels:
  - pairs:
      app.kubernetes.io/name: distribute
      app.kubernetes.io/part-of: distribute
    includeSelectors: false
    includeTemplates: true
resources:
  - settings.yaml
  - metadata.yaml
  - chunk.yaml
  - gateway.yaml
  - disruption.yaml
  - network.yaml
images:
  - name: distribute/metadata-server
    newTag: 0.10.0
  - name: distribute/chunk-server
    newTag: 0.10.0
  - name: distribute/gateway
    newTag: 0.10.0
