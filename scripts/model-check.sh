#!/usr/bin/env bash
# Checks the storage protocol exhaustively at the large bounds (chaos/model-check/OVERVIEW.md). --help lists the arguments.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
use_target
cd "$here"
exec cargo run --locked --package model-check -- "$@"
