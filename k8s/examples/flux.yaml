# The chart as a HelmRelease of Flux 2.7 or later: docs/operations/kubernetes-platforms.md.
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata:
  name: distribute
  namespace: flux-system
spec:
  interval: 1h
  url: https://git.example/distribute.git
  # A tag or commit of your copy, so that the chart changes only with the images.
  ref: { tag: v1.0.0-rc.3 }
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: dfs
  namespace: flux-system
spec:
  interval: 1h
  # Servers are replaced one at a time, which takes about a minute for each.
  timeout: 1h
  releaseName: dfs
  targetNamespace: dfs
  storageNamespace: dfs
  chart:
    spec:
      chart: k8s/chart
      sourceRef: { kind: GitRepository, name: distribute }
      valuesFiles: [k8s/chart/values.yaml, k8s/chart/values-small.yaml]
  # A retry goes on where the jobs have stopped. Remediation would uninstall, or roll back and drain the new servers.
  install:
    createNamespace: true
    strategy: { name: RetryOnFailure }
  upgrade:
    strategy: { name: RetryOnFailure }
  values:
    image: { registry: registry.example/distribute }
