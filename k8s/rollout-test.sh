#!/usr/bin/env bash
# Runs scripts/k8s-rollout.sh against a fake kubectl, and checks which pods it evicts. It contacts no cluster.
set -euo pipefail
here=$(cd "$(dirname "$0")/.." && pwd -P)
FAKE=$(mktemp -d)
trap 'rm -rf "$FAKE"' EXIT
export FAKE KUBECTL=$FAKE/kubectl

# An evicted pod is back at once, with the new revision and the readiness $RETURNS.
cat >"$KUBECTL" <<'END'
#!/usr/bin/env bash
case "$3 $4" in
  'get statefulset') echo "2,${OBSERVED:-2},3,${AVAILABLE:-$(grep -c ',True,$' "$FAKE/pods")},new" ;;
  'get pods') cat "$FAKE/pods" ;;
  'create --raw')
    pod=$(sed 's/.*"name":"\([^"]*\)".*/\1/')
    [ -z "${REFUSES:-}" ] || exit 1
    printf '%s ' "${pod#metadata-}" >>"$FAKE/evicted"
    sed -i "s/^$pod,.*/$pod,new,${RETURNS:-True},/" "$FAKE/pods" ;;
  *) exit 2 ;;
esac
END
chmod +x "$KUBECTL"

check() { # WHAT, the evicted ordinals and the exit code, then ORDINAL,REVISION,READY,DELETED of each pod
  local status=0 outcome
  printf 'metadata-%s\n' "${@:3}" >"$FAKE/pods"
  : >"$FAKE/evicted"
  "$here/scripts/k8s-rollout.sh" metadata 0 2>"$FAKE/log" || status=$?
  outcome="$(cat "$FAKE/evicted")exit $status"
  [ "$outcome" = "$2" ] || { cat "$FAKE/log"; echo "$1: $outcome, and not $2"; exit 1; } >&2
}

healthy=('0,old,True,' '1,old,True,' '2,old,True,')
check "a healthy set" "2 1 0 exit 0" "${healthy[@]}"
check "nothing to do" "exit 0" 0,new,True, 1,new,True, 2,new,True,
check "a lower pod lags" "exit 1" 0,new,False, 1,old,True, 2,old,True,
check "a lower pod terminates" "exit 1" 0,old,True,now 1,old,True, 2,old,True,
check "a lower pod is missing" "exit 1" 1,old,True, 2,old,True,
check "two pods are not ready" "exit 1" 0,old,False, 1,old,False, 2,old,True,
check "an outdated pod is broken" "0 2 1 exit 0" 0,old,False, 1,old,True, 2,old,True,
RETURNS=False check "the new revision does not get ready" "2 exit 1" "${healthy[@]}"
AVAILABLE=2 check "a pod has only just got ready" "exit 1" "${healthy[@]}"
OBSERVED=1 check "the controller has not seen the change" "exit 1" "${healthy[@]}"
REFUSES=1 check "the disruption budget is used up" "exit 1" "${healthy[@]}"
echo "k8s-rollout.sh evicts a pod only while all others are ready" >&2
