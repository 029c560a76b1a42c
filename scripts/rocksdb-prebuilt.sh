#!/usr/bin/env bash
# Prints a folder with conda-forge's librocksdb.a, which saves a quick build nine CPU minutes. Fails where there is none that
# links; scripts/rocksdb.sh then compiles the sources, as it does for every release build.
#
# The archive needs a newer libstdc++ than most distributions have, and Snappy and zlib, which we never select. All three are
# linked statically, so the programs also run in containers and without the build cache. Both builds of RocksDB write the
# same files: the version is the same, and so is the default compression, LZ4.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
list=$here/scripts/rocksdb-prebuilt.txt
cxx=${CXX:-c++}

crate=$(sed -n '/^name = "librocksdb-sys"$/{n;s/.*"\(.*\)"/\1/p}' "$here/Cargo.lock")
grep -qF "rocksdb=${crate#*+}=" "$list" || lack "$list does not name RocksDB ${crate#*+}, which Cargo.lock has"
out=$cache/rocksdb/prebuilt-$({ "$cxx" -dumpfullversion -dumpversion; cat "$0" "$list"; } | sha256sum | cut -c1-16)
mkdir -p "$cache/rocksdb"
exec 9>"$out.lock"
flock 9
if [ -d "$out" ]; then echo "$out"; exit 0; fi
if [ -e "$out.failed" ] || [ "$(uname -m)" != x86_64 ] || ! command -v micromamba >/dev/null; then exit 69; fi

cargo fetch --manifest-path "$here/Cargo.toml" --locked --quiet
sources=("${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"librocksdb-sys-$crate")
work=$(mktemp -d "$out.build.XXXXXX")
trap 'rm -rf "$work"' EXIT
# A failure is remembered, because a build without a network would wait each time, and another archive recompiles the servers.
trap 'touch "$out.failed"; say "RocksDB: none from conda-forge. To try again, delete $out.failed"' ERR

say "RocksDB: taking ${crate#*+} from conda-forge for quick builds"
programs=$("$here/scripts/programs.sh" "$list")
prefix=$(dirname "$programs")
cd "$work"
mkdir lib
# The archive calls an overload that the crate's Snappy lacks.
cat >overload.cc <<'SOURCE'
#include "snappy/snappy.h"
namespace snappy {
size_t Compress(Source *source, Sink *sink) { return Compress(source, sink, CompressionOptions()); }
}
SOURCE
"$cxx" -fPIC -w -DNDEBUG -I"${sources[0]}" -c overload.cc "${sources[0]}"/snappy/snappy{,-sinksource}.cc
ar x "$prefix/lib/libz.a"
cp "$prefix/lib/librocksdb.a" lib/
ar qs lib/librocksdb.a ./*.o
# The linker searches this folder before the system's.
objcopy --strip-debug "$prefix"/lib/gcc/*/*/libstdc++.a lib/libstdc++.a

cat >trial.cc <<'SOURCE'
#include <rocksdb/c.h>
int main() {
  char *error = nullptr;
  rocksdb_options_t *options = rocksdb_options_create();
  rocksdb_options_set_create_if_missing(options, 1);
  rocksdb_t *db = rocksdb_open(options, "db", &error);
  if (error) return 1;
  rocksdb_close(db);
}
SOURCE
"$cxx" -pthread -I"$prefix/include" trial.cc -Llib -lrocksdb "$prefix"/lib/lib{lz4,zstd}.so -ldl -o trial
LD_LIBRARY_PATH=$prefix/lib ./trial
mv lib "$out"
echo "$out"
