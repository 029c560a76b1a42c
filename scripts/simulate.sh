#!/usr/bin/env bash
# Runs seeds of the deterministic simulation (chaos/simulation/OVERVIEW.md). --help lists the arguments.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
use_target
use_quick_build
use_rocksdb debug
cd "$here"
# With these options the libraries have the features that the tests give them, and are not compiled again (scripts/build.sh).
cargo build --locked --workspace --test=program --bin=simulation
exec "$CARGO_TARGET_DIR/debug/simulation" "$@"
