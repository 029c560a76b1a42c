#!/usr/bin/env bash
# Runs cargo with this clone's target folder and the cached RocksDB: scripts/cargo.sh test -p chunk-format
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
use_target
profile=debug
if [[ " $* " =~ \ (--release|-r|--profile[=\ ]release|install|bench)\  ]]; then
  profile=release
  limit_jobs "$release_job_mib"
fi
use_rocksdb $profile
cd "$here"
# The tests of one crate get the libraries that `make test` has compiled.
if [[ $profile = debug && " $* " =~ \ (-p|--package)[=\ ] ]]; then
  case "$1 ${2:-}" in
    "test "*) set -- test -p feature-unification "${@:2}" ;;
    "nextest run") set -- nextest run -p feature-unification "${@:3}" ;;
  esac
fi
exec cargo "$@"
