#!/usr/bin/env bash
# scripts/dist.sh [FOLDER]: writes a tarball, a .deb, the Helm chart, an SBOM and SHA256SUMS into FOLDER (dist/), from the programs
# in ./bin or DFS_BIN_DIR.
#
# The first two hold the same tree: the tarball for /usr/local, the package for /usr. The same programs give the same bytes.
# It needs Python 3 and cargo, to collect the manual and the licences of the libraries.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
out=${1:-$here/dist}
umask 022

programs=(metadata-server chunk-server gateway dfsctl)
for program in "${programs[@]}"; do [ -x "$bin/$program" ] || die "$bin/$program is missing: make build"; done
if [ -x "$bin/ipfs-bridge" ]; then programs+=(ipfs-bridge); fi
refuse_quick_builds "${programs[@]}"
version=$("$bin/dfsctl" --version | cut -d' ' -f2)
name=distribute-$version-linux-$(uname -m)
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$here" log -1 --format=%ct 2>/dev/null || stat -c %Y "$bin/dfsctl")}
export SOURCE_DATE_EPOCH

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/out"

lay_out() { # FOLDER
  local share=$1/share doc=$1/share/doc/distribute program
  install -d "$1/bin" "$1/lib/systemd/system" "$1/lib/sysusers.d" "$doc" \
    "$share/bash-completion/completions" "$share/zsh/site-functions" "$share/fish/vendor_completions.d"
  for program in "${programs[@]}"; do
    install -s -m 755 "$bin/$program" "$1/bin/"
    if [ "$program" != dfsctl ]; then
      install -m 644 "$here/scripts/systemd/dfs-$program"*.service "$1/lib/systemd/system/"
      install -D -m 644 "$here/scripts/systemd/$program.toml" "$share/distribute/$program.toml"
    fi
  done
  install -m 644 "$here/scripts/systemd"/dfs-{renew,backup@}.{service,timer} \
    "$here/scripts/systemd"/dfs-{mirror@,serve}.service "$1/lib/systemd/system/"
  echo 'u dfs - "Distribute servers" /var/lib/dfs' >"$1/lib/sysusers.d/distribute.conf"
  "$bin/dfsctl" man "$share/man/man1" >/dev/null
  gzip -9n "$share/man/man1"/*
  "$bin/dfsctl" completions bash >"$share/bash-completion/completions/dfsctl"
  "$bin/dfsctl" completions zsh >"$share/zsh/site-functions/_dfsctl"
  "$bin/dfsctl" completions fish >"$share/fish/vendor_completions.d/dfsctl.fish"
  python3 -B "$here/scripts/site/package.py" "$doc"
  "$here/scripts/notices.py" "$doc/THIRD-PARTY"
}

make_deb() { # TREE
  local root=$work/deb architecture glibc gcc
  architecture=$(dpkg --print-architecture)
  install -d "$root/DEBIAN"
  mv "$1" "$root/usr"
  sed -i 's#/usr/local/bin#/usr/bin#' "$root/usr/lib/systemd/system"/*
  # mount(8) looks for the helper of fuse.dfs in /sbin, which leads to /usr/sbin, and not below /usr/local.
  install -d "$root/usr/sbin"
  ln -s ../bin/dfsctl "$root/usr/sbin/mount.fuse.dfs"
  mv "$root/usr/share/zsh/site-functions" "$root/usr/share/zsh/vendor-completions"
  mv "$root/usr/share/doc/distribute/LICENSE" "$root/usr/share/doc/distribute/copyright"
  glibc=$(objdump -T "$root/usr/bin"/* | grep -o 'GLIBC_[0-9.]*[0-9]' | cut -d_ -f2 | sort -V | tail -n 1)
  # RocksDB needs the libstdc++ that it was compiled against. Where dpkg is not the package manager, its version is unknown.
  gcc=$(dpkg-query --show --showformat '${Version}' libstdc++6 2>/dev/null | grep -o '^[0-9]*') || {
    gcc=0
    say "warning: dpkg does not know this machine's libstdc++, so the .deb also accepts one that is too old for the servers"
  }
  # To dpkg, 1.0.0~rc.1 comes before 1.0.0 and 1.0.0-rc.1 after it. The file's name has no tilde, which forges replace.
  sed -e "s/@VERSION@/${version/-/\~}/; s/@ARCHITECTURE@/$architecture/; s/@GLIBC@/$glibc/; s/@GCC@/$gcc/" \
    -e "s/@SIZE@/$(du -sk --apparent-size "$root/usr" | cut -f1)/" "$here/scripts/deb/control" >"$root/DEBIAN/control"
  install -m 755 "$here/scripts/deb"/{postinst,prerm,postrm} "$root/DEBIAN/"
  (cd "$root" && find usr -type f -print0 | LC_ALL=C sort -z | xargs -0 md5sum) >"$root/DEBIAN/md5sums"
  dpkg-deb --root-owner-group -Zgzip -z6 --build "$root" "$work/out/distribute_${version}_$architecture.deb" >/dev/null
}

stage "$name"
lay_out "$work/$name"
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -cf - "$name" |
  gzip -n >"$work/out/$name.tar.gz"
if command -v dpkg-deb >/dev/null; then make_deb "$work/$name"; else say "dpkg-deb is missing, so there is no .deb"; fi
"$here/scripts/k8s.sh" package "$work/out"
python3 -B "$here/scripts/sbom.py" "$work/out/$name.cdx.json" "$version" "${programs[@]}"
(cd "$work/out" && sha256sum -- distribute* >SHA256SUMS)

mkdir -p "$out"
mv -f "$work/out"/* "$out/"
while read -r _ file; do echo "$out/$file"; done <"$out/SHA256SUMS"
