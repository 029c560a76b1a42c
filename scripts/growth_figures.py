"""Reads the JSON of `dfsctl bench growth` for scripts/bench-growth.sh.

`folder` and `files` print that figure of the run on standard input. `table FILE..` prints medians; each file has the
turns of one cluster, a line each, and the first is the base of the percentages.
"""

import json
import sys
from pathlib import Path
from statistics import median
from typing import Any

OPERATIONS = ("puts", "gets", "stats", "lists")


def last_size(run: str) -> Any:
    return json.loads(run)["sizes"][-1]


def table(paths: list[Path]) -> str:
    clusters = [[last_size(run) for run in path.read_text().splitlines()] for path in paths]

    def figure(turns: list[Any], operation: str, name: str) -> float:
        return float(median(turn[operation][name] for turn in turns))

    rows = [["files", *(f"{operation}/s, p99" for operation in OPERATIONS), "memory"], ["--:"] * 6]
    for path, turns in zip(paths, clusters, strict=True):
        row = [f"{int(path.stem):,}"]
        for operation in OPERATIONS:
            rate, p99 = figure(turns, operation, "per_s"), figure(turns, operation, "p99_ms")
            row.append(f"{rate:,.0f} ({100 * rate / figure(clusters[0], operation, 'per_s'):.0f} %), {p99:.1f} ms")
        memory = max(size for turn in turns for size in turn["resident_bytes"].values())
        rows.append([*row, f"{memory >> 20} MiB"])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def main() -> None:
    match sys.argv[1:]:
        case ["folder"]:
            print(json.load(sys.stdin)["folder"])
        case ["files"]:
            print(last_size(sys.stdin.read())["files"])
        case ["table", *paths]:
            print(table([Path(path) for path in paths]))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
