#!/usr/bin/env bash
# Measures what rebalancing costs readers. Three nodes hold COUNT files of 1 MiB, and a fourth joins. Some of the files are
# read in turns (TURNS), with rebalancing paused and running, and the medians of the p99 are compared.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
turns=${TURNS:-7} count=${COUNT:-3000} reads=600

work=$(mktemp -d "${TMPDIR:-/tmp}/dfs-rebalance.XXXXXX")
export DFSCTL_CONFIG=$work/cluster/dfsctl.toml DFS_CAPACITY=$((count * 3 << 19))
dev() { "$bin/dfsctl" --quiet dev "$@" --data-dir "$work/cluster"; }
finish() {
  dev down >/dev/null 2>&1 || true
  rm -rf "$work"
}
trap finish EXIT
trap 'exit 130' INT TERM

balance() { "$bin/dfsctl" cluster balance --output json "$@"; }
measure() { # STATE
  "$bin/dfsctl" bench small-read --size 1M --count $reads --parallel 4 --no-raw --output json | json_number p99_ms |
    tee -a "$work/$1" | xargs printf '%-8s p99 %6.1f ms\n' "$1"
}

dev up --detach --gateways 0 >/dev/null
"$bin/dfsctl" bench small-write --size 1M --count "$count" --no-raw
balance --pause >/dev/null
dev add >/dev/null
for ((turn = 0; turn < turns; turn++)); do
  measure paused
  balance --resume >/dev/null
  before=$(balance --now | json_number bytes_to_move)
  until [ "$(balance | json_number bytes_to_move)" -lt "$before" ]; do sleep 0.2; done
  before=$(balance | json_number bytes_to_move)
  measure running
  left=$(balance --pause | json_number bytes_to_move)
  echo "         $(((before - left) >> 20)) MiB moved meanwhile, $((left >> 20)) MiB are left"
  [ "$left" -gt $((count << 16)) ] || { echo "the run is over too early: raise COUNT" >&2; exit 1; }
  # The moves that were under way end.
  sleep 2
done
awk -v paused="$(median <"$work/paused")" -v running="$(median <"$work/running")" \
  'BEGIN { printf "\nmedian p99: %.1f ms paused, %.1f ms running, %.2f times\n", paused, running, running / paused }'
