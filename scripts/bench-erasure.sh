#!/usr/bin/env bash
# Measures the CPU seconds that a GiB costs in a 2+1 bucket, beside three copies in the same cluster. The client and all
# servers are counted. The buckets take turns (TURNS), and the medians are compared. SIZE is that of the file.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
turns=${TURNS:-7} size=${SIZE:-512M}

work=$(mktemp -d "${TMPDIR:-/tmp}/dfs-erasure.XXXXXX")
export DFSCTL_CONFIG=$work/cluster/dfsctl.toml
dev() { "$bin/dfsctl" --quiet dev "$@" --data-dir "$work/cluster"; }
finish() {
  dev down >/dev/null 2>&1 || true
  rm -rf "$work"
}
trap finish EXIT
trap 'exit 130' INT TERM

measure() { # ROW BUCKET write|read
  "$bin/dfsctl" bench "$3" --bucket "$2" --size "$size" --no-raw --output json | json_number total_cpu_s_per_gib |
    tee -a "$work/$1.$2" | xargs printf '%-9s %-7s %5.2f\n' "$1" "$2"
}

dev up --detach --gateways 0 >/dev/null
"$bin/dfsctl" --quiet bucket create copies >/dev/null
"$bin/dfsctl" --quiet bucket create coded --erasure 2+1 >/dev/null 2>&1
for ((turn = 0; turn < turns; turn++)); do
  for bucket in copies coded; do
    measure put $bucket write
    measure read $bucket read
  done
done
# The node has a data shard of two chunks in three.
dev stop n1 >/dev/null
# A process that ends during a run leaves its CPU time unknown.
sleep 5
for ((turn = 0; turn < turns; turn++)); do
  for bucket in copies coded; do measure degraded $bucket read; done
done

printf '\n%-9s %8s %8s %6s\n' median "3 copies" 2+1 ratio
for row in put read degraded; do
  awk -v row=$row -v copies="$(median <"$work/$row.copies")" -v coded="$(median <"$work/$row.coded")" \
    'BEGIN { printf "%-9s %8.2f %8.2f %6.2f\n", row, copies, coded, coded / copies }'
done
