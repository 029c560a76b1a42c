#!/usr/bin/env bash
# scripts/debian-root.sh LIST: prints a folder in the build cache with a Debian 12 that has the packages which the list names,
# to boot as a container. debootstrap makes it from this machine's own apt source. It needs root.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
list=${1:?usage: scripts/debian-root.sh LIST}
release=bookworm
packages=$(grep -v '^#' "$list" | paste -sd,)
root=$cache/debian/$release-$(sha256sum <<<"$packages" | cut -c1-16)
mkdir -p "$cache/debian"
exec 9>"$root.lock"
flock 9

source_of_release() {
  apt-get indextargets --format '$(REPO_URI)' 'Identifier: Packages' 'Origin: Debian' "Codename: $release" 'Component: main' | sed -n 1p
}

if [ ! -e "$root.complete" ]; then
  [ "$(id -u)" -eq 0 ] || lack "debootstrap needs root"
  command -v debootstrap >/dev/null || lack "debootstrap is not installed (apt-get install debootstrap)"
  # A new container has no package lists.
  [ -n "$(source_of_release)" ] || apt-get -qq update >&2 || true
  source=$(source_of_release)
  [ -n "$source" ] || lack "apt has no source of Debian $release"
  rm -rf --one-file-system "$root"
  # In a mount namespace of its own, so that an interrupted run leaves no /proc mounted in the cache.
  unshare --mount nice debootstrap --variant=minbase --include="$packages" "$release" "$root" "$source" >"$root.log" 2>&1 ||
    lack "debootstrap failed: see $root.log"
  rm -f "$root"/var/cache/apt/archives/*.deb "$root"/var/lib/apt/lists/*_* "$root.log"
  : >"$root/etc/apt/sources.list"
  touch "$root.complete"
fi
printf '%s\n' "$root"
