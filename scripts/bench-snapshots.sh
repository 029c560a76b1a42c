#!/usr/bin/env bash
# scripts/bench-snapshots.sh: the longest wait for apply while snapshots are taken, with 200 and 20,000 database files (COUNTS).
#
# One process applies the same small puts (FILES) to each state, and takes a snapshot every 256 entries. The states take
# turns (ROUNDS), and the medians are compared. It compiles a release build of the example state_growth.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
rounds=${ROUNDS:-5} files=${FILES:-50000}
read -ra counts <<<"${COUNTS:-200 20000}"

work=$(mktemp -d "${TMPDIR:-/tmp}/dfs-snapshots.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

for ((round = 1; round <= rounds; round++)); do
  stage "Round $round of $rounds"
  for count in "${counts[@]}"; do
    "$here/scripts/cargo.sh" run --release -p metadata-server --example state_growth -- \
      "dir=$work" "files=$files" "blob_files=$count" snapshot_entries=256 |
      awk '/^longest wait for apply/ { print $5, $8 }' >>"$work/$count.waits"
  done
done

echo "| database files at the end | longest wait for apply |"
echo "| --: | --: |"
for count in "${counts[@]}"; do
  sort -n "$work/$count.waits" | awk -v middle=$(((rounds + 1) / 2)) 'NR == middle { print "| " $2 " | " $1 " ms |" }'
done
