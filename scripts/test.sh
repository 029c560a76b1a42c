#!/usr/bin/env bash
# scripts/test.sh unit|unit-all|integration|abuse|upgrade|chaos|soak: runs the tests in a temporary folder of their own. Fails if
# they leave a process or a file behind, or change the clone. T=NAME chooses tests by a part of the name, and
# SET=mandatory|ci|all a set of scenarios.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
kind=${1:-unit}
chosen=()
if [ -n "${T:-}" ]; then chosen=("$T"); fi
if [[ -n ${SET:-} && $kind != unit* ]]; then chosen+=(--set "$SET"); fi
use_target
use_quick_build
use_rocksdb debug
cd "$here"

# These walks upgrade from a release, whose first build would starve the scenarios beside them. If it fails, the walk says why.
for walk in systemd-walk:2c9bb705 helm-walk:d77b5281; do
  if [[ $kind =~ ^(integration|chaos)$ && ${SET:-all} = all && ${walk%:*} == *"${T:-}"* && $(id -u) -eq 0 ]]; then
    scripts/upgrade.sh --programs "${walk#*:}" >/dev/null || true
  fi
done

TMPDIR=$(mktemp -d /tmp/dfs-test.XXXXXX)
# If a test writes into the user's folders by mistake, it is seen here.
export TMPDIR XDG_STATE_HOME=$TMPDIR XDG_DATA_HOME=$TMPDIR XDG_CONFIG_HOME=$TMPDIR DFS_TEST_RUN=$TMPDIR
unset DFSCTL_CONFIG
home_before=$HOME/.local/share/distribute
[ -e "$home_before" ] && home_was=1 || home_was=0

# The processes of this run have our mark in their environment. Servers hide theirs, but have our folder on their command
# line. The programs that search find themselves too, and are gone when we look again.
leftovers() {
  local found pid
  found=$(
    grep -lzxF "DFS_TEST_RUN=$TMPDIR" /proc/[0-9]*/environ 2>/dev/null
    grep -lzF "$TMPDIR" /proc/[0-9]*/cmdline 2>/dev/null
  ) || true
  for pid in $(sed 's#^/proc/\([0-9]*\)/.*#\1#' <<<"$found" | sort -u); do
    if [ -d "/proc/$pid" ] && [ "$pid" != $$ ]; then echo "$pid"; fi
  done
}

tree() { git -C "$here" status --porcelain --ignored 2>/dev/null | grep -vE '^!! (bin|target|\.dfs|\.dfs-metadata)/$' | LC_ALL=C sort || true; }
tree_before=$(tree)

finish() {
  local status=$? pids
  pids=$(leftovers)
  if [ -n "$pids" ]; then
    say "error: the tests left processes behind:"
    # shellcheck disable=SC2086
    ps -o pid,ppid,args -p $pids >&2 || true
    # shellcheck disable=SC2086
    kill -KILL $pids 2>/dev/null || true
    status=1
  fi
  if [ -n "$(ls -A "$TMPDIR")" ]; then
    say "error: the tests left files behind:"
    find "$TMPDIR" -maxdepth 2 >&2
    if [ "${CHAOS_KEEP:-}" = "" ]; then rm -rf "$TMPDIR"; fi
    status=1
  else
    rmdir "$TMPDIR"
  fi
  if [ "$(tree)" != "$tree_before" ]; then
    say "error: the clone changed during the tests:"
    diff <(echo "$tree_before") <(tree) >&2 || true
    status=1
  fi
  if [ "$home_was" -eq 0 ] && [ -e "$home_before" ]; then say "error: the tests wrote $home_before"; status=1; fi
  exit $status
}
trap finish EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

nextest() { cargo nextest --version >/dev/null 2>&1; }
# Many tests wait, for a disk or an election. So more of them run at a time than there are processors.
run_nextest() { cargo nextest run --locked --workspace --test-threads $(((3 * $(nproc) + 1) / 2)) "$@"; }
run_cargo_test() { cargo test --locked --workspace --no-fail-fast "$@"; }

# A test that is asked for by its name runs, however slow it is.
if [ "$kind" = unit ] && [ -n "${T:-}" ]; then kind=unit-all; fi
case $kind in
  unit)
    # The packages that the profile leaves out whole are not compiled either.
    mapfile -t excluded < <(sed -n 's/^ *- package(\([a-z-]*\))$/--exclude=\1/p' .config/nextest.toml)
    if nextest; then run_nextest --tests --profile quick "${excluded[@]}"; else run_cargo_test --tests "${excluded[@]}"; fi
    say "Left to make test-all: ${excluded[*]#*=}, examples in the documentation, and the slowest tests"
    ;;
  unit-all)
    failed=0
    if ! nextest; then
      run_cargo_test --tests "${chosen[@]}" || failed=1
    elif [ "${REST:-0}" = 1 ]; then
      run_nextest --tests --profile quick --ignore-default-filter --filterset 'not default()' "${chosen[@]}" || failed=1
    else
      run_nextest --tests "${chosen[@]}" || failed=1
    fi
    if [ -z "${T:-}" ]; then
      stage "Examples in the documentation"
      run_cargo_test --doc || failed=1
    fi
    exit $failed
    ;;
  integration)
    # Always the same seed, so that a failure comes from the change under test. `make test-chaos` draws others.
    "$here/bin/chaos" test --seed "${CHAOS_SEED:-1}" "${chosen[@]}"
    ;;
  # The scenarios with this word in their names, and the check of the crates that we build with.
  abuse)
    "$here/bin/chaos" test --seed "${CHAOS_SEED:-1}" abuse
    "$here/scripts/deny.sh"
    ;;
  # scripts/upgrade.sh calls this, because it needs the programs of a former release.
  upgrade) "$here/bin/chaos" test --seed "${CHAOS_SEED:-1}" upgrade ;;
  # Each run draws and prints its seeds. CHAOS_SEED sets one, and CHAOS_SECONDS the length of the mixture. With CHAOS_FULL,
  # scenarios do all that they can.
  chaos) CHAOS_FULL=1 CHAOS_SECONDS=${CHAOS_SECONDS:-300} "$here/bin/chaos" test "${chosen[@]}" ;;
  soak) CHAOS_SECONDS=${CHAOS_SECONDS:-3600} "$here/bin/chaos" run soak ;;
  *) die "unknown tests: $kind" ;;
esac
