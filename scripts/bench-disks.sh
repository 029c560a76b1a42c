#!/usr/bin/env bash
# `make bench-disks`: Distribute beside MinIO on slow disks, in the namespaces of scripts/bench-peers.sh.
# docs/reference/performance.md lists the variables.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
[ "$(id -u)" = 0 ] && [ -w /dev/loop-control ] || lack "run it as root, on a machine with loop devices"
for program in python3 mkfs.ext4 setsid; do
  command -v "$program" >/dev/null || lack "$program is missing (Debian: python3, e2fsprogs, util-linux)"
done
[ -x "$bin/dfsctl" ] || die "$bin/dfsctl is missing: make build"
refuse_quick_builds metadata-server chunk-server gateway dfsctl

# Mounts and processes end with their namespaces, but loop devices and their limits belong to the machine. The run names them on
# this pipe, and the reader removes them when the last writer has ended. It has a session of its own, so it outlives Ctrl-C and kill -9.
exec {ledger}> >(exec setsid python3 -B "$here/scripts/peers/limited_disks.py")
janitor=$! run=''
finish() {
  if [ -n "$run" ]; then
    kill -TERM "$run" 2>/dev/null || true
    wait "$run" 2>/dev/null || true
  fi
  exec {ledger}>&-
  wait "$janitor" || exit 1
}
trap finish EXIT
trap 'exit 130' INT TERM HUP

LEDGER_FD=$ledger PEERS=${PEERS:-minio} PEERS_SCRIPT=many_disks.py setpriv --pdeathsig TERM "$here/scripts/bench-peers.sh" &
run=$! status=0
wait "$run" || status=$?
run=''
exit "$status"
