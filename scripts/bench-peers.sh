#!/usr/bin/env bash
# `make bench-peers`: Distribute beside MinIO and SeaweedFS. docs/reference/performance.md lists the variables.
# This script installs the peers and isolates the run; scripts/peers/compare.py measures.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
for program in python3 openssl ip unshare setpriv; do
  command -v "$program" >/dev/null || lack "$program is missing (Debian: python3, openssl, iproute2, util-linux)"
done
# The network namespace has only a loopback interface, so no server can reach anything else. All processes of a PID namespace
# end with its first one, so none is left behind, even after kill -9 of this script.
isolate=(setpriv --pdeathsig KILL unshare --net --pid --fork --kill-child --mount-proc)
[ "$(id -u)" = 0 ] || isolate+=(--map-root-user)
"${isolate[@]}" true || lack "this user may not make namespaces here: run it as root"
peers=$bin
if [ "${PEERS:-all}" != none ]; then peers=$("$here/scripts/programs.sh" "$here/scripts/peers/programs.txt"); fi
python=$(python3 -c 'import sys; print(sys.executable)')

work=$(mktemp -d "${TMPDIR:-/tmp}/dfs-peers.XXXXXX")
run=''
finish() {
  if [ -n "$run" ]; then
    kill -KILL "$run" 2>/dev/null || true
    wait "$run" 2>/dev/null || true
  fi
  # Servers that were just killed may still have a write under way.
  rm -rf "$work" 2>/dev/null || { sleep 2 && rm -rf "$work"; }
}
trap finish EXIT
trap 'exit 130' INT TERM HUP

"${isolate[@]}" "$python" -B "$here/scripts/peers/${PEERS_SCRIPT:-compare.py}" "$bin" "$peers" "$work" "$cache/bench-peers" &
run=$! status=0
wait "$run" || status=$?
run=''
exit "$status"
