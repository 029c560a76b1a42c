#!/usr/bin/env bash
# scripts/debs.sh LIST: prints a folder in the build cache with the unpacked Debian packages that the list names, and with
# those of their dependencies that this machine lacks. For servers: installing one would start it, with its default password.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
list=${1:?usage: scripts/debs.sh LIST}
command -v apt-get >/dev/null || lack "there is no apt-get"
mapfile -t names < <(grep -v '^#' "$list")
mkdir -p "$cache/debs"
exec 9>"$cache/debs/lock"
flock 9

unpack() {
  local plan packages package
  plan=$(apt-get --simulate install --reinstall --no-install-recommends "${names[@]}") || return
  mapfile -t packages < <(awk '$1 == "Inst" { print $2 }' <<<"$plan")
  root=$cache/debs/$(sha256sum <<<"${packages[*]}" | cut -c1-16)
  if [ -e "$root/complete" ]; then return 0; fi
  rm -rf "$root"
  mkdir "$root" && (cd "$root" && apt-get -qq download "${packages[@]}" >&2) || return
  for package in "$root"/*.deb; do
    dpkg-deb --extract "$package" "$root" && rm "$package" || return
  done
  touch "$root/complete"
}

for pause in 0 5 10 20 40 60 0; do
  if unpack; then
    printf '%s\n' "$root"
    exit 0
  fi
  # A new container has no package lists. Both steps can fail while another scenario installs a package.
  apt-get -qq update >&2 || true
  sleep "$pause"
done
lack "apt-get could not download ${names[*]}"
