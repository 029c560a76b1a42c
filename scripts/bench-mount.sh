#!/usr/bin/env bash
# `make bench-mount`: dfsctl mount beside s3fs, rclone and weed mount, in the namespaces of scripts/bench-peers.sh.
# With BEFORE, it is measured beside the mount of those programs instead.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
[ -w /dev/fuse ] || lack "this user cannot open /dev/fuse: run it as root, on a machine with FUSE"
command -v rsync >/dev/null || lack "rsync is missing (Debian: rsync)"
if ! command -v fusermount3 >/dev/null; then
  fuse=$("$here/scripts/debs.sh" "$here/scripts/peers/fuse-debs.txt")
  PATH=$PATH:$fuse/bin:$fuse/usr/bin
fi
if [ -n "${BEFORE:-}" ]; then PEERS=none PEERS_SCRIPT=mount_before.py exec "$here/scripts/bench-peers.sh"; fi
S3_TOOLS=$("$here/scripts/programs.sh" "$here/chaos/s3/programs.txt")
S3_TOOLS=$S3_TOOLS PEERS_SCRIPT=mount_rows.py exec "$here/scripts/bench-peers.sh"
