#!/usr/bin/env bash
# Measures this machine: runs `dfsctl bench` on a new cluster in a temporary folder. For comparison dfsctl also measures the
# disk and loopback TCP alone. It adds up the CPU time of all processes. SIZE and COUNT change the amounts.
# Then it counts what small S3 requests cost in each process, and measures larger clusters, which takes about an hour.
# SCALE=0 leaves the larger clusters out.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
size=${SIZE:-1G} count=${COUNT:-10000}

data_dir=$(mktemp -d "${TMPDIR:-/tmp}/dfs-bench.XXXXXX")
export DFSCTL_CONFIG=$data_dir/dfsctl.toml
finish() {
  "$bin/dfsctl" dev down --data-dir "$data_dir" >/dev/null 2>&1 || true
  rm -rf "$data_dir"
}
trap finish EXIT
trap 'exit 130' INT TERM

echo "machine: $(nproc) cores, $(awk '/MemTotal/ {printf "%.1f GiB", $2 / 1048576}' /proc/meminfo), $(uname -sr)"
"$bin/dfsctl" dev up --detach --gateways 0 --data-dir "$data_dir" >/dev/null
"$bin/dfsctl" bench write --size "$size"
"$bin/dfsctl" bench read --size "$size"
"$bin/dfsctl" bench small-write --count "$count"
"$bin/dfsctl" bench small-read --count "$count"
"$bin/dfsctl" bench rest-list --count "$count"
finish

stage "Counts for each request"
"$here/scripts/counts.sh"

if [ "${SCALE:-1}" != 0 ]; then
  unset SIZE COUNT
  stage "More chunk servers"
  "$here/scripts/bench-nodes.sh"
  "$here/scripts/bench-growth.sh"
fi
