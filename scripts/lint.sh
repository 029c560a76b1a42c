#!/usr/bin/env bash
# Formatting, shell scripts, unused dependencies, workflows, Python, the console, cargo-deny and clippy: all must be clean. With
# --quick, as before each commit, the last five are left out.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$here"
stage "rustfmt"
cargo fmt --all --check
stage "shell"
for script in scripts/*.sh .ci/run; do bash -n "$script"; done
if command -v shellcheck >/dev/null 2>&1; then shellcheck -x -S warning scripts/*.sh .ci/run; else say "shellcheck is not installed: skipped"; fi
stage "dependencies"
scripts/unused-dependencies.sh
if [ "${1:-}" = --quick ]; then exit 0; fi
stage "workflows"
if tools=$(scripts/programs.sh scripts/lint/programs.txt 2>/dev/null); then actionlint=$tools/actionlint; else actionlint=actionlint; fi
if command -v "$actionlint" >/dev/null; then "$actionlint" .github/workflows/*.yml; else say "actionlint is not installed: skipped"; fi
stage "Python"
scripts/lint-python.sh
stage "web console"
scripts/lint-console.sh
stage "cargo-deny"
scripts/deny.sh
stage "clippy"
use_target
use_rocksdb debug
cargo clippy --locked --workspace --all-targets -- -D warnings
