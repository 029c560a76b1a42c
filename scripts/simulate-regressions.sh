#!/usr/bin/env bash
# Puts known faults back into the replica manager, one at a time, and demands that the simulation finds each within 1,000 seeds.
# It patches the sources of this clone while it runs, so build nothing else here meanwhile.
#
#   scripts/simulate-regressions.sh           every patch in chaos/simulation/regressions/
#   scripts/simulate-regressions.sh NAME...   only these, without .patch
#   scripts/simulate-regressions.sh --check   only checks that all patches apply
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$here"
folder=chaos/simulation/regressions
patches=("$folder"/*.patch)
case ${1:-} in
  "" | --check) ;;
  -h | --help) sed -n '2,7s/^# \?//p' scripts/simulate-regressions.sh; exit 0 ;;
  *)
    patches=()
    for name in "$@"; do
      [ -f "$folder/$name.patch" ] || die "there is no $folder/$name.patch"
      patches+=("$folder/$name.patch")
    done
    ;;
esac
for patch in "${patches[@]}"; do
  git apply --unidiff-zero --check "$patch" ||
    die "$patch does not apply: write it for the present code. If a killed run has left it applied: git apply --unidiff-zero -R $patch"
done
if [ "${1:-}" = --check ]; then exit 0; fi

applied=
revert() { if [ -n "$applied" ]; then git apply --unidiff-zero -R "$applied" && applied=; fi; }
trap revert EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

for patch in "${patches[@]}"; do
  stage "$patch"
  git apply --unidiff-zero "$patch"
  applied=$patch
  failure=$(scripts/simulate.sh 0..1000 | grep '^seed [0-9]* FAILED' || true)
  revert
  [ -n "$failure" ] || die "no seed has found this fault, or the patched code does not compile"
  say "$failure"
  [[ $failure == *"$(sed -n 's/^Expect: //p' "$patch")"* ]] || die "this is another violation than the patch expects"
done
say "Each fault was found."
