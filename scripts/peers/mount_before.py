"""The rows of `make bench-mount` for these programs and for those in the folder BEFORE, in turns.

Each has a cluster of its own. A ratio above 1 means that these programs are better, also where a row counts a cost.
"""

import os
import statistics
import subprocess
import sys
from pathlib import Path

from mount_clients import Dfsctl
from mount_rows import CHANGE, EDIT, SYNC, Column, make_inputs, measure
from results import describe_machine
from servers import ADDRESS, BenchError, Certificate, Distribute, output
from tables import number, table

COSTS = (SYNC, EDIT, CHANGE)


def median(turns: list[Column], row: str) -> float:
    figures = [figure for turn in turns if (figure := turn[row]) is not None]
    if len(figures) != len(turns):
        raise BenchError(f"a turn has no figure for: {row}")
    return statistics.median(figures)


def report(now: list[Column], before: list[Column]) -> str:
    lines = [["", "now", "BEFORE", "ratio"]]
    for row in now[0]:
        ours, theirs = median(now, row), median(before, row)
        lines.append([row, *map(number, (ours, theirs, theirs / ours if row in COSTS else ours / theirs))])
    return table(lines)


def main() -> None:
    if os.getpid() != 1:
        raise BenchError("run scripts/bench-mount.sh, which makes the namespaces for this")
    programs, _, work = (Path(argument).resolve() for argument in sys.argv[1:4])
    before, count = Path(os.environ["BEFORE"]).resolve(), os.environ.get("TURNS") or "3"
    if not (before / "dfsctl").is_file():
        raise BenchError(f"BEFORE must name a folder with dfsctl and the servers, and {before} has no dfsctl")
    if not count.isdecimal() or int(count) == 0:
        raise BenchError(f"TURNS must be a positive number, not {count!r}")
    output(["ip", "link", "set", "lo", "up"])
    output(["ip", "address", "add", f"{ADDRESS}/32", "dev", "lo"])
    certificate = Certificate.issue(work)
    folders = {"now": programs, "before": before}
    clusters = [Distribute(name, folder, work, certificate, current=False) for name, folder in folders.items()]
    turns: dict[str, list[Column]] = {name: [] for name in folders}
    try:
        for cluster in clusters:
            cluster.start()
            print(f"{cluster.name}: {cluster.dfsctl('--version').strip()}")
        make_inputs(work, clusters)
        for turn in range(int(count)):
            for cluster in clusters[:: -1 if turn % 2 else 1]:
                print(f"== turn {turn + 1}, {cluster.name}", file=sys.stderr)
                turns[cluster.name].append(measure(Dfsctl(cluster), work, f"turn-{turn}"))
    finally:
        for cluster in clusters:
            cluster.stop()
    print(f"\nOn {describe_machine()}:\n\n{report(turns['now'], turns['before'])}\n")


if __name__ == "__main__":
    try:
        main()
    except (BenchError, subprocess.TimeoutExpired) as error:
        sys.exit(f"error: {error}")
