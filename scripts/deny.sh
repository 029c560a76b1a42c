#!/usr/bin/env bash
# Holds the dependencies to deny.toml: their licences, their source, and crates and versions that must not come in.
# Then to RustSec's advisories, if that database can be fetched. ADVISORIES=require fails without it, and ADVISORIES=skip does not try.
# cargo-deny comes from conda-forge, and is compiled into the build cache where there is no client for that.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$here"
advisories=${ADVISORIES:-try}
case $advisories in try | require | skip) ;; *) die "ADVISORIES is try, require or skip, and not $advisories" ;; esac
if ! tools=$(scripts/programs.sh scripts/lint/programs.txt 2>/dev/null); then
  tools=$cache/tools/bin
  version=$(sed -n 's/^cargo-deny=//p' scripts/lint/programs.txt)
  say "Compiling cargo-deny $version into $cache/tools, unless it is there"
  env -u CARGO_TARGET_DIR cargo install --quiet --locked --debug --root "$cache/tools" cargo-deny --version "$version"
fi
deny=("$tools/cargo-deny" --locked --workspace)
"${deny[@]}" check --hide-inclusion-graph licenses bans sources

if [ "$advisories" = skip ]; then
  say "advisories: skipped, as ADVISORIES=skip asks"
elif failure=$(GIT_TERMINAL_PROMPT=0 timeout 60 "${deny[@]}" fetch db 2>&1); then
  "${deny[@]}" check --disable-fetch advisories
elif [ "$advisories" = require ]; then
  die "the database of advisories cannot be fetched: ${failure:-no response within 60 s}"
else
  say "advisories: skipped, because their database cannot be fetched; ADVISORIES=require $0 says why"
fi
