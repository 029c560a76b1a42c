#!/usr/bin/env bash
# scripts/bench-growth.sh [FOLDER]: rates, p99 and memory of a metadata server with 10^4, 10^6 and 10^7 files of 8 bytes (COUNTS),
# and how long it takes to restart and to get a second member. A release build with 10^7 files rewrites its table in performance.md.
#
# Each size has a cluster of its own with one member, which batches of copies fill. For 10^7 that takes so long that many
# machines change their speed by a third. So the clusters take turns (ROUNDS), and the medians are compared. With FOLDER the
# clusters stay there, and the next run goes on with their files; ROUNDS=0 only fills them. They get no second member then,
# unless MEMBER=1 says that this run is their last.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
command -v python3 >/dev/null || lack "python3 is missing"
rounds=${ROUNDS:-5} reads=${READS:-5000} size=${SIZE:-8}
read -ra counts <<<"${COUNTS:-10000 1000000 10000000}"
# What a turn adds to a cluster. The second half is measured.
puts=2000

kept=${1:-}
if [ -n "$kept" ]; then member=${MEMBER:-0}; else member=${MEMBER:-1}; fi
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
figures() { PYTHONPATH=$here/scripts/peers python3 -B "$here/scripts/growth_figures.py" "$@"; }
ctl() { DFSCTL_CONFIG=$work/$1/dfsctl.toml "$bin/dfsctl" --quiet --timeout 600 "${@:2}" >/dev/null; } # CLUSTER WORD..

# Until the first response, and from the signal on.
restart() { # CLUSTER stop|kill
  ctl "$1" dev "$2" m1
  ctl "$1" dev start m1
  ctl "$1" stat "dfs://bench/$(cat "$work/$1.folder")/00/00000000"
}

# Notes the milliseconds that a command takes.
timed() { # CLUSTER NAME COMMAND..
  local began
  began=$(date +%s%3N)
  "${@:3}"
  echo "$2 $(($(date +%s%3N) - began))" >>"$work/$1.facts"
}

declare -A files
for count in "${counts[@]}"; do
  stage "$count files"
  [ ! -e "$work/$count/m2" ] || die "$work/$count has a second member from an earlier run: name another FOLDER"
  "$bin/dfsctl" dev up --detach --metadata 1 --gateways 0 --data-dir "$work/$count" >/dev/null
  # The name of the folder is saved first, so that a fill that is interrupted can go on.
  if [ ! -s "$work/$count.folder" ]; then
    run=$(bench "$count" 100)
    figures folder <<<"$run" >"$work/$count.folder"
  fi
  began=$SECONDS
  run=$(bench "$count" "$count" --parallel 256 --fill-with-copies)
  say "The fill took $((SECONDS - began)) s"
  files[$count]=$(figures files <<<"$run")
  : >"$work/$count.turns"
done

[ "$rounds" -gt 0 ] || exit 0

stage "All in turns"
for ((round = 1; round <= rounds; round++)); do
  for count in "${counts[@]}"; do bench "$count" $((files[$count] + round * puts)) >>"$work/$count.turns"; done
done

for count in "${counts[@]}"; do
  stage "$count files: restarts and members"
  echo "disk $(du -sB1 "$work/$count/m1" | cut -f1)" >"$work/$count.facts"
  timed "$count" kill restart "$count" kill
  timed "$count" stop restart "$count" stop
  if [ "$member" = 1 ]; then timed "$count" member ctl "$count" dev add --metadata; fi
  ctl "$count" dev down
done
turns=("${counts[@]/#/$work/}")
figures table "$("$bin/dfsctl" --version)" "${turns[@]/%/.turns}"
