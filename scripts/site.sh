#!/usr/bin/env bash
# Builds the manual as a searchable site in target/site, and checks its links. It compiles nothing.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
command -v python3 >/dev/null || lack "python3 is missing: apt-get install python3"
if programs=$("$here/scripts/programs.sh" "$here/scripts/site/programs.txt"); then
  PATH=$programs:$PATH
elif command -v mdbook >/dev/null && command -v mdbook-mermaid >/dev/null; then
  say "Using the mdbook and mdbook-mermaid that are installed"
else
  lack "install micromamba, or: cargo install --locked $(sed -n '/^[^#]/s/=/@/p' "$here/scripts/site/programs.txt" | xargs)"
fi
python3 "$here/scripts/site/build.py"
say "The site is in target/site. Open $here/target/site/index.html"
