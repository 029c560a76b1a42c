#!/usr/bin/env bash
# Checks the page of the web console: its vendored libraries against chaos/console/package-lock.json, format and lints with Biome,
# and types with tsc. With --write it copies the libraries and formats the code. The Ethereum example gets the same checks.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$here"
modules=$(scripts/npm.sh chaos/console)/node_modules
PATH=$modules/.bin:$(scripts/programs.sh chaos/console/programs.txt):$PATH
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export TMPDIR=$work

mkdir "$work/vendor"
cp "$modules/preact/dist/preact.mjs" "$work/vendor/preact.js"
cp "$modules/preact/hooks/dist/hooks.mjs" "$work/vendor/hooks.js"
cp "$modules/htm/dist/htm.mjs" "$work/vendor/htm.js"
cp "$modules/diff/dist/diff.min.js" "$work/vendor/diff.js"
(cd "$modules" && tail -n +1 {preact,htm,diff}/LICENSE) > "$work/vendor/licenses.txt"
if [ "${1:-}" = --write ]; then cp "$work"/vendor/* gateway/console/vendor/; fi
diff -rq "$work/vendor" gateway/console/vendor || die "the vendored files are not those of the lock file: $0 --write"

biome check --error-on-warnings "$@" gateway/console chaos/console examples/ethereum chaos/ethereum

mkdir "$work/ethereum"
cp examples/ethereum/*.{js,json} "$work/ethereum/"
packages=$(scripts/npm.sh examples/ethereum)
ln -s "$packages/node_modules" "$work/ethereum/"
(cd "$work" && tsc -p ethereum) | sed 's|^ethereum/|examples/&|'

ln -s "$modules" "$work/node_modules"
cp -r gateway/console "$work/page"
cp chaos/console/{tsconfig.json,generate-types.mjs} "$work/"
cd "$work"
node generate-types.mjs "$here" > generated.d.ts
tsc | sed 's|^page/|gateway/console/|'
