#!/usr/bin/env bash
# Measures a gateway of a new cluster, and what it costs beside the SDK. scripts/bench-peers.sh compares it with other servers.
# Gateway and SDK take turns. SIZE, COUNT, PARALLEL and TURNS change the amounts. Each turn needs six times SIZE on disk.
# With COPIES=1 it needs a third of that, and the chunk servers hide less of what the gateway adds.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
[ $# = 0 ] || die "this script takes no arguments. To measure another S3 server: dfsctl bench s3 --env FILE"

data_dir=$(mktemp -d "${TMPDIR:-/tmp}/dfs-bench.XXXXXX")
export DFSCTL_CONFIG=$data_dir/dfsctl.toml
finish() {
  "$bin/dfsctl" dev down --data-dir "$data_dir" >/dev/null 2>&1 || true
  rm -rf "$data_dir"
}
trap finish EXIT
trap 'exit 130' INT TERM

echo "machine: $(nproc) cores, $(awk '/MemTotal/ {printf "%.1f GiB", $2 / 1048576}' /proc/meminfo), $(uname -sr)"
"$bin/dfsctl" dev up --detach --gateways 1 --data-dir "$data_dir" >/dev/null
if [ -n "${COPIES:-}" ]; then "$bin/dfsctl" bucket create bench --copies "$COPIES" >/dev/null; fi
"$bin/dfsctl" bench s3 --large "${SIZE:-1G}" --count "${COUNT:-10000}" --parallel "${PARALLEL:-16}" --turns "${TURNS:-5}"
