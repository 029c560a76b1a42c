#!/usr/bin/env bash
# A list of one key behind NAMES deleted ones, beside that of a clean bucket. It takes the programs of ./bin or DFS_BIN_DIR.
# docs/reference/performance.md lists the variables.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
[ -x "$bin/dfsctl" ] || die "$bin/dfsctl is missing: make build"
refuse_quick_builds metadata-server chunk-server gateway dfsctl
PEERS=none PEERS_SCRIPT=deleted_names.py exec "$here/scripts/bench-peers.sh"
