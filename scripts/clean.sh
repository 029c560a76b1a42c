#!/usr/bin/env bash
# Deletes the build products of this clone, and with --all also the build cache of all clones. It never deletes data.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
[ -z "$(running_pids)" ] || die "the cluster of this clone is running from ./bin: make stop, then clean"
rm -rf "${here:?}/bin" "$here/dist" "$here/target"
name=$(basename "$here")-$(printf '%s' "$here" | sha256sum | cut -c1-8)
rm -rf "$cache/targets/$name"
if [ "${1:-}" = --all ]; then
  rm -rf "$cache/targets" "$cache/rocksdb" "$cache/releases"
  say "Deleted the build products of this clone, and in $cache those of all clones, of RocksDB and of former releases"
else
  say "Deleted the build products of this clone (data is untouched)"
fi
