"""With COUNTS: which share of their rates Distribute and SeaweedFS keep while a bucket grows."""

import json
import subprocess
import sys
from pathlib import Path

from servers import BenchError, Target
from tables import number, table

# The last puts before each size are measured.
MEASURED_PUTS = 5000


def read_counts(text: str) -> list[int]:
    words = text.replace(",", " ").split()
    counts = [int(word) for word in words if word.isdecimal()]
    steps = [after - before for before, after in zip([0, *counts], counts, strict=False)]
    if len(counts) != len(words) or any(step < 2 * MEASURED_PUTS for step in steps):
        raise BenchError(f"COUNTS: write numbers that rise by at least {2 * MEASURED_PUTS}, such as '10000 1000000'")
    return counts


def put_and_get(programs: Path, targets: list[Target], count: int) -> dict[tuple[str, str], float]:
    """Puts so many objects of 4 KiB on each server and reads them all. The rates, by env file and operation."""
    command = [str(programs / "dfsctl"), "bench", "s3", "--output", "json", "--count", str(count), "--large", "4K"]
    for target in targets:
        command += ["--env", str(target.env_file)]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        raise BenchError(f"dfsctl bench s3 failed with {count} objects")
    runs = json.loads(done.stdout)["runs"]
    return {(run["interface"], run["operation"]): run["ops_per_s"] for run in runs if run["objects"] == count}


def measure(programs: Path, targets: list[Target], counts: list[int]) -> str:
    """Gets read all objects of a step, so that few of them are in a cache. The first size is the base of the shares."""
    columns = [(target.env_file, operation) for operation in ("put", "get") for target in targets]
    lines = [["objects", *(f"{file.stem}, {operation}s/s" for file, operation in columns)]]
    base: list[float] = []
    for before, count in zip([0, *counts], counts, strict=False):
        print(f"\n== {count:,} objects", file=sys.stderr)
        runs = {"get": put_and_get(programs, targets, count - before - MEASURED_PUTS)}
        runs["put"] = put_and_get(programs, targets, MEASURED_PUTS)
        rates = [runs[operation][str(file), operation] for file, operation in columns]
        base = base or rates
        cells = [f"{number(rate)} ({100 * rate / first:.0f} %)" for rate, first in zip(rates, base, strict=True)]
        lines.append([f"{count:,}", *cells])
    return table(lines)
