# shellcheck shell=bash
# The other scripts source this: where things are, how messages are printed, and the environment of a build.

here=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)
cache=${DFS_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distribute}
# The cluster of `make run`: inside the clone, so that two clones never meet.
data_dir=${DFS_DATA_DIR:-$here/.dfs}
# The programs: those that `make build` made here, or another folder's.
bin=${DFS_BIN_DIR:-$here/bin}

say() { printf '%s\n' "$*" >&2; }
stage() { printf '\n== %s\n' "$*" >&2; }
die() { printf 'error: %s\n' "$*" >&2; exit 1; }
# For what this machine cannot do, which is not a failure of the project (69 is EX_UNAVAILABLE of sysexits.h).
lack() { printf 'error: %s\n' "$*" >&2; exit 69; }

# shellcheck source=scripts/memory.sh
. "$here/scripts/memory.sh"

# `make run`, `make test` and CI share what they compile only if they agree on this. Incremental compilation makes a first build
# slower and larger. Set CARGO_INCREMENTAL=1 if you edit and test in turns.
use_quick_build() { export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}; }

# Each clone has a target folder of its own. In a shared one a clone could get the other's servers, because cargo does not
# tell the same crate of two clones apart if its files are older than the last build. The folder of a new clone begins as a
# copy of another clone's without our own crates, so that some hundred dependencies need not be compiled again.
use_target() {
  limit_jobs "$quick_job_mib"
  if [ -z "${CARGO_TARGET_DIR:-}" ]; then
    local name
    name=$(basename "$here")-$(printf '%s' "$here" | sha256sum | cut -c1-8)
    CARGO_TARGET_DIR=$cache/targets/$name
    [ -d "$CARGO_TARGET_DIR" ] || seed_target "$CARGO_TARGET_DIR"
  fi
  export CARGO_TARGET_DIR
  # /health, the log and fs_build_info show this commit. The build of an image sets it from outside.
  if [ -z "${DFS_BUILD_COMMIT:-}" ]; then
    DFS_BUILD_COMMIT=$(git -C "$here" describe --always --dirty --abbrev=12 2>/dev/null || true)
  fi
  export DFS_BUILD_COMMIT
}

seed_target() (
  target=$1
  mkdir -p "$cache/targets"
  exec 8>"$cache/targets/.lock"
  flock 8
  [ ! -d "$target" ] || return 0
  work=$(mktemp -d "$cache/targets/.new.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  # The folder of a clone that is gone can be moved. The folder of another clone is copied.
  seed='' orphan=''
  for other in "$cache"/targets/*/; do
    [ -f "$other/.clone" ] || continue
    if [ -d "$(cat "$other/.clone")" ]; then seed=$other; else orphan=$other; fi
  done
  if [ -n "$orphan" ]; then
    rmdir "$work" && mv "$orphan" "$work"
  elif [ -n "$seed" ] && room_for "$seed"; then
    mkdir -p "$seed/debug" "$seed/release"
    say "Starting from the dependencies that $(cat "$seed/.clone") compiled"
    # With cargo's own locks held, so that no half-written crate is copied.
    exec 6>>"$seed/debug/.cargo-lock" 7>>"$seed/release/.cargo-lock"
    flock -w 1800 6 && flock -w 1800 7
    cp -a "$seed/." "$work/" || { rm -rf "$work" && mkdir "$work"; }
    exec 6>&- 7>&-
  fi
  forget_own_crates "$work"
  printf '%s\n' "$here" > "$work/.clone"
  mv "$work" "$target"
)

room_for() {
  local need free
  need=$(du -sk "$1" | cut -f1)
  free=$(df -Pk "$cache" | awk 'NR==2 {print $4}')
  [ "$free" -gt $((need + 8 * 1024 * 1024)) ]
}

# The manifests of the workspace's crates, one a line.
manifests() { sed -n '/^members = \[/,/^]/s#^ *"\(.*\)",$#\1/Cargo.toml#p' "$here/Cargo.toml"; }

package_name() { sed -n 's/^name = "\(.*\)"$/\1/p' "$here/$1" | head -n 1; } # MANIFEST

# cargo compiles a crate again if its fingerprint is missing.
forget_own_crates() {
  local profile manifest name
  for profile in debug release; do
    for manifest in $(manifests); do
      name=$(package_name "$manifest")
      rm -rf "$1/$profile/.fingerprint/$name"-* "$1/$profile/incremental/${name//-/_}"-*
    done
  done
}

# A quick build takes a prebuilt RocksDB if it can. Otherwise RocksDB is compiled once per machine. If that fails, cargo compiles it
# by itself, which takes longer. The script takes the number of its jobs from nproc, which OMP_THREAD_LIMIT caps.
use_rocksdb() { # debug|release
  local dir
  if [ -z "${ROCKSDB_LIB_DIR:-}" ]; then
    if { [ "$1" = debug ] && dir=$("$here/scripts/rocksdb-prebuilt.sh"); } ||
      dir=$(OMP_THREAD_LIMIT=$(jobs_within_memory "$rocksdb_job_mib") "$here/scripts/rocksdb.sh"); then
      export ROCKSDB_LIB_DIR=$dir ROCKSDB_STATIC=1
    else
      # Not worth a quarter of an hour if only the lock file is out of date.
      cargo fetch --manifest-path "$here/Cargo.toml" --locked --quiet ||
        die "cargo has no sources of the dependencies; if Cargo.lock is out of date: cargo update --workspace"
      say "RocksDB could not be compiled for the cache; cargo will compile it by itself (about 15 minutes on 2 cores)"
    fi
  fi
}

# Packages and images get no quick build that `make run` has left in ./bin. Whoever sets DFS_BIN_DIR has chosen the programs.
refuse_quick_builds() { # NAME...
  local name
  for name in "$@"; do
    [[ $("$bin/$name" --version) == *"(quick build)" ]] || continue
    [ -n "${DFS_BIN_DIR:-}" ] || die "$bin/$name is a quick build: make build replaces it, with IPFS=1 for the bridge"
    say "warning: $bin/$name is a quick build"
  done
}

# The programs that go into images. They run on the release of Debian on which they were made.
use_programs() { # RELEASE [PROGRAM..]
  local name here_is
  [ $# -gt 1 ] || set -- "$1" metadata-server chunk-server gateway dfsctl ipfs-bridge
  for name in "${@:2}"; do
    [ -x "$bin/$name" ] || die "$bin/$name is missing: IPFS=1 make build"
  done
  here_is=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release 2>/dev/null || true)
  [ "$here_is" = "$1" ] || lack "images are of Debian $1, and programs made on ${here_is:-another system} may not run there"
}

# The pids in cluster.json that still belong to servers of that cluster.
running_pids() {
  local pid
  [ -f "$data_dir/cluster.json" ] || return 0
  for pid in $(grep -o '"pid": *[0-9]*' "$data_dir/cluster.json" | grep -o '[0-9]*$'); do
    if grep -qzF "$data_dir/" "/proc/$pid/cmdline" 2>/dev/null; then echo "$pid"; fi
  done
}

# The first number under this name in the JSON on standard input.
json_number() { grep -o "\"$1\": *[0-9][0-9.]*" | sed -n '1s/.*: *//p'; }

# Of the numbers on standard input, one a line.
median() { sort -n | awk '{ all[NR] = $1 } END { print all[int(NR / 2) + 1] }'; }

# All numbers with this name in the JSON on standard input, one a line.
json_field() { grep -o "\"$1\": *[0-9][0-9.]*" | sed 's/.*: *//'; }

# Prints a copy of the root file system TAR that has this machine's CA certificates, so that building images needs no network.
with_system_cas() { # TAR
  local copy=${1%.tar}-cas.tar
  if [ ! -f "$copy" ]; then
    cp "$1" "$copy.$$" && tar -C / -rf "$copy.$$" --no-recursion ./etc/ssl ./etc/ssl/certs ./etc/ssl/certs/ca-certificates.crt &&
      mv "$copy.$$" "$copy" || { rm -f "$copy.$$"; lack "this machine has no CA certificates: apt-get install ca-certificates"; }
  fi
  printf '%s\n' "$copy"
}
