#!/usr/bin/env bash
# Prints the Secrets of a cluster on Kubernetes as YAML, made from the folder of `dfsctl pki`. It contacts no cluster. The
# authority's key is not printed.
#   scripts/k8s-secrets.sh init FOLDER [CHUNK_SERVERS [HOST..]]   dfsctl pki init with the pods' names, then as below. Clients
#                                                                 outside of Kubernetes reach the gateways at HOST
#   scripts/k8s-secrets.sh print FOLDER                           the Secrets | kubectl apply -f -
set -euo pipefail
usage() { sed -n '2,6s/^# \{0,1\}//p' "$0" >&2; exit 2; }
case ${1:-} in init | print) ;; *) usage ;; esac
folder=${2:-}
[ -n "$folder" ] || usage
members=3
here=$(cd "$(dirname "$0")/.." && pwd -P)
dfsctl=${DFSCTL:-$here/bin/dfsctl}

if [ "$1" = init ]; then
  metadata='' chunk=''
  for ((i = 0; i < members; i++)); do metadata+=",metadata-$i=metadata-$i.metadata.dfs.svc:8080"; done
  for ((i = 0; i < ${3:-3}; i++)); do chunk+=",chunk-$i=chunk-$i.chunk.dfs.svc"; done
  # --keep leaves existing keys as they are, so the same command with a greater number adds servers.
  "$dfsctl" pki init "$folder" --keep --metadata "${metadata#,}" --chunk-server "${chunk#,}" --also api.dfs.svc >&2
  # The bridge to IPFS asks the cluster and answers gateways as one of them.
  "$dfsctl" pki init "$folder" --keep --metadata "${metadata#,}" --gateway bridge=bridge.dfs.svc >&2
  # Only now, so that the gateways' names are in no other certificate. All gateways have the same one.
  also=()
  for host in "${@:4}"; do also+=(--also "$host"); done
  "$dfsctl" pki init "$folder" --keep --metadata "${metadata#,}" --gateway gateway=gateway.dfs.svc "${also[@]}" >&2
fi

secret() { # NAMESPACE NAME, then KEY FILE in turn
  printf -- '---\napiVersion: v1\nkind: Secret\nmetadata:\n  name: %s\n  namespace: %s\ntype: Opaque\ndata:\n' "$2" "$1"
  shift 2
  while [ $# -gt 0 ]; do
    printf '  %s: %s\n' "$1" "$(base64 < "$2" | tr -d '\n')"
    shift 2
  done
}

tls() { # NAME PREFIX
  local pairs=(ca.pem "$folder/client/ca.pem") dir id
  for dir in "$folder/$2"-*/; do
    id=$(basename "$dir")
    pairs+=("$id.pem" "$dir/cert.pem" "$id.key" "$dir/key.pem")
  done
  secret dfs "$1" "${pairs[@]}"
}

# For servers of which all pods have the same certificate. A folder of an older release has none of them before `init` was run
# again.
shared_tls() { # NAME SERVER
  [ ! -d "$folder/$2" ] ||
    secret dfs "$1" ca.pem "$folder/client/ca.pem" cert.pem "$folder/$2/cert.pem" key.pem "$folder/$2/key.pem"
}

[ -f "$folder/client/ca.pem" ] || { echo "k8s-secrets.sh: $folder has no keys; make them with: $0 init $folder" >&2; exit 1; }
tls metadata-tls metadata
tls chunk-tls chunk
shared_tls gateway-tls gateway
shared_tls bridge-tls bridge
# `dfsctl key add` and `dfsctl key prune` change the authority's file, so the copy of a server may be the retired key.
newest() { sed -n 's/^[[:space:]]*\([0-9][0-9]*\):.*/\1/p' "$1" | sort -n | tail -n 1; }
master=$folder/metadata-0/master.key
if [ -f "$folder/authority/master.key" ] && [ "$(newest "$folder/authority/master.key")" -ge "$(newest "$master")" ]; then
  master=$folder/authority/master.key
fi
secret dfs cluster-keys master.key "$master" admin.key "$folder/metadata-0/admin.key"
secret dfs-client dfsctl ca.pem "$folder/client/ca.pem" admin.key "$folder/client/admin.key" dfsctl.toml "$folder/client/dfsctl.toml"
