# Has a folder of its own, because a component would also change namespace and labels of what is not the bridge's.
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
  - bridge.yaml
  - network.yaml
images:
  - name: distribute/ipfs-bridge
    newTag: 0.10.0
