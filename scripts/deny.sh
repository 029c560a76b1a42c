#!/usr/bin/env bash
# Holds the dependencies to deny.toml: their licences, their source, and crates and versions that must not come in.
# cargo-deny comes from conda-forge, and is compiled into the build cache where there is no client for that.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$here"
if ! tools=$(scripts/programs.sh scripts/lint/programs.txt 2>/dev/null); then
  tools=$cache/tools/bin
  version=$(sed -n 's/^cargo-deny=//p' scripts/lint/programs.txt)
  say "Compiling cargo-deny $version into $cache/tools, unless it is there"
  env -u CARGO_TARGET_DIR cargo install --quiet --locked --debug --root "$cache/tools" cargo-deny --version "$version"
fi
# Not `advisories`: that check follows a database on the network, so one commit could pass today and fail tomorrow.
exec "$tools/cargo-deny" --locked --workspace check --hide-inclusion-graph licenses bans sources
