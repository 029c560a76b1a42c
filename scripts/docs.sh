#!/usr/bin/env bash
# Writes the documents that are made from the code: docs/reference/rest.md, docs/reference/limits.md, and docs/reference/metrics.md
# from the tables in the programs of ./bin/. Two tests and a scenario fail when one of them is out of date.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
use_target
use_rocksdb
cd "$here"
DFS_WRITE_DOCS=1 cargo test --locked -q -p metadata-server --test servers the_committed_reference
DFS_WRITE_DOCS=1 cargo test --locked -q -p repository-checks --test suite the_page_of_limits
"$here/scripts/metrics-doc.sh" > "$here/docs/reference/metrics.md"
say "Wrote docs/reference/rest.md, limits.md and metrics.md"
