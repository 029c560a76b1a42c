#!/usr/bin/env bash
# Profile-guided optimization (`PGO=1 make build`). Builds the four programs with counters, lets scripts/peers/train.py use them,
# builds them again with the counts, and prints the folder that holds them. A step whose input is unchanged is not repeated.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$here"
command -v python3 >/dev/null || lack "PGO needs python3; PGO=0 builds without it"

# It has to be of the same LLVM as the compiler.
find_profdata() {
  local wanted candidate
  wanted=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
  fits() { [[ $("$1" --version 2>/dev/null) == *"version $wanted."* ]]; }
  for candidate in "$(rustc --print target-libdir)/../bin/llvm-profdata" "llvm-profdata-$wanted" llvm-profdata; do
    if fits "$candidate"; then echo "$candidate" && return; fi
  done
  candidate=$(scripts/programs.sh scripts/pgo-programs.txt)/llvm-profdata && fits "$candidate" ||
    lack "PGO needs llvm-profdata $wanted: rustup component add llvm-tools. PGO=0 builds without it"
  echo "$candidate"
}
profdata=$(find_profdata)

use_target
limit_jobs "$release_job_mib"
use_rocksdb release
# Absolute, because the servers write their counts from folders of their own.
folder=$(realpath -m "$CARGO_TARGET_DIR/pgo")
profile=$folder/merged.profdata
mkdir -p "$folder"
exec 9>"$folder/lock"
flock 9

# Beside our crates, these libraries are guided. The others have next to no share of a request's time, and are compiled once.
export PGO_LIBRARIES="bytes h2 hashbrown http httparse hyper hyper-util mio openraft prost rustls tokio tokio-util tonic"
export RUSTC_WRAPPER=$here/scripts/pgo-rustc.sh
programs=(metadata-server chunk-server gateway dfsctl)

# cargo does not see the options that a wrapper adds, so it has to be told what to compile again.
forget_guided() { # TARGET
  local name
  forget_own_crates "$1"
  for name in $PGO_LIBRARIES; do rm -rf "$1/release/.fingerprint/$name"-????????????????; done
}

# Nor does it see a change of these options, or of the list of libraries.
recipe=$(cat scripts/pgo.sh scripts/pgo-rustc.sh | sha256sum)
if [ "$(cat "$folder/recipe" 2>/dev/null)" != "$recipe" ]; then
  rm -rf "$folder/counting" "$folder/guided" "$profile"
  printf '%s\n' "$recipe" >"$folder/recipe"
fi

# Each step has a target folder, which begins as a copy of the one before.
seed() { # FROM TARGET
  [ ! -d "$2" ] || return 0
  rm -rf "$2.new" && mkdir "$2.new"
  if [ -d "$1/release" ]; then cp -a "$1/release" "$2.new/"; fi
  forget_guided "$2.new"
  mv "$2.new" "$2"
}

compile() { # TARGET FLAG [OPTION..]
  CARGO_TARGET_DIR=$1 PGO_FLAG=$2 cargo build --release --locked "${programs[@]/#/--bin=}" "${@:3}" >&2 9>&-
}

stage "PGO 1/3: programs with counters"
# What only dfsctl links is there to start servers and to send requests. All other settings have to be those of the last step,
# because they go into the names by which the compiler finds a function's counts.
cheaper=()
for name in dfsctl dfsctl-kit dfsctl-setup dfsctl-kubernetes dfs-mount dfs-sync dfs-transfer; do
  cheaper+=(--config "profile.release.package.$name.opt-level=0")
done
seed "$CARGO_TARGET_DIR" "$folder/counting"
compile "$folder/counting" "profile-generate=$folder/counts" "${cheaper[@]}"

# By the time of their last change of any kind: back on an earlier compiler, cargo links old files into place.
stale=$(find "${programs[@]/#/$folder/counting/release/}" -cnewer "$profile" 2>/dev/null) || stale=all
if [ -n "$stale" ] || [ scripts/peers/train.py -nt "$profile" ]; then
  stage "PGO 2/3: training"
  rm -rf "$folder/counts" "$profile"
  python3 -B scripts/peers/train.py "$folder/counting/release" "$folder/counts" >&2 9>&-
  "$profdata" merge --output "$profile.new" "$folder/counts"/*.profraw
  forget_guided "$folder/guided"
  mv "$profile.new" "$profile"
fi

stage "PGO 3/3: optimized programs"
seed "$folder/counting" "$folder/guided"
compile "$folder/guided" "profile-use=$profile"
printf '%s\n' "$folder/guided/release"
