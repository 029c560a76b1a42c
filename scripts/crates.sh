#!/usr/bin/env bash
# scripts/crates.sh LIST: prints a folder with the programs of the crates that the list names as NAME@VERSION. They are compiled
# with their own lock files, and kept in the build cache until the list changes.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
list=${1:?usage: scripts/crates.sh LIST}
command -v cargo >/dev/null || lack "there is no cargo"
mapfile -t names < <(grep -v '^#' "$list")
root=$cache/crates/$(sha256sum <<<"${names[*]}" | cut -c1-16)
mkdir -p "$cache/crates"
exec 9>"$root.lock"
flock 9
if [ ! -e "$root/complete" ]; then
  CARGO_PROFILE_DEV_DEBUG=false cargo install --quiet --locked --debug --root "$root" --target-dir "$root/target" "${names[@]}" >&2 ||
    lack "cargo could not install ${names[*]}"
  rm -rf "$root/target"
  touch "$root/complete"
fi
printf '%s\n' "$root/bin"
