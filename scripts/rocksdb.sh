#!/usr/bin/env bash
# Compiles RocksDB's C++ once per machine and prints the folder that holds librocksdb.a, for
#   ROCKSDB_LIB_DIR=$(scripts/rocksdb.sh) ROCKSDB_STATIC=1 cargo build
#
# Why: the stock build of librocksdb-sys compiles every source by itself, once per profile and per
# target folder, and without SSE4.2, so that CRC32C runs in software. Here the crate's own list of
# sources is spread over a few files of includes and compiled once with hardware CRC; the archive
# serves every profile and every clone. Plain cargo without this script works too, only slower.
#
# The cache key is the crate's version, the compiler, and this script. Progress goes to stderr.
set -euo pipefail
here=$(cd "$(dirname "$0")/.." && pwd)
cache=${DFS_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distribute}
cxx=${CXX:-c++}
arch=$(uname -m)

cargo fetch --manifest-path "$here/Cargo.toml" --locked --quiet
registry=${CARGO_HOME:-$HOME/.cargo}/registry/src
version_of() { awk -v n="$1" '$1=="name" && $3=="\""n"\"" {getline; gsub(/"/,"",$3); print $3; exit}' "$here/Cargo.lock"; }
source_of() { ls -d "$registry"/*/"$1-$(version_of "$1")" 2>/dev/null | head -n 1; }
sys=$(source_of librocksdb-sys); lz4=$(source_of lz4-sys); zstd=$(source_of zstd-sys)
for dir in "$sys" "$lz4" "$zstd"; do
  [ -d "$dir" ] || { echo "rocksdb.sh: cargo fetch left no sources for RocksDB; run 'cargo fetch' and look at what it says" >&2; exit 1; }
done

key=$( { basename "$sys"; "$cxx" -dumpfullversion -dumpversion; echo "$arch"; cat "$0"; } | sha256sum | cut -c1-16)
out=$cache/rocksdb/$(version_of librocksdb-sys | tr '+' '_')-$key
if [ -f "$out/librocksdb.a" ]; then echo "$out"; exit 0; fi

mkdir -p "$out"
exec 9>"$out.lock"
flock 9
if [ -f "$out/librocksdb.a" ]; then echo "$out"; exit 0; fi

# On x86-64, RocksDB uses every instruction that these flags allow, and never asks the processor. So they must allow no more than
# crates/server-kit/src/processor.rs checks. On arm64 it asks before it uses CRC32 or PMULL, which a Raspberry Pi 4 lacks.
case $arch in
  x86_64) simd="-march=x86-64-v2" ;;
  aarch64) simd="-march=armv8-a+crc+aes+crypto" ;;
  *) simd="" ;;
esac
flags="-g0 -fPIC -ffunction-sections -fdata-sections -std=c++20 -w -include cstdint $simd -DLZ4=1 -DZSTD=1 -DNDEBUG=1 -DHAVE_ALIGNED_NEW
  -DHAVE_UINT128_EXTENSION -DOS_LINUX -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX
  -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT
  -DROCKSDB_RANGESYNC_PRESENT -I$sys/rocksdb/include -I$sys/rocksdb -I$sys
  -I$sys/rocksdb/third-party/gtest-1.8.1/fused-src -I$lz4/liblz4/lib -I$zstd/zstd/lib"

work=$(mktemp -d "$out.build.XXXXXX")
trap 'rm -rf "$work"' EXIT
jobs=$(nproc)
# Each file of includes reads the same headers, so there are no more of them than keep the cores busy.
units=$((jobs < 2 ? 2 : jobs > 6 ? 6 : jobs))
# Our crates call only what is in this file, so it is linked first. The linker keeps the first of several equal inline functions.
# So those come from the files that are optimized well.
echo "#include \"$sys/rocksdb/db/c.cc\"" > "$work/often0.cc"
i=1
while IFS= read -r file; do
  case $file in
    ''|db/c.cc|util/build_version.cc) continue ;;
    # Nothing that we call leads to these parts. The linker drops the functions of db/c.cc that name them, because each function
    # has its own section. If a crate begins to use such a part, the linker names the missing function: take the part out here.
    utilities/transactions/[lopw]*|utilities/transactions/transaction_*|utilities/backup/*|utilities/blob_db/*) continue ;;
    utilities/persistent_cache/*|utilities/simulator_cache/*|utilities/cache_dump*|utilities/fault_injection*) continue ;;
    utilities/secondary_index/*|utilities/sorted_run_builder/*|utilities/agg_merge/*) continue ;;
    utilities/option_change_migration/*|utilities/env_mirror.cc|utilities/debug.cc|tools/*|test_util/transaction_*) continue ;;
    db/repair.cc|db/experimental.cc|db/db_impl/db_impl_follower.cc|env/fs_on_demand.cc|table/sst_file_dumper.cc) continue ;;
    # These run only when a database is opened, or never here: options, other kinds of tables, traces. They are optimized less,
    # because that takes a large part of the time.
    utilities/*|test_util/*|trace_replay/*|options/*|logging/*|db/wide/*) use=rare ;;
    db/import_*|db/external_*|db/internal_stats.cc|db/forward_iterator.cc|db/transaction_log_impl.cc|db/version_edit*) use=rare ;;
    db/db_impl/compacted_*|db/db_impl/db_impl_[defors]*|db/compaction/compaction_[ps]*|memtable/hash_*|memtable/[vw]*) use=rare ;;
    table/plain/*|table/cuckoo/*|table/adaptive/*|table/external_*|table/sst_*|env/[cm]*|env/env*|env/f*_[tor]*) use=rare ;;
    *) use=often ;;
  esac
  echo "#include \"$sys/rocksdb/$file\"" >> "$work/$use$((i % units)).cc"
  i=$((i + 1))
done < "$sys/rocksdb_lib_sources.txt"
echo "#include \"$sys/build_version.cc\"" >> "$work/rare0.cc"

echo "RocksDB: compiling $i sources once for this machine ($jobs at a time; about $((330 / jobs / 60 + 1)) minutes)" >&2
start=$(date +%s)
export cxx flags work
# shellcheck disable=SC2016
ls "$work"/*.cc | xargs -P "$jobs" -I{} sh -c \
  'case {} in */rare*) level=-O1 ;; *) level=-O2 ;; esac
   $cxx $level $flags -c {} -o {}.o && echo "RocksDB: $(basename {} .cc) done" >&2'
ar crs "$work/librocksdb.a" "$work"/*.o
mv "$work/librocksdb.a" "$out/librocksdb.a"
echo "RocksDB: ready after $(( $(date +%s) - start )) s in $out" >&2
echo "$out"
