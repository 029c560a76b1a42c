"""With COUNTS: which share of their rates Distribute and SeaweedFS keep in a bucket with more objects.

Each count has servers of its own and all take turns, because a machine's speed changes while a large bucket is filled.
Both systems have one replica here: each member holds the whole index, so more would only prolong the fill.
"""

from pathlib import Path
from typing import Any

from results import OURS, SEAWEEDFS
from servers import BenchError, Certificate, Distribute, SeaweedFS, System, Target
from tables import number, table

# Gets come first, because puts add objects.
ROWS = {"get-1k-16": "gets/s", "put-1k-16": "puts/s"}


class SingleDistribute(Distribute):
    MEMBERS = 1


class SingleSeaweedFS(SeaweedFS):
    """One volume server. Several such systems run side by side, so each adds an offset to the ports."""

    def __init__(self, name: str, programs: Path, folder: Path, certificate: Certificate | None, offset: int) -> None:
        super().__init__(name, programs, folder, certificate)
        self.MASTER, self.FILER, self.S3 = self.MASTER + offset, self.FILER + offset, self.S3 + offset
        self.VOLUMES = (self.VOLUMES[0] + offset,)


def read_counts(text: str) -> list[int]:
    words = text.replace(",", " ").split()
    counts = [int(word) for word in words if word.isdecimal()]
    if len(counts) != len(words) or counts != sorted(set(counts)) or 0 in counts:
        raise BenchError("COUNTS: write rising numbers of objects, such as '10000 1000000'")
    return counts


def systems(
    programs: Path, peers: Path, folder: Path, certificate: Certificate | None, counts: list[int]
) -> dict[System, int]:
    """With their counts, in the order of filling. Ours are last, so a compaction after a fill slows only us."""
    found: dict[System, int] = {}
    for offset, count in enumerate(counts):
        found[SingleSeaweedFS(f"{SEAWEEDFS} {count}", peers, folder, certificate, offset)] = count
    for count in counts:
        found[SingleDistribute(f"{OURS} {count}", programs, folder, certificate, current=True)] = count
    return found


def start(system: System, count: int) -> Target:
    target = system.start()[0]
    with target.env_file.open("a") as file:
        file.write(f"export BENCH_OBJECTS={count}\n")
    return target


def report(figures: Any, counts: list[int]) -> str:
    """Takes the JSON of `dfsctl bench s3 --row`. The first count is the base of the shares."""
    rates = {(measured["row"], measured["server"]): measured["ops_per_s"] for measured in figures["rows"]}
    columns = [(row, name) for row in ROWS for name in (OURS, SEAWEEDFS)]

    def cell(row: str, name: str, count: int) -> str:
        rate, base = (rates[row, f"{name} {objects}"] for objects in (count, counts[0]))
        return f"{number(rate)} ({100 * rate / base:.0f} %)"

    lines = [[f"{count:,}", *(cell(row, name, count) for row, name in columns)] for count in counts]
    return table([["objects", *(f"{name}, {ROWS[row]}" for row, name in columns)], *lines])
