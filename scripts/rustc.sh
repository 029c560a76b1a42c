#!/usr/bin/env bash
# Cargo calls the compiler for our crates through this (.cargo/config.toml): scripts/rustc.sh RUSTC ARGUMENT..
# It changes only crates at the level of the quick build. Those at a higher level hash and seal, or are part of a release.

# A profile sets one level for a library and for its test programs. Scenarios need the libraries optimized. Tests gain less
# from it than it costs to compile them so.
if [[ " $* " == *" --test "* ]]; then exec "${@/#opt-level=1/opt-level=0}"; fi

# Two pieces that are optimized once take a third less time than sixteen that are optimized twice. A profile cannot turn the
# second pass off for single crates. Incremental compilation needs its many pieces, and one's own settings count.
# Inlining only small functions saves another fifth.
if [[ " $* " == *" opt-level=1 "* && ! " $* " =~ \ (incremental|codegen-units|lto)[=\ ] ]]; then
  exec "$@" -C codegen-units=2 -C lto=off -C llvm-args=-inline-threshold=25 -C llvm-args=-inlinehint-threshold=75
fi
exec "$@"
