#!/usr/bin/env bash
# scripts/bench-growth.sh [FOLDER]: rates, p99 and memory of a metadata server with 10^4, 10^6 and 10^7 files of 8 bytes (COUNTS).
#
# Each size has a cluster of its own with one member, and real puts fill it. For 10^7 that takes about an hour and 6 GiB,
# and many machines change their speed by a third in that time. So the clusters take turns (ROUNDS), and the medians are
# compared. With FOLDER the clusters stay there, and the next run goes on with their files.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
command -v python3 >/dev/null || lack "python3 is missing"
rounds=${ROUNDS:-5} reads=${READS:-5000} size=${SIZE:-8}
read -ra counts <<<"${COUNTS:-10000 1000000 10000000}"
# What a turn adds to a cluster. The second half is measured.
puts=2000

kept=${1:-}
work=${kept:-$(mktemp -d "${TMPDIR:-/tmp}/dfs-growth.XXXXXX")}
mkdir -p "$work"
finish() {
  local count
  for count in "${counts[@]}"; do "$bin/dfsctl" dev down --data-dir "$work/$count" >/dev/null 2>&1 || true; done
  if [ -z "$kept" ]; then rm -rf "$work"; fi
}
trap finish EXIT
trap 'exit 130' INT TERM

# Puts the files that a cluster lacks, and reads some. Prints one line of JSON.
bench() { # CLUSTER FILES [OPTION..]
  local options=(--count "$2" --size "$size" --reads "$reads" "${@:3}")
  if [ -s "$work/$1.folder" ]; then options+=(--folder "$(cat "$work/$1.folder")"); fi
  DFSCTL_CONFIG=$work/$1/dfsctl.toml "$bin/dfsctl" bench growth --output json "${options[@]}" | paste -sd ' '
}
figures() { python3 -B "$here/scripts/growth_figures.py" "$@"; }

declare -A files
for count in "${counts[@]}"; do
  stage "$count files"
  "$bin/dfsctl" dev up --detach --metadata 1 --gateways 0 --data-dir "$work/$count" >/dev/null
  # The name of the folder is saved first, so that a fill that is interrupted can go on.
  if [ ! -s "$work/$count.folder" ]; then
    run=$(bench "$count" 100)
    figures folder <<<"$run" >"$work/$count.folder"
  fi
  run=$(bench "$count" "$count" --parallel 256)
  files[$count]=$(figures files <<<"$run")
  : >"$work/$count.turns"
done

stage "All in turns"
for ((round = 1; round <= rounds; round++)); do
  for count in "${counts[@]}"; do bench "$count" $((files[$count] + round * puts)) >>"$work/$count.turns"; done
done
turns=("${counts[@]/#/$work/}")
if [ "$rounds" -gt 0 ]; then figures table "${turns[@]/%/.turns}"; fi
