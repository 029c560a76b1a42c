# shellcheck shell=bash disable=SC2154
# What scripts/kube.sh adds to never-pull.yaml and addons.yaml.

pulls_nothing() {
  [ "$(run kubectl run probe --image localhost/pause:1 --dry-run=server -o 'jsonpath={.spec.containers[0].imagePullPolicy}')" = Never ]
}

volumes() {
  local n v path
  for ((n = 1; n <= nodes; n++)); do
    for ((v = 1; v <= ${KUBE_VOLUMES:-12}; v++)); do
      path=$dir/node-$n/volumes/$v
      # Like a new ext4 file system: root's, and not quite empty.
      install -d -m 755 "$path"
      install -d -m 700 "$path/lost+found"
      cat <<EOF
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: node-$n-$v}
spec:
  storageClassName: local
  capacity: {storage: 2Ti}
  accessModes: [ReadWriteOnce]
  local: {path: $path}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node-$n]}]}]}}
EOF
    done
  done
}
