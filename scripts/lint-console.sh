#!/usr/bin/env bash
# scripts/lint-console.sh [--write] [PATH...]: checks the page of the web console: its vendored libraries against
# chaos/console/package-lock.json, format and lints with Biome, types with tsc, and its unit tests. With --write it copies the
# libraries and formats the code. Biome takes only the PATHs, if there are any. The Ethereum example gets the same checks.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$here"
modules=$(scripts/npm.sh chaos/console)/node_modules
PATH=$modules/.bin:$(scripts/programs.sh chaos/console/programs.txt):$PATH
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export TMPDIR=$work

write=()
if [ "${1:-}" = --write ]; then write=(--write) && shift; fi
if [ $# = 0 ]; then set -- gateway/console chaos/console examples/ethereum chaos/ethereum; fi

node chaos/console/vendor.mjs "$modules" "$work/vendor"
if [ ${#write[@]} = 1 ] && ! diff -rq "$work/vendor" gateway/console/vendor; then
  rm -r gateway/console/vendor
  cp -r "$work/vendor" gateway/console/
fi
diff -rq "$work/vendor" gateway/console/vendor || die "the vendored files are not those of the lock file: $0 --write"

biome check --error-on-warnings "${write[@]}" "$@"

mkdir "$work/ethereum"
cp examples/ethereum/*.{js,json} "$work/ethereum/"
packages=$(scripts/npm.sh examples/ethereum)
ln -s "$packages/node_modules" "$work/ethereum/"
(cd "$work" && tsc -p ethereum) | sed 's|^ethereum/|examples/&|'

ln -s "$modules" "$work/node_modules"
cp -r --parents gateway/console chaos/console "$work/"
cd "$work"
cp chaos/console/package.json .
# tsc takes these in place of the libraries' code.
cp -r chaos/console/vendor-types/. gateway/console/vendor/
node chaos/console/generate-types.mjs "$here" > chaos/console/generated.d.ts
node --test --test-reporter=dot chaos/console/tests/*.test.mjs
tsc -p chaos/console
