#!/usr/bin/env bash
# Cargo calls the compiler for our crates through this (.cargo/config.toml): scripts/rustc.sh RUSTC ARGUMENT..
#
# A profile sets one level for a library and for its test programs. Scenarios need the libraries optimized. Tests gain less
# from it than it costs to compile them so. Crates at a higher level hash and seal, and keep it.
if [[ " $* " == *" --test "* ]]; then exec "${@/#opt-level=1/opt-level=0}"; fi
exec "$@"
