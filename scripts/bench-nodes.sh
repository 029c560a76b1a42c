#!/usr/bin/env bash
# Rates, p99 and memory with 3, 6 and 12 chunk servers (NODES). All share this machine, so more of them cannot be faster: the
# table shows what a larger cluster costs. The clusters take turns (ROUNDS), and it has the medians.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
rounds=${ROUNDS:-3} count=${COUNT:-1000} size=${SIZE:-64K}
read -ra clusters <<<"${NODES:-3 6 12}"

work=$(mktemp -d "${TMPDIR:-/tmp}/dfs-nodes.XXXXXX")
finish() {
  local nodes
  for nodes in "${clusters[@]}"; do "$bin/dfsctl" dev down --data-dir "$work/$nodes" >/dev/null 2>&1 || true; done
  rm -rf "$work"
}
trap finish EXIT
trap 'exit 130' INT TERM

for nodes in "${clusters[@]}"; do
  "$bin/dfsctl" dev up --detach --gateways 0 --chunk-servers "$nodes" --data-dir "$work/$nodes" >/dev/null
done
for ((round = 0; round < rounds; round++)); do
  for nodes in "${clusters[@]}"; do
    for test in write read; do
      DFSCTL_CONFIG=$work/$nodes/dfsctl.toml "$bin/dfsctl" bench "small-$test" --no-raw --output json \
        --count "$count" --size "$size" >>"$work/$nodes.$test"
    done
  done
done

printf '| chunk servers | puts/s, p99 | gets/s, p99 | memory of the largest server |\n| --: | --: | --: | --: |\n'
for nodes in "${clusters[@]}"; do
  printf '| %d |' "$nodes"
  for test in write read; do
    LC_ALL=C printf ' %.0f, %.1f ms |' "$(json_field ops_per_s <"$work/$nodes.$test" | median)" "$(json_field p99_ms <"$work/$nodes.$test" | median)"
  done
  json_field pid <"$work/$nodes/cluster.json" | while read -r pid; do awk '/^VmRSS/ { print $2 }' "/proc/$pid/status"; done |
    sort -n | awk 'END { printf " %d MiB |\n", $1 / 1024 }'
done
