#!/usr/bin/env bash
# `dfsctl serve` beside `minio server`: time to the first put, and idle memory. It takes the programs of ./bin or DFS_BIN_DIR.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
[ "$(id -u)" = 0 ] || lack "run it as root: the servers let no other user look at their memory"
[ -x "$bin/dfsctl" ] || die "$bin/dfsctl is missing: make build"
refuse_quick_builds metadata-server chunk-server gateway dfsctl
PEERS=all PEERS_SCRIPT=one_machine.py exec "$here/scripts/bench-peers.sh"
