# The values with which scripts/k8s.sh renders k8s/base. kustomize runs no hooks, and an overlay may name the images of the
# three servers alone, so nothing here needs the image dfsctl.
hooks: { enabled: false }
tls: { reload: false }
console: { enabled: false }
backup:
  metadata: { enabled: false }
networkPolicy: { wholeNamespace: true }
