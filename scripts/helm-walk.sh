#!/usr/bin/env bash
# Follows docs/operations/kubernetes.md on the Kubernetes of scripts/kube.sh, with the programs in bin/test or DFS_BIN_DIR.
# --help lists the steps, and says how to keep the cluster and repeat one.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
python=$("$here/scripts/venv.sh" "$here/chaos/s3/requirements.txt")
export DFS_BIN_DIR=${DFS_BIN_DIR:-$here/bin/test} PYTHONPATH=$here/chaos/python
exec "$python" -B -u "$here/chaos/kubernetes/walk.py" "$@"
