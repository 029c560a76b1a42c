"""Reads the JSON of `dfsctl bench growth` for scripts/bench-growth.sh.

`folder` and `files` print that figure of the run on standard input. `table VERSION FILE..` prints medians; each file
has the turns of one cluster, a line each, and the first is the base of the percentages. Beside it, a file with the
suffix `.facts` has lines of a name and a number. It imports from scripts/peers.
"""

import json
import sys
from pathlib import Path
from statistics import median
from typing import Any

import document
from results import QUICK, describe_build, describe_machine, describe_memory_limit
from servers import settings

OPERATIONS = ("puts", "gets", "stats", "lists")
DURATIONS = {"stop": "restart", "kill": "restart after kill -9", "member": "adding a member"}
# A smaller run must not replace the table of the document.
PUBLISHED_FILES = 10_000_000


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


def read_facts(path: Path) -> dict[str, int]:
    lines = path.with_suffix(".facts").read_text().splitlines()
    return {name: int(value) for name, value in map(str.split, lines)}


def operations_table(paths: list[Path]) -> str:
    rows = [["files", "member's disk", *DURATIONS.values()], ["--:"] * 5]
    for path in paths:
        facts = read_facts(path)
        seconds = [f"{facts[name] / 1000:.1f} s" if name in facts else "" for name in DURATIONS]
        rows.append([f"{int(path.stem):,}", f"{facts['disk'] >> 20:,} MiB", *seconds])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def report(version: str, paths: list[Path]) -> None:
    build, turns = describe_build(version), paths[0].read_text().splitlines()
    counts, size = " ".join(path.stem for path in paths), json.loads(turns[0])["bytes_per_file"]
    section = (
        f"Distribute {version.split()[1]} ({build}), on {describe_machine()}{describe_memory_limit()}.\n"
        f"`COUNTS='{counts}' ROUNDS={len(turns)} SIZE={size} scripts/bench-growth.sh`\n\n"
        f"{table(paths)}\n\n{operations_table(paths)}"
    )
    print(section)
    is_whole = int(paths[-1].stem) >= PUBLISHED_FILES and "member" in read_facts(paths[-1])
    if is_whole and build != QUICK and not settings():
        document.replace_section("bench-growth", section)


def main() -> None:
    match sys.argv[1:]:
        case ["folder"]:
            print(json.load(sys.stdin)["folder"])
        case ["files"]:
            print(last_size(sys.stdin.read())["files"])
        case ["table", version, *paths]:
            report(version, [Path(path) for path in paths])
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
