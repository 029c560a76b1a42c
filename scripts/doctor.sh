#!/usr/bin/env bash
# Checks that this machine has what a build needs: Linux, cargo, a C++20 compiler, libclang, memory and free disk space. Root gets
# missing packages installed. A user with sudo is asked first. Everybody else gets the command to type, and exit code 1.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"

need_rust=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' "$here/Cargo.toml")
need_gib=8
# CPU minutes of a first quick build with RocksDB, on a recent and on an older processor.
quick_build_cpu_minutes=(18 44)

at_least() { [ "$(printf '%s\n%s\n' "$1" "$2" | sort -V | head -n 1)" = "$1" ]; }

check_system() {
  [ "$(uname -s)" = Linux ] || die "Distribute builds and runs on Linux only, and this is $(uname -s); use a Linux virtual machine"
  [ "$(uname -m)" = x86_64 ] || say "warning: Distribute has never run on $(uname -m), only on x86-64"
}

check_cargo() {
  if ! command -v cargo >/dev/null 2>&1; then
    # The versions in distributions are too old, so apt-get is no help.
    die "cargo is missing; type: curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y && . \"\$HOME/.cargo/env\""
  fi
  local have
  have=$(cargo --version | awk '{print $2}')
  at_least "$need_rust" "$have" || die "cargo $have is older than $need_rust; type: rustup update stable"
}

has_cxx() { command -v "${CXX:-c++}" >/dev/null 2>&1; }

has_libclang() {
  local folder
  for folder in ${LIBCLANG_PATH:+"$LIBCLANG_PATH"} /usr/lib/llvm-*/lib /usr/lib64/llvm*/lib /usr/lib/*-linux-gnu \
    /usr/lib64 /usr/lib /usr/local/lib; do
    if compgen -G "$folder/libclang.so*" >/dev/null || compgen -G "$folder/libclang-[0-9]*.so*" >/dev/null; then
      return 0
    fi
  done
  return 1
}

# libclang needs the headers of its own compiler, such as stddef.h.
has_clang_headers() {
  compgen -G '/usr/lib/llvm-*/lib/clang/*/include/stddef.h' >/dev/null ||
    compgen -G '/usr/lib*/clang/*/include/stddef.h' >/dev/null ||
    compgen -G '/usr/local/lib/clang/*/include/stddef.h' >/dev/null
}

# The version of libclang that belongs to this distribution. Other package sources may have newer ones, which bindgen does
# not know yet.
clang_version() {
  local own
  own=$(apt-cache show libclang-dev 2>/dev/null | sed -n 's/^Depends:.*libclang-\([0-9]*\)-dev.*/\1/p' | head -n 1)
  if [ -n "$own" ]; then echo "$own"; return; fi
  apt-cache search --names-only '^libclang1-[0-9]+$' 2>/dev/null | sed 's/^libclang1-\([0-9]*\) .*/\1/' | sort -n | head -n 1
}

check_packages() {
  local missing=() what=()
  if ! has_cxx; then missing+=(g++); what+=("a C++ compiler"); fi
  if ! { has_libclang && has_clang_headers; }; then missing+=(libclang); what+=("libclang"); fi
  [ ${#missing[@]} -gt 0 ] || return 0
  local list
  list=$(printf '%s, ' "${what[@]}")
  say "Missing: ${list%, }"
  if ! command -v apt-get >/dev/null 2>&1; then
    die "install them with your package manager; Fedora: dnf install gcc-c++ clang-devel; Arch: pacman -S gcc clang; Alpine: apk add g++ clang-dev"
  fi

  local as_root=() update=0 version
  if [ "$(id -u)" -ne 0 ]; then as_root=(sudo); fi
  version=$(clang_version)
  # A new container has no package lists, so they are fetched first.
  if [ -z "$version" ]; then update=1; fi
  local line="apt-get install -y --no-install-recommends"
  if [[ " ${missing[*]} " == *" g++ "* ]]; then line+=" g++"; fi
  if [[ " ${missing[*]} " == *" libclang "* ]]; then
    line+=" libclang1-${version:-14} libclang-common-${version:-14}-dev"
  fi
  if [ $update -eq 1 ]; then line="apt-get update && $line"; fi

  if [ ${#as_root[@]} -gt 0 ]; then
    local typed=${line//apt-get/sudo apt-get}
    if ! command -v sudo >/dev/null 2>&1 || [ ! -t 0 ]; then die "type: $typed"; fi
    printf 'This will run: %s\nGo ahead? [y/N] ' "$typed" >&2
    local answer
    read -r answer
    case $answer in [yY]*) ;; *) die "type: $typed" ;; esac
  fi
  if [ $update -eq 1 ]; then
    "${as_root[@]}" apt-get update -q
    version=$(clang_version)
    [ -n "$version" ] || die "this distribution has no package libclang1-N; install libclang by hand"
  fi
  local packages=()
  if [[ " ${missing[*]} " == *" g++ "* ]]; then packages+=(g++); fi
  if [[ " ${missing[*]} " == *" libclang "* ]]; then
    packages+=("libclang1-$version" "libclang-common-$version-dev")
  fi
  say "Installing ${packages[*]}"
  "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends "${packages[@]}" >&2
  { has_cxx && has_libclang && has_clang_headers; } || die "${list%, } still not found after installing ${packages[*]}"
}

# RocksDB's INSTALL.md asks for GCC 11 or Clang 10, but its db.h has `using enum`, which Clang knows from 13 on. Trying that
# construct also judges compilers with other version numbers.
check_cxx_standard() {
  [ -z "${ROCKSDB_LIB_DIR:-}" ] || return 0
  local cxx=${CXX:-c++} errors
  errors=$("$cxx" -std=c++20 -fsyntax-only -xc++ - 2>&1 <<<'enum class E { a }; struct S { using enum E; };') && return 0
  say "$errors"
  die "$cxx cannot compile RocksDB, which needs the C++20 of GCC 11 or Clang 13; install one of these or a newer one," \
    "and name it in CXX, as in: CXX=g++-11 make run"
}

check_disk() {
  mkdir -p "$cache"
  local folder free
  for folder in "$cache" "$here"; do
    free=$(df -Pk "$folder" | awk 'NR==2 {print int($4 / 1024 / 1024)}')
    # A clone that has been built needs no more space.
    if [ "$free" -lt $need_gib ] && [ ! -x "$bin/dfsctl" ]; then
      die "$folder has $free GiB free, a build needs $need_gib; make room, or set DFS_BUILD_CACHE to a folder elsewhere"
    fi
  done
}

check_memory() {
  local free jobs
  free=$(free_memory_mib) jobs=$(jobs_within_memory "$quick_job_mib")
  if [ "$jobs" -lt "$(nproc)" ]; then
    say "$free MiB of memory are free, so builds use as few as $jobs of the $(nproc) cores. CARGO_BUILD_JOBS sets another number."
  fi
  if [ "$free" -lt "$quick_job_mib" ]; then
    say "warning: a build needs $quick_job_mib MiB of memory and may be killed: end other programs, or add swap"
  elif [ "$free" -lt "$release_job_mib" ]; then
    say "That is enough for make run and make test. The release build of make build needs $release_job_mib MiB, or swap."
  fi
}

say_how_long() {
  if compgen -G "$cache/targets/*/*/metadata-server" >/dev/null || [ -x "$bin/metadata-server" ]; then return 0; fi
  local jobs
  jobs=$(jobs_within_memory "$quick_job_mib")
  # The last crates are compiled one after the other, however many cores there are.
  if [ "$jobs" -gt 6 ]; then jobs=6; fi
  say "A first quick build takes $((quick_build_cpu_minutes[0] / jobs + 1)) to $((quick_build_cpu_minutes[1] / jobs + 1)) minutes" \
    "here, and 4 GB of memory. A release build (make build) takes two to three times as long, and 6 GB."
  say "Either one downloads the crates of Cargo.lock, and keeps what it compiles in $cache."
}

check_system
check_cargo
check_packages
check_cxx_standard
check_disk
check_memory
say_how_long
