#!/usr/bin/env bash
# scripts/pgo.sh has cargo call the compiler through this. It adds `-C $PGO_FLAG` for our crates and for $PGO_LIBRARIES, if they
# are optimized for speed: not for the copies that build scripts use. Each program gets it too, and so writes its counts.
ours=''
if [[ $1 == */scripts/rustc.sh ]]; then ours=1; fi
if [[ -n $ours || " $PGO_LIBRARIES " == *" ${CARGO_PKG_NAME:-?} "* ]]; then
  if [[ " $* " == *" opt-level=3 "* || -n ${CARGO_BIN_NAME:-} ]]; then
    # Programs that only count need no line numbers. rustc keeps their unused sections, but the archive of scripts/rocksdb.sh
    # links only without them. LLVM's -fast-isel with -optimize-regalloc=false compiles sooner, but gave programs that crash.
    if [[ $PGO_FLAG == profile-generate=* ]]; then set -- "$@" -C debuginfo=0 -C link-arg=-Wl,--gc-sections; fi
    # dfsctl has counted without optimization (scripts/pgo.sh), so some of its counts do not fit, and are dropped.
    if [[ ${CARGO_BIN_NAME:-} = dfsctl ]]; then set -- "$@" -C llvm-args=-no-pgo-warn-mismatch; fi
    exec "$@" -C "$PGO_FLAG"
  fi
fi
exec "$@"
