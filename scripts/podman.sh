# shellcheck shell=bash
# shellcheck disable=SC2154 # here, cache and bin come from lib.sh
# Tests under podman source this after lib.sh. It gives them the folders $work and $runroot, and removes both at the end.

# For podman_engine.py.
export PYTHONPATH=$here/chaos/python

work=$(mktemp -d)
# Podman accepts at most 50 characters for this path, and the temporary folder may be deeper.
runroot=$(mktemp -d /tmp/dfs-pods.XXXXXX)
finish() {
  status=$?
  local folder
  for folder in "$work" "$runroot"; do
    grep -F " $folder/" /proc/self/mounts | cut -d' ' -f2 | sort -r | xargs -r -n 1 umount -l 2>/dev/null || true
    rm -rf "$folder"
  done
  exit $status
}
trap finish EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# Installs what podman needs, as root on Debian.
need_podman() {
  [ "$(id -u)" -eq 0 ] || lack "this needs root, because the pods' volumes belong to other users"
  local missing=() program
  for program in podman:podman catatonit:catatonit runc:runc debootstrap:debootstrap iptables:iptables ip:iproute2; do
    command -v "${program%%:*}" >/dev/null 2>&1 || [ -x "/usr/libexec/${program%%:*}" ] || missing+=("${program##*:}")
  done
  [ -x /usr/lib/cni/bridge ] || [ -x /usr/lib/podman/netavark ] || missing+=(containernetworking-plugins)
  [ ${#missing[@]} -gt 0 ] || return 0
  command -v apt-get >/dev/null 2>&1 || lack "missing: ${missing[*]}"
  say "Installing ${missing[*]}"
  # Something else may be installed at the same time: apt-get waits for its lock only with this option.
  local apt=(apt-get -qq -o DPkg::Lock::Timeout=300)
  "${apt[@]}" install -y --no-install-recommends "${missing[@]}" >/dev/null 2>&1 ||
    { "${apt[@]}" update && "${apt[@]}" install -y --no-install-recommends "${missing[@]}" >/dev/null; } || lack "apt-get could not install ${missing[*]}"
}

# Puts the programs into $work/bin, and sets $base to a tar of the base image's root.
prepare_images() { # PROGRAM..
  use_programs bookworm "$@"
  need_podman
  local name
  base=$cache/docker-bases/bookworm.tar
  if [ ! -f "$base" ]; then
    stage "The base image's root by debootstrap"
    mkdir -p "$(dirname "$base")"
    debootstrap --variant=minbase bookworm "$work/root" >/dev/null
    tar -C "$work/root" --exclude=./var/cache/apt/archives/'*' --exclude=./var/lib/apt/lists/'*' -cf "$work/root.tar" .
    mv "$work/root.tar" "$base"
  fi
  base=$(with_system_cas "$base")
  mkdir "$work/bin" "$work/pods"
  for name in "$@"; do
    strip --strip-debug -o "$work/bin/$name" "$bin/$name" 2>/dev/null || cp "$bin/$name" "$work/bin/$name"
  done
}
