#!/usr/bin/env bash
# Small gets of a user with three policies, beside those of a user with a share. It takes the programs of ./bin or DFS_BIN_DIR.
# docs/reference/performance.md lists the variables.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
[ -x "$bin/dfsctl" ] || die "$bin/dfsctl is missing: make build"
refuse_quick_builds metadata-server chunk-server gateway dfsctl
PEERS=none PEERS_SCRIPT=policy_gets.py exec "$here/scripts/bench-peers.sh"
