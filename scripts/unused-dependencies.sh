#!/usr/bin/env bash
# Lists dependencies that a Cargo.toml declares although no source of that crate names them, and fails if there are any.
# A source names a crate as `NAME::`, `use NAME;` or `use NAME as`. Comments do not count.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$here"
mapfile -t all < <(manifests)

# The sources of a crate: its folder without the crates in it, files elsewhere that its manifest names, and modules elsewhere
# that a source names.
sources() { # MANIFEST
  find "$(dirname "$1")" -mindepth 1 -type d \( -name target -o -exec test -f '{}/Cargo.toml' ';' \) -prune -o -name '*.rs' -print
  sed -n 's/^path = "\(.*\.rs\)"$/\1/p' "$1" | while read -r file; do echo "$(dirname "$1")/$file"; done
  { grep -rHoE '^#\[path = "[^"]+' --include='*.rs' "$(dirname "$1")" || true; } | while IFS=: read -r file module; do
    find "$(dirname "$file")/$(dirname "${module#*\"}")" -name '*.rs'
  done
}

found=0
for manifest in "${all[@]}"; do
  if [ "$manifest" = chaos/feature-unification/Cargo.toml ]; then continue; fi
  # Lines of code that name any crate, once for all dependencies of this manifest.
  code=$(sources "$manifest" | sort -u | xargs grep -hE '[a-z0-9_]+(::|;| as )' | grep -vE '^ *//' || true)
  while read -r name; do
    if ! grep -qE "(^|[^A-Za-z0-9_:])(::)?${name//-/_}(::|;| as )" <<< "$code"; then
      echo "$manifest: nothing uses $name"
      found=1
    fi
  done < <(awk '/^\[/ { inside = /dependencies\]$/ } inside && /^[a-z]/ { sub(/[ .=].*/, ""); print }' "$manifest")
done
# Entries of the workspace that no crate takes.
while read -r name; do
  if ! grep -qE "^$name(\.workspace| *=)" "${all[@]}"; then
    echo "Cargo.toml: no crate uses $name"
    found=1
  fi
done < <(awk '/^\[/ { inside = /^\[workspace.dependencies\]/ } inside && /^[a-z]/ { print $1 }' Cargo.toml)
exit $found
