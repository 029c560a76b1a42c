#!/usr/bin/env bash
# Tests the upgrade of a running cluster with the real programs of a former release: scripts/upgrade.sh [COMMIT]. The
# scripts of that commit build them, and the build cache keeps them. Without COMMIT it starts from each release that
# chaos/released/ records, one after the other. `--programs COMMIT` tests nothing, and prints the folder of the programs.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"

repository() { git -C "$here" "$@"; }

# In a subshell, because the servers of the test would keep the lock.
build() (
  mkdir -p "$cache/releases"
  exec 9>"$programs.lock"
  flock 9
  [ ! -d "$programs" ] || exit 0
  work=$(mktemp -d "$cache/releases/.new.XXXXXX")
  finish() {
    repository worktree remove --force "$work/clone" 2>/dev/null || true
    rm -rf "$work"
  }
  trap finish EXIT
  trap 'exit 130' INT
  trap 'exit 143' TERM
  repository worktree add --quiet --detach "$work/clone" "$commit"
  # As far as both releases have the same dependencies, they are compiled already.
  mkdir "$work/target"
  use_target
  # From release 0.9 on, the programs that a commit builds for its scenarios are fast enough, and take half the time.
  profile=release options=() built=bin
  if [ -e "$work/clone/scripts/rustc.sh" ]; then
    profile=debug options=(chaos) built=bin/test
    use_quick_build
  fi
  if [ -d "$CARGO_TARGET_DIR/$profile" ] && room_for "$CARGO_TARGET_DIR/$profile"; then
    cp -a "$CARGO_TARGET_DIR/$profile" "$work/target/"
    forget_own_crates "$work/target"
  fi
  env -u DFS_BUILD_COMMIT CARGO_TARGET_DIR="$work/target" "$work/clone/scripts/build.sh" "${options[@]}"
  rm -f "$work/clone/$built/"*.debug
  mv "$work/clone/$built" "$programs"
)

only_programs=
if [ "${1:-}" = --programs ]; then
  only_programs=1
  shift
fi
releases=("$@")
if [ $# -eq 0 ]; then
  for recorded in "$here"/chaos/released/*/data.tar.xz; do releases+=("$(basename "$(dirname "$recorded")")"); done
fi
failed=()
for release in "${releases[@]}"; do
  commit=$(repository rev-parse --verify --quiet "$release^{commit}") ||
    die "this copy has no commit $release: a former release can only be built where the whole history is"
  stage "The former release: $(repository log -1 --format='%h, %cs, %s' "$commit")"
  programs=$cache/releases/$(repository rev-parse --short=12 "$commit")
  [ -d "$programs" ] || build >&2
  if [ -n "$only_programs" ]; then
    printf '%s\n' "$programs"
    continue
  fi
  CHAOS_FORMER_PROGRAMS=$programs "$here/scripts/test.sh" upgrade || failed+=("$release")
done
[ ${#failed[@]} -eq 0 ] || die "the upgrade failed from: ${failed[*]}"
