#!/usr/bin/env bash
# Writes the pages of docs/reference/ that are generated from the code, and from the programs of ./bin/test/ (or DFS_BIN_DIR).
# A test or a scenario fails when one of them is out of date.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
use_quick_build
use_target
use_rocksdb debug
cd "$here"
# With --workspace the libraries have the features that `make test` gives them, and are not compiled again.
DFS_WRITE_DOCS=1 cargo test --locked -q --workspace --test servers the_committed_reference
DFS_WRITE_DOCS=1 cargo test --locked -q --workspace --test suite the_page_of_limits
programs=${DFS_BIN_DIR:-$here/bin/test}
"$here/scripts/references.py" "$programs"
DFS_BIN_DIR=$programs "$here/scripts/metrics-doc.sh" > "$here/docs/reference/metrics.md"
say "Wrote docs/reference/rest.md, limits.md, commands.md, settings.md and metrics.md"
