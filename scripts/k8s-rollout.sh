#!/usr/bin/env bash
# Replaces the outdated pods of a StatefulSet one at a time, each only while all the others are ready. It can be interrupted
# and run again. It uses kubectl's current context.
#   scripts/k8s-rollout.sh metadata|chunk [SECONDS]   fails if no pod can be replaced for so long (default 3600)
set -euo pipefail
usage() { sed -n '2,4s/^# \{0,1\}//p' "$0" >&2; exit 2; }
case ${1:-} in metadata | chunk) name=$1 ;; *) usage ;; esac
patience=${2:-3600}
[[ $patience =~ ^(0|[1-9][0-9]*)$ ]] || usage
kubectl=("${KUBECTL:-kubectl}" --namespace dfs)

set_fields='{.metadata.generation},{.status.observedGeneration},{.spec.replicas},{.status.availableReplicas},{.status.updateRevision}'
pod_fields='{range .items[*]}{.metadata.name},{.metadata.labels.controller-revision-hash},'
pod_fields+='{.status.conditions[?(@.type=="Ready")].status},{.metadata.deletionTimestamp}{"\n"}{end}'

# Sets `next` to a pod that may be replaced now, or else `awaited` to the reason for waiting. Neither is set at the end.
poll() {
  local state pods generation observed replicas available wanted pod revision ready deleted i
  local -A revisions=() serving=()
  local unready=() outdated=()
  next='' awaited=''
  state=$("${kubectl[@]}" get statefulset "$name" -o "jsonpath=$set_fields")
  pods=$("${kubectl[@]}" get pods -l "app.kubernetes.io/component=$name-server" -o "jsonpath=$pod_fields")
  IFS=, read -r generation observed replicas available wanted <<<"$state"
  [ "$generation" = "$observed" ] || { awaited="the controller to see the change"; return; }
  while IFS=, read -r pod revision ready deleted; do
    [ -n "$pod" ] && [ -z "$deleted" ] || continue
    revisions[$pod]=$revision serving[$pod]=$ready
  done <<<"$pods"
  for ((i = replicas - 1; i >= 0; i--)); do
    pod=$name-$i
    [ "${serving[$pod]:-}" = True ] || unready+=("$pod")
    [ "${revisions[$pod]:-$wanted}" = "$wanted" ] || outdated+=("$pod")
  done
  if [ "${available:-0}" -lt $((replicas - ${#unready[@]})) ]; then
    awaited="the ready pods to stay so for minReadySeconds"
  elif [ ${#unready[@]} -eq 0 ]; then
    next=${outdated[0]:-}
  elif [ ${#unready[@]} -eq 1 ] && [[ " ${outdated[*]:-} " == *" ${unready[0]} "* ]]; then
    # Nothing is lost with it, and the new revision may be its repair.
    next=${unready[0]}
  else
    awaited="${unready[*]} to be ready"
  fi
}

# Unlike a delete, an eviction respects the disruption budget, so it is safe beside a `kubectl drain`.
evict() {
  printf '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s","namespace":"dfs"}}' "$1" |
    "${kubectl[@]}" create --raw "/api/v1/namespaces/dfs/pods/$1/eviction" -f - >/dev/null
}

since=$SECONDS said=''
while :; do
  poll
  if [ -n "$next" ]; then
    if evict "$next"; then
      echo "replacing $next" >&2
      since=$SECONDS
      continue
    fi
    awaited="the eviction of $next to be allowed"
  fi
  [ -n "$awaited" ] || break
  if [ $((SECONDS - since)) -ge "$patience" ]; then
    echo "error: waited $patience s for $awaited: see \`kubectl -n dfs describe pods\`, then run this again" >&2
    exit 1
  fi
  [ "$awaited" = "$said" ] || echo "waiting for $awaited" >&2
  said=$awaited
  sleep 2
done
echo "all pods of $name are up to date and ready" >&2
