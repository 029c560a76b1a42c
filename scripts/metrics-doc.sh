#!/usr/bin/env bash
# Prints docs/reference/metrics.md from the tables in the programs of ./bin/ (or DFS_BIN_DIR). The scenario metrics-walk
# fails when the document is out of date.
set -euo pipefail
bin=${DFS_BIN_DIR:-$(cd "$(dirname "$0")/.." && pwd -P)/bin}
cat <<'TEXT'
# Metrics

Made by `make docs` from the tables in the code; do not edit. Every series has the label `node`, the server's name. "Leader"
marks what only the leader of the metadata service tells; other members say 0.

TEXT
"$bin/metadata-server" --print-metrics
echo
"$bin/chunk-server" --print-metrics | sed -n '/^## chunk-server/,$p'
echo
"$bin/gateway" --print-metrics | sed -n '/^## gateway/,$p'
