#!/usr/bin/env bash
# scripts/instructions.sh BEFORE [AFTER]: how many more instructions a small put and a GiB take in a newer build. BEFORE and
# AFTER are folders with the programs of two builds; without AFTER it is ./bin. Fails if one of the two costs over 5 % more
# (MOST).
#
# The numbers are for dfsctl, one metadata server and one chunk server together, without what they do at their start and when
# nobody calls. Each is the median of five runs (RUNS). It hardly changes when the machine is busy. perf counts in a few
# minutes, if the machine lets it and you are root. Elsewhere valgrind counts. That is slower, so it gets less to do (COUNT
# puts, and SIZE MiB), and the cost of a GiB is computed from that. It needs 6 GiB of disk.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
before=${1:?usage: scripts/instructions.sh BEFORE [AFTER]} after=${2:-$here/bin}
runs=${RUNS:-5} most=${MOST:-5}

work=$(mktemp -d "${TMPDIR:-/tmp}/dfs-instructions.XXXXXX")
data_dir=$work/cluster programs=$work/programs
export DFSCTL_CONFIG=$data_dir/dfsctl.toml XDG_STATE_HOME=$work/state
down() { if [ -d "$data_dir" ]; then "$programs/dfsctl" dev down --data-dir "$data_dir" >/dev/null 2>&1 || true; fi; }
finish() {
  down
  rm -rf "$work"
}
trap finish EXIT
trap 'exit 130' INT TERM

# The servers do not let other programs look at them, unless these are root's.
if [ "$(id -u)" -eq 0 ] && perf stat -x, -e instructions:u -o "$work/try" true 2>/dev/null && grep -q '^[0-9]' "$work/try"; then
  tool=perf count=${COUNT:-2000} size=${SIZE:-1024}
elif command -v valgrind >/dev/null && command -v vgdb >/dev/null; then
  tool=valgrind count=${COUNT:-300} size=${SIZE:-64}
else
  lack "this needs valgrind, or perf as root on a machine that counts instructions"
fi
say "Counting with $tool: $count small puts, and $size MiB"

# Puts a server into $programs that valgrind runs. It keeps its name, by which dfsctl finds it.
wrap() { # PROGRAM
  local name
  name=$(basename "$1")
  # Without the file of debug information beside it, which valgrind would read.
  cp "$1" "$work/real/"
  cat > "$programs/$name" <<WRAPPER
#!/usr/bin/env bash
exec -a "\$0" "$(command -v valgrind.bin || command -v valgrind)" --quiet --tool=callgrind \
  --callgrind-out-file="$work/counted.%p" "$work/real/$name" "\$@"
WRAPPER
  chmod 755 "$programs/$name"
}

# Starts a new cluster with the programs of a build.
up() { # FOLDER
  local name
  rm -rf "$data_dir" "$programs" "$work/real"
  mkdir "$programs" "$work/real"
  cp "$1/dfsctl" "$programs/"
  for name in metadata-server chunk-server; do
    if [ $tool = perf ]; then cp "$1/$name" "$programs/"; else wrap "$1/$name"; fi
  done
  # Builds before 0.4 have no gateway, and the others would start one.
  local options=(--metadata 1 --chunk-servers 1)
  if "$programs/dfsctl" dev up --help | grep -q -e --gateways; then options+=(--gateways 0); fi
  "$programs/dfsctl" dev up --detach --data-dir "$data_dir" "${options[@]}" --wait 600 >/dev/null
  mapfile -t pids < <(running_pids)
  [ ${#pids[@]} -eq 2 ] || die "two servers should run, and ${#pids[@]} do"
}

# Lets the servers write down what they have done since the last time.
dump() {
  local pid
  for pid in "${pids[@]}"; do
    vgdb --pid="$pid" --max-invoke-ms=0 dump >/dev/null 2>&1 || die "server $pid does not say what it has done"
  done
}

# Runs a command. Sets `cost` to its instructions and those of the servers meanwhile, and `elapsed_ms`.
run() { # COMMAND...
  local begun sum
  begun=$(date +%s%3N)
  if [ $tool = perf ]; then
    perf stat -x, -e instructions:u -o "$work/servers" -p "$(IFS=,; echo "${pids[*]}")" -- \
      perf stat -x, -e instructions:u -o "$work/command" -- "$@" >/dev/null
    sum=$(awk -F, '$3 ~ /^instructions/ { sum += $1 } END { printf "%.0f", sum }' "$work/servers" "$work/command")
  else
    dump
    rm -f "$work"/counted.*
    valgrind --quiet --tool=callgrind --callgrind-out-file="$work/counted.command" "$@" >/dev/null
    dump
    sum=$(awk '/^totals:/ { sum += $2 } END { printf "%.0f", sum }' "$work"/counted.*)
  fi
  elapsed_ms=$(($(date +%s%3N) - begun))
  cost=$((sum - idle * elapsed_ms / 1000))
}

# Sets `cost` to that of one more file or MiB: the cost of many, less that of one.
each() { # MANY UNIT, and the benchmark up to the number
  local many=$1 unit=$2 of_many number
  shift 2
  for number in "$many" 1; do
    of_many=${cost:-0} buckets=$((buckets + 1))
    "$programs/dfsctl" bucket create "run-$buckets" --copies 1 >/dev/null
    run "$programs/dfsctl" bench "$@" "$number$unit" --bucket "run-$buckets" --no-raw
  done
  cost=$(((of_many - cost) / (many - 1)))
}


# Sets `small` and `large` to the cost of a small put and of a GiB.
measure() { # FOLDER
  local turn rates=()
  say "Measuring $1"
  up "$1"
  idle=0 buckets=0
  # The median leaves out the intervals in which servers still do what belongs to their start.
  for ((turn = 0; turn < 5; turn++)); do
    run sleep 10
    rates+=($((cost * 1000 / elapsed_ms)))
  done
  idle=$(printf '%s\n' "${rates[@]}" | median)
  : > "$work/small"
  : > "$work/large"
  for ((turn = 0; turn < runs; turn++)); do
    each "$count" '' small-write --parallel 1 --count
    echo "$cost" >> "$work/small"
    each "$size" M write --size
    echo $((cost * 1024)) >> "$work/large"
  done
  small=$(median <"$work/small") large=$(median <"$work/large")
  ((small > 0 && large > 0)) || die "the servers' idle work hides the cost: raise COUNT and SIZE, or use a quiet machine"
  down
}

measure "$before"
old_small=$small old_large=$large
measure "$after"
failed=0
compare() { # NAME BEFORE AFTER
  awk -v name="$1" -v before="$2" -v after="$3" -v most="$most" 'BEGIN {
    change = (after / before - 1) * 100
    printf "%-10s %16.0f %16.0f %+7.1f %%\n", name, before, after, change
    exit change > most
  }' || failed=1
}
printf '%-10s %16s %16s %9s\n' instructions before after change
compare "small put" "$old_small" "$small"
compare GiB "$old_large" "$large"
exit $failed
