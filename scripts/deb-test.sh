#!/usr/bin/env bash
# scripts/deb-test.sh PACKAGE: installs, upgrades, removes and purges a .deb with dpkg. Needs root.
# All of it happens in a throwaway overlay of this machine's root, in namespaces of its own and without a network.
set -euo pipefail

fail() { echo "deb-test: $*" >&2; exit 1; }

enter_overlay() { # PACKAGE FOLDER
  local root=$2/root
  mount -t tmpfs tmpfs "$2"
  mkdir "$2"/{upper,work,root}
  mount -t overlay overlay -o "lowerdir=/,upperdir=$2/upper,workdir=$2/work" "$root"
  mount -t tmpfs tmpfs "$root/run"
  mount --rbind /dev "$root/dev"
  mount -t proc proc "$root/proc"
  cp "$1" "$root/run/distribute.deb"
  cp "$0" "$root/run/deb-test.sh"
  exec chroot "$root" env -i PATH=/run/bin:/usr/sbin:/usr/bin:/sbin:/bin bash /run/deb-test.sh --inside
}

# From here on the maintainer scripts believe that systemd runs, and what they ask of it is noted.
mock_systemd() {
  mkdir -p /run/systemd/system /run/bin
  printf '#!/bin/sh\necho "$*" >>/run/systemctl.log\n' >/run/bin/systemctl
  chmod +x /run/bin/systemctl
}

life_cycle() {
  local wants=/etc/systemd/system/multi-user.target.wants
  [ -f /run/distribute.deb ] || fail "not in the overlay"
  [[ $(dpkg-deb --field /run/distribute.deb Depends) == *"libstdc++6 (>= "[1-9]* ]] || fail "any libstdc++ satisfies the package"
  dpkg --no-triggers -i /run/distribute.deb
  runuser -u dfs -- dfsctl --version
  [[ $(mount.fuse.dfs 2>&1) == *"usage: mount.fuse.dfs"* ]] || fail "the helper for fstab is missing"
  mkdir -p /var/lib/dfs "$wants"
  echo precious | tee /etc/dfs/test.key >/var/lib/dfs/test.data
  ln -sf /usr/lib/systemd/system/dfs-chunk-server@.service "$wants/dfs-chunk-server@n1.service"

  mock_systemd
  dpkg --no-triggers -i /run/distribute.deb
  [ "$(sort -u /run/systemctl.log)" = daemon-reload ] || fail "an upgrade must reload units, and touch no server"
  [ -e "$wants/dfs-chunk-server@n1.service" ] || fail "an upgrade has disabled a unit"

  dpkg --no-triggers --remove distribute
  grep -q '^stop .*dfs-' /run/systemctl.log || fail "a removal stops no server"
  [ ! -e /usr/bin/dfsctl ] || fail "a removal leaves the programs"

  dpkg --no-triggers --purge distribute
  [ ! -L "$wants/dfs-chunk-server@n1.service" ] || fail "a purge leaves units enabled"
  [ "$(cat /etc/dfs/test.key /var/lib/dfs/test.data)" = $'precious\nprecious' ] || fail "a purge has taken keys or data"
  id dfs

  touch /etc/dfs/chunk-server-n1.toml
  dpkg --no-triggers -i /run/distribute.deb
  [ -e "$wants/dfs-chunk-server@n1.service" ] || fail "an installation after a purge enables no unit"

  rm /etc/dfs/chunk-server-n1.toml "$wants/dfs-chunk-server@n1.service"
  touch /etc/dfs/serve.env
  ln -s /usr/lib/systemd/system/dfs-serve.service "$wants/"
  dpkg --no-triggers --purge distribute
  grep -q '^stop .*dfs-serve' /run/systemctl.log || fail "a removal does not stop dfs-serve"
  dpkg --no-triggers -i /run/distribute.deb
  [ -e "$wants/dfs-serve.service" ] || fail "an installation after a purge does not enable dfs-serve"
}

case ${1:-} in
  --overlay) enter_overlay "$2" "$3" ;;
  --inside) life_cycle ;;
  *.deb)
    work=$(mktemp -d)
    trap 'rmdir "$work"' EXIT
    unshare --mount --net --pid --fork "$0" --overlay "$1" "$work"
    ;;
  *) fail "usage: $0 PACKAGE.deb" ;;
esac
