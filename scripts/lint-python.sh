#!/usr/bin/env bash
# Runs ruff on every Python file that scripts/lint/python-exempt.txt does not list, and mypy on those that are not tests.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$here"
mapfile -t files < <(
  find . \( -name '.?*' -o -name target -o -name bin -o -name node_modules \) -prune -o -name '*.py' -printf '%P\n' |
    grep -vxFf scripts/lint/python-exempt.txt | sort
)
if [ ${#files[@]} -eq 0 ]; then exit 0; fi
python=$(scripts/venv.sh scripts/lint/requirements.txt)
"$python" -m ruff check --no-cache --isolated --line-length 120 --select E,F,W,I,B,UP "${files[@]}"
mapfile -t sources < <(printf '%s\n' "${files[@]}" | grep -vE '^chaos/|(^|/)tests/')
if [ ${#sources[@]} -gt 0 ]; then
  "$python" -m mypy --strict --ignore-missing-imports --follow-imports silent --cache-dir "$cache/mypy" "${sources[@]}"
fi
