#!/usr/bin/env bash
# What a HEAD request costs the leader with 3 and 5 members (MEMBERS), with and without follower reads. All servers share this
# machine, so the rate says little. The leader is the busiest member, so its CPU time bounds the rate on separate machines.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
read -ra sizes <<<"${MEMBERS:-3 5}"
row=${ROW:-head-128}

work=$(mktemp -d "${TMPDIR:-/tmp}/dfs-followers.XXXXXX")
finish() {
  local cluster
  for cluster in "$work"/*/; do "$bin/dfsctl" dev down --data-dir "$cluster" >/dev/null 2>&1 || true; done
  rm -rf "$work"
}
trap finish EXIT
trap 'exit 130' INT TERM

# Reads `cluster members ls`, and prints the process id of the leader.
leader_pid='
import json, sys
leader = next(member["name"] for member in json.load(sys.stdin)["members"] if member["role"] == "leader")
print(next(process["pid"] for process in json.load(open(sys.argv[1]))["processes"] if process["id"] == leader))'

targets=() names=()
for members in "${sizes[@]}"; do
  for followers in false true; do
    cluster=$work/$members-$followers
    DFS_FOLLOWER_READS=$followers "$bin/dfsctl" dev up --detach --metadata "$members" --data-dir "$cluster" >/dev/null
    pid=$(DFSCTL_CONFIG=$cluster/dfsctl.toml "$bin/dfsctl" cluster members ls --output json | python3 -c "$leader_pid" "$cluster/cluster.json")
    cp "$cluster/s3.env" "$cluster.env"
    targets+=(--env "$cluster.env" --pids "$pid") names+=("| $members | $followers |")
  done
done
"$bin/dfsctl" bench s3 --row "$row" --turns "${TURNS:-5}" --output json "${targets[@]}" >"$work/figures"

printf '| members | follower reads | requests a second | CPU time of the leader for each |\n| --: | --- | --: | --: |\n'
paste -d ' ' <(printf '%s\n' "${names[@]}") <(json_field ops_per_s <"$work/figures") \
  <(json_field cpu_ms <"$work/figures") <(json_field client_cpu_ms <"$work/figures") |
  LC_ALL=C awk '{ printf "| %d | %s | %.0f | %.0f µs |\n", $2, $4, $6, 1000 * ($7 - $8) }'
