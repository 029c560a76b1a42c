#!/usr/bin/env bash
# Holds the dependencies to deny.toml: their licences, their source, and crates and versions that must not come in.
# Then to RustSec's advisories, if their database is on disk. ADVISORIES=fetch gets it from GitHub first, and fails if it cannot.
# cargo-deny comes from conda-forge, and is compiled into the build cache where there is no client for that.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$here"
case ${ADVISORIES:-} in "" | fetch) ;; *) die "ADVISORIES can only be fetch, and is $ADVISORIES" ;; esac
if ! tools=$(scripts/programs.sh scripts/lint/programs.txt 2>/dev/null); then
  tools=$cache/tools/bin
  version=$(sed -n 's/^cargo-deny=//p' scripts/lint/programs.txt)
  say "Compiling cargo-deny $version into $cache/tools, unless it is there"
  env -u CARGO_TARGET_DIR cargo install --quiet --locked --debug --root "$cache/tools" cargo-deny --version "$version"
fi
deny=("$tools/cargo-deny" --locked --workspace)
"${deny[@]}" check --hide-inclusion-graph licenses bans sources

copies=("${CARGO_HOME:-$HOME/.cargo}"/advisory-dbs/advisory-db-*/crates)
if [ "${ADVISORIES:-}" = fetch ]; then
  # git is asked first, because cargo-deny takes an old copy without a word when its fetch fails.
  GIT_TERMINAL_PROMPT=0 timeout 60 git ls-remote https://github.com/RustSec/advisory-db HEAD >/dev/null ||
    die "the database of advisories cannot be reached"
  "${deny[@]}" check advisories
elif [ -d "${copies[0]}" ]; then
  say "advisories: as of $(git -C "${copies[0]}" log -1 --format=%cs); ADVISORIES=fetch updates them"
  "${deny[@]}" check --disable-fetch advisories
else
  say "advisories: skipped, because their database is not on disk; ADVISORIES=fetch gets it from GitHub"
fi
