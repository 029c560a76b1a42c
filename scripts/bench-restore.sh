#!/usr/bin/env bash
# How long `dfsctl restore -r --as-of` takes for FILES (10,000) overwritten and deleted files, beside `dfsctl ls -r` of them.
# It starts a cluster with MEMBERS (3) metadata servers from the programs in ./bin or DFS_BIN_DIR.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
files=${FILES:-10000}

work=$(mktemp -d "${TMPDIR:-/tmp}/dfs-restore.XXXXXX")
finish() {
  "$bin/dfsctl" dev down --data-dir "$work/cluster" >/dev/null 2>&1 || true
  rm -rf "$work"
}
trap finish EXIT
trap 'exit 130' INT TERM
export DFSCTL_CONFIG=$work/cluster/dfsctl.toml XDG_STATE_HOME=$work/state

dfsctl() { "$bin/dfsctl" "$@" >/dev/null; }

microseconds() { # DFSCTL_ARGUMENT...
  local began=${EPOCHREALTIME/[.,]/}
  dfsctl "$@" || return
  echo $((${EPOCHREALTIME/[.,]/} - began))
}

put_all() { # NAME
  mkdir "$work/$1"
  for ((number = 0; number < files; number++)); do echo "$1 $number" >"$work/$1/$number"; done
  dfsctl sync "$work/$1" dfs://bench/files
}

dfsctl dev up --detach --metadata "${MEMBERS:-3}" --data-dir "$work/cluster"
dfsctl bucket create bench --keep 1d
put_all good
# The cluster's clock is a median, which may be a little off this one.
sleep 1
good=$(date -u +%FT%T.%3NZ)
sleep 1
put_all overwritten
list=$(for _ in 1 2 3 4 5; do microseconds ls -r dfs://bench/files/; done | sort -n | sed -n 3p)
dfsctl rm -r dfs://bench/files
restore=$(microseconds restore -r --as-of "$good" dfs://bench/files)
dfsctl sync dfs://bench/files "$work/back"
diff -rq "$work/good" "$work/back" >&2 || die "the restored files differ"

printf '| files | ls -r, median of 5 | restore | files a second | ratio |\n| --: | --: | --: | --: | --: |\n'
LC_ALL=C awk -v n="$files" -v l="$list" -v r="$restore" \
  'BEGIN { printf "| %d | %.3f s | %.3f s | %.0f | %.1f |\n", n, l / 1e6, r / 1e6, n * 1e6 / r, r / l }'
