# The chart as an Application of Argo CD: docs/operations/kubernetes-platforms.md.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: dfs
  namespace: argocd
spec:
  project: default
  source:
    repoURL: https://git.example/distribute.git
    # A tag or commit of your copy, so that the chart changes only with the images.
    targetRevision: v1.0.0-rc.3
    path: k8s/chart
    helm:
      releaseName: dfs
      valueFiles: [values-small.yaml]
      valuesObject:
        image: { registry: registry.example/distribute }
  destination: { server: "https://kubernetes.default.svc", namespace: dfs }
  syncPolicy:
    # Without selfHeal: it syncs single objects, and such a sync runs none of the jobs.
    automated: { prune: true }
    # The Namespace is then no part of the Application, and is never pruned with its claims and keys.
    syncOptions: [CreateNamespace=true]
