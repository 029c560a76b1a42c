#!/usr/bin/env bash
# Counts what each process of a new cluster does for one head, get and put of 64 KiB, beside a bare server. REQUESTS and TURNS
# change the amounts. docs/reference/performance.md explains the columns.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
for program in python3 cc; do
  command -v "$program" >/dev/null || lack "$program is missing (Debian: python3, gcc)"
done

work=$(mktemp -d "${TMPDIR:-/tmp}/dfs-counts.XXXXXX")
data_dir=$work/cluster library=$work/counter/counter.so
export DFSCTL_CONFIG=$data_dir/dfsctl.toml
finish() {
  "$bin/dfsctl" dev down --data-dir "$data_dir" >/dev/null 2>&1 || true
  rm -rf "$work"
}
trap finish EXIT
trap 'exit 130' INT TERM

mkdir "$work/counter"
cc -O1 -Wall -shared -fPIC -o "$library" "$here/scripts/peers/counter.c" -ldl
LD_PRELOAD=$library COUNTER_DIR=$work/counter "$bin/dfsctl" dev up --detach --gateways 1 --data-dir "$data_dir" >/dev/null
python3 -B "$here/scripts/peers/counts.py" "$bin" "$data_dir" "$library" --requests "${REQUESTS:-200}" --turns "${TURNS:-3}"
