#!/usr/bin/env bash
# Builds programs and puts them into ./bin/. Each is replaced in one step, so a running server keeps its file, and nobody
# can start half a program.
#
#   scripts/build.sh                    metadata-server, chunk-server, gateway and dfsctl
#   scripts/build.sh metadata-server    only those that are named
#   scripts/build.sh ipfs-bridge        the bridge to IPFS; also with IPFS=1 and no names
#   scripts/build.sh --quick [NAME..]   the quick build, which the tests share, in place of the release build
#   scripts/build.sh chaos              the scenarios, and in ./bin/test/ the programs that they run; always quick
#
# With WEBRTC=1 the bridge can listen on WebRTC-direct. With PGO=1 a release build of the other programs is guided by a
# profile (scripts/pgo.sh).
#
# What only a debugger needs (line numbers, types) goes into NAME.debug beside the program, where gdb and the backtrace of
# a panic find it. The programs run without these files, and are half as large.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"

bin=$here/bin
profile=release
if [ "${1:-}" = --quick ]; then
  profile=debug
  shift
fi
names=("$@")
if [ ${#names[@]} -eq 0 ]; then
  names=(metadata-server chunk-server gateway dfsctl)
  if [ "${IPFS:-0}" = 1 ]; then names+=(ipfs-bridge); fi
fi

programs=$bin
if [ "${names[0]}" = chaos ]; then
  profile=debug programs=$bin/test
  names=(chaos metadata-server chunk-server gateway dfsctl ipfs-bridge)
fi

# A quick build compiles each library exactly as the tests do. Cargo gives libraries the features that tests want only if it
# builds a test, so it builds a small one too.
options=(--release)
if [ "$profile" = debug ]; then
  options=(--workspace --test=program)
  use_quick_build
fi

bridge_options=(--package=ipfs-bridge)
if [ "${WEBRTC:-0}" = 1 ]; then
  bridge_options+=(--features=webrtc)
  if [ "$profile" = debug ]; then options+=(--features=ipfs-bridge/webrtc); fi
fi

# By the names of the programs and not of their crates, so that every build has the same features of the libraries, and
# none compiles them a second time.
#
# The bridge is no default member of the workspace, so that nobody else compiles its libraries.
compile() { # NAME...
  local name together=()
  for name in "$@"; do
    if [ "$name" != ipfs-bridge ] || [ "$profile" = debug ]; then together+=("--bin=$name"); fi
  done
  if [ ${#together[@]} -gt 0 ]; then cargo build "${options[@]}" --locked "${together[@]}" || return; fi
  if [ "$profile" = release ] && [[ " $* " == *" ipfs-bridge "* ]]; then
    cargo build "${options[@]}" --locked "${bridge_options[@]}" || return
  fi
}

case ${PGO:-0} in
  0 | 1) ;;
  *) die "PGO=$PGO: write 1 or 0" ;;
esac
# cargo would put the programs into another folder, and those of an earlier build would be taken for them.
[ -z "${CARGO_BUILD_TARGET:-}" ] || die "this builds only for the machine that it runs on: unset CARGO_BUILD_TARGET"
use_target
if [ "$profile" = release ]; then limit_jobs "$release_job_mib"; fi
cd "$here"
stage "1/2 RocksDB"
use_rocksdb "$profile"
stage "2/2 ${names[*]}"
guided=''
if [ "$profile" = release ] && [ "${PGO:-0}" = 1 ] && [ "${names[*]}" != ipfs-bridge ]; then
  guided=$("$here/scripts/pgo.sh")
  if [[ " ${names[*]} " == *" ipfs-bridge "* ]]; then compile ipfs-bridge; fi
else
  compile "${names[@]}"
fi

install_program() { # NAME FOLDER
  local built=$CARGO_TARGET_DIR/$profile/$1 bin=$2 work
  if [ -n "$guided" ] && [ "$1" != ipfs-bridge ]; then built=$guided/$1; fi
  mkdir -p "$bin"
  # A program in ./bin has the time of the build that it is from.
  if [ ! "$bin/$1" -ot "$built" ] && [ ! "$bin/$1" -nt "$built" ]; then return 0; fi
  work=$(mktemp -d "$bin/.new.XXXXXX")
  if [ "$profile" = release ] && objcopy --only-keep-debug "$built" "$work/$1.debug" 2>/dev/null; then
    (cd "$work" && objcopy --strip-debug --add-gnu-debuglink="$1.debug" "$built" "$1")
    chmod 644 "$work/$1.debug"
    mv -f "$work/$1.debug" "$bin/$1.debug"
  else
    cp "$built" "$work/$1"
    rm -f "$bin/$1.debug"
  fi
  chmod 755 "$work/$1"
  touch -r "$built" "$work/$1"
  mv -f "$work/$1" "$bin/$1"
  rmdir "$work"
}

for name in "${names[@]}"; do
  if [ "$name" = chaos ]; then install_program "$name" "$bin"; else install_program "$name" "$programs"; fi
done
say "Built into $bin"
