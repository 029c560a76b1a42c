#!/usr/bin/env bash
# scripts/bench-growth.sh [FOLDER]: how fast a cluster with a million small files (COUNT) reads, beside one with 10,000.
#
# Filling the large one takes a quarter of an hour and 16 GiB, and many machines change their speed by a third in that time.
# So both clusters are read in turns, several times (ROUNDS), and the medians are compared. With FOLDER the clusters stay
# there, and the next run goes on with their files.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
rounds=${ROUNDS:-7} reads=${READS:-10000}
declare -A files=([small]=10000 [big]=${COUNT:-1000000})

kept=${1:-}
work=${kept:-$(mktemp -d "${TMPDIR:-/tmp}/dfs-growth.XXXXXX")}
mkdir -p "$work"
finish() {
  local cluster
  for cluster in small big; do "$bin/dfsctl" dev down --data-dir "$work/$cluster" >/dev/null 2>&1 || true; done
  if [ -z "$kept" ]; then rm -rf "$work"; fi
}
trap finish EXIT
trap 'exit 130' INT TERM

# Puts the files that a cluster lacks, and reads some.
bench() { # CLUSTER
  local options=(--count "${files[$1]}" --reads "$reads")
  if [ -s "$work/$1.folder" ]; then options+=(--folder "$(cat "$work/$1.folder")"); fi
  DFSCTL_CONFIG=$work/$1/dfsctl.toml "$bin/dfsctl" bench growth "${options[@]}"
}

for cluster in big small; do
  stage "${files[$cluster]} files"
  "$bin/dfsctl" dev up --detach --gateways 0 --data-dir "$work/$cluster" >/dev/null
  bench $cluster | tee "$work/filled"
  sed -n 's/.*--folder //p' "$work/filled" > "$work/$cluster.folder"
  : > "$work/$cluster.rates"
done

stage "Both in turns: gets, stats and lists a second"
for ((round = 0; round < rounds; round++)); do
  for cluster in small big; do
    # The second line has the rates, each with a percentage behind it. Nothing was put, so that column is empty.
    bench $cluster | sed -n '2s/([^)]*)//gp' | awk '{ print $1, $2, $3, $4 }' | tee -a "$work/$cluster.rates"
  done
done

rate() { cut -d' ' -f"$2" "$work/$1.rates" | median; }
printf '\n%-8s %9s %9s\n' median "${files[small]}" "${files[big]}"
column=2
for name in gets/s stats/s lists/s; do
  few=$(rate small $column) many=$(rate big $column)
  printf '%-8s %9d %9d %5d %%\n' $name "$few" "$many" $((100 * many / few))
  column=$((column + 1))
done
