#!/usr/bin/env bash
# The scenario `serve-image`: the image of `dfsctl serve` under podman, with the programs of ./bin or DFS_BIN_DIR. Needs root.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
# shellcheck source=scripts/podman.sh
. "$here/scripts/podman.sh"
cd "$here"

prepare_images metadata-server chunk-server gateway dfsctl
# This image goes to no one, and collecting the notices takes a while.
touch "$work/bin/THIRD-PARTY"
python=$(scripts/venv.sh chaos/s3/requirements.txt)
tools=$(scripts/programs.sh chaos/s3/programs.txt)
# In a network of its own the manual's ports are free, and no client can call out.
PATH=$(dirname "$python"):$PATH:/usr/sbin unshare --net "$python" -B chaos/s3/serve_image.py \
  --bin "$work/bin" --base "$base" --work "$work/pods" --runroot "$runroot" --tools "$tools"
