#!/usr/bin/env bash
# Prints how many lines the tests run in the code where a fault would lose data: the metadata's state machine, the formats
# and the chunk store. Lines of tests do not count. LIST=1 names the files too, those with the most missing lines first.
#
# Needs llvm-cov and llvm-profdata of the LLVM that rustc was made with: those of rustup (`rustup component add llvm-tools`),
# or llvm-cov-N in the PATH. Where they are missing, Debian's package of that version is unpacked into the build cache; the
# system stays as it is.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
# Folders that count, each in a crate. Others can be given as arguments.
parts=("$@")
if [ ${#parts[@]} -eq 0 ]; then parts=(metadata-server/core/src/ crates/chunk-format/src/ chunk-server/src/store/); fi

# Debian's llvm-N with all libraries that it needs, beside those of the system.
debian_llvm() { # VERSION
  local root=$cache/llvm-$1 work apt libraries
  if [ ! -x "$root/llvm-cov" ]; then
    command -v apt-get >/dev/null 2>&1 && [ -f /usr/share/keyrings/debian-archive-keyring.gpg ] ||
      lack "llvm-cov of LLVM $1 is missing; type: rustup component add llvm-tools"
    say "Fetching Debian's llvm-$1 into $root (70 MB)"
    mkdir -p "$cache"
    work=$(mktemp -d "$cache/.llvm.XXXXXX")
    mkdir -p "$work/lists/partial" "$work/cache/archives/partial"
    touch "$work/status"
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian sid main" > "$work/sources.list"
    apt=(apt-get -qq -o "Dir::Etc::sourcelist=$work/sources.list" -o Dir::Etc::sourceparts=- -o "Dir::State::lists=$work/lists"
      -o "Dir::Cache=$work/cache" -o "Dir::State::status=$work/status" -o APT::Install-Recommends=false -o APT::Sandbox::User=root)
    if ! { "${apt[@]}" update && "${apt[@]}" --download-only -y install "llvm-$1"; } >&2; then
      rm -rf "$work"
      lack "Debian has no llvm-$1 to fetch; type: rustup component add llvm-tools"
    fi
    mkdir "$work/root"
    for package in "$work"/cache/archives/*.deb; do dpkg-deb -x "$package" "$work/root"; done
    libraries=$(cd "$work/root" && echo usr/lib/*-linux-gnu)
    for tool in llvm-cov llvm-profdata; do
      # Started by its own loader, because the system's C library may be older.
      cat > "$work/root/$tool" <<TOOL
#!/bin/sh
here=\$(dirname "\$0")
exec "\$here"/$libraries/ld-linux-*.so.* --library-path "\$here/$libraries:\$here/usr/lib/llvm-$1/lib" "\$here/usr/lib/llvm-$1/bin/$tool" "\$@"
TOOL
      chmod 755 "$work/root/$tool"
    done
    rm -rf "$root"
    mv "$work/root" "$root"
    rm -rf "$work"
  fi
  export LLVM_COV=$root/llvm-cov LLVM_PROFDATA=$root/llvm-profdata
}

find_llvm() {
  local version
  version=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
  if [ -n "${LLVM_COV:-}" ] || compgen -G "$(rustc --print sysroot)/lib/rustlib/*/bin/llvm-cov" >/dev/null; then
    return 0
  elif command -v "llvm-cov-$version" >/dev/null 2>&1; then
    LLVM_COV=$(command -v "llvm-cov-$version") LLVM_PROFDATA=$(command -v "llvm-profdata-$version")
    export LLVM_COV LLVM_PROFDATA
  else
    debian_llvm "$version"
  fi
}

find_cargo_llvm_cov() {
  PATH=$PATH:$cache/tools/bin
  if ! cargo llvm-cov --version >/dev/null 2>&1; then
    say "Compiling cargo-llvm-cov into $cache/tools"
    # Without optimization, because it only starts other programs.
    env -u CARGO_TARGET_DIR cargo install --quiet --locked --debug --root "$cache/tools" cargo-llvm-cov --version 0.8.4
  fi
}

# Only our own crates are compiled differently here than for `make test`. All others are taken from there, if it has run.
take_dependencies() {
  local from=$CARGO_TARGET_DIR/debug to=$CARGO_TARGET_DIR/llvm-cov-target work manifest name
  if [ -d "$to" ] || [ ! -d "$from/.fingerprint" ]; then return 0; fi
  work=$(mktemp -d "$CARGO_TARGET_DIR/.new.XXXXXX")
  mkdir "$work/debug"
  cp -a "$from/.fingerprint" "$from/build" "$work/debug/"
  cp -al "$from/deps" "$work/debug/"
  forget_own_crates "$work"
  for manifest in $(manifests); do
    name=$(package_name "$manifest")
    find "$work/debug/deps" \( -name "${name//-/_}-*" -o -name "lib${name//-/_}-*" \) -delete
  done
  # Tests that were compiled before.
  find "$work/debug/deps" -type f -perm -u+x ! -name '*.so' -delete
  if [ -f "$CARGO_TARGET_DIR/CACHEDIR.TAG" ]; then cp "$CARGO_TARGET_DIR/CACHEDIR.TAG" "$work/"; fi
  mv "$work" "$to"
}

# Where tests begin in each file: `FILE LINE` for a module inside it, `FILE 0` for a file or folder that is one.
tests() {
  find "${parts[@]}" -name '*.rs' | while read -r file; do
    awk -v file="$file" -v folder="$(dirname "$file")" '
      /^#\[cfg\((test|any\(test.*)\)\]$/ { after = FNR; next }
      after && /^#\[/ { next }
      after && /mod [a-z_]+ *\{/ { print file, after; exit }
      after && match($0, /mod [a-z_]+;/) { name = substr($0, RSTART + 4, RLENGTH - 5); print folder "/" name ".rs", 0; print folder "/" name "/", 0 }
      { after = 0 }' "$file"
  done
}

use_target
use_rocksdb debug
find_llvm
find_cargo_llvm_cov
take_dependencies
cd "$here"
report=$(mktemp)
trap 'rm -f "$report"' EXIT
crates=()
for part in "${parts[@]}"; do crates+=(-p "$(package_name "${part%%/src*}/Cargo.toml")"); done
runner=(test)
if cargo nextest --version >/dev/null 2>&1; then runner=(nextest); fi
cargo llvm-cov "${runner[@]}" --locked "${crates[@]}" --lib --lcov --output-path "$report" >&2

{ tests; echo "--"; sed "s#^SF:$here/#SF:#" "$report"; } | awk -v list="${LIST:-}" -v parts="${parts[*]}" '
  BEGIN { count = split(parts, part, " ") }
  !reading && $0 == "--" { reading = 1; next }
  !reading { if ($2) begins[$1] = $2; else excluded[$1] = 1; next }
  /^SF:/ {
    file = substr($0, 4); here = 0
    for (i = 1; i <= count; i++) if (index(file, part[i]) == 1) here = i
    for (name in excluded) if (index(file, name) == 1) here = 0
  }
  here && /^DA:/ {
    split(substr($0, 4), line, ",")
    if (file in begins && line[1] + 0 >= begins[file]) next
    lines[here]++; missing = line[2] == 0; missed[here] += missing; missed_in[file] += missing
  }
  END {
    for (i = 1; i <= count; i++) printf "%-28s %5.1f %% of %d lines\n", part[i], 100 * (1 - missed[i] / lines[i]), lines[i]
    if (list) for (name in missed_in) if (missed_in[name]) printf "%6d missing in %s\n", missed_in[name], name | "sort -rn"
  }'
