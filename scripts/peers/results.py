"""The figures of one mode, and the ratios that follow from them."""

import json
import os
import platform
import re
import statistics
from collections.abc import Container
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

OURS, CODED, BEFORE, MINIO, SEAWEEDFS = "Distribute", "Distribute 2+1", "before", "MinIO", "SeaweedFS"
BEFORE_CODED, MINIO_MD5 = "before 2+1", "MinIO, MD5"
# The best peer is one of these.
PEERS = (MINIO, SEAWEEDFS)
# In rows without a 2+1 bucket, three copies stand in for it.
STAND_INS = {CODED: OURS, BEFORE_CODED: BEFORE}
ONE_DISK = "one-disk"
MODES = {"plain": "S3 over plain HTTP", "tls": "TLS on every connection", ONE_DISK: "One server on one disk, with TLS"}
# The rows of `dfsctl bench s3 --row all`, and what the tables call them.
ROWS = {
    "put-4k-16": "put 4 KiB",
    "put-64k-16": "put 64 KiB",
    "put-1m-16": "put 1 MiB",
    "put-16m-4": "put 16 MiB",
    "put-256m-1": "put 256 MiB",
    "put-4k-1": "put 4 KiB",
    "put-64k-1": "put 64 KiB",
    "get-4k-16": "get 4 KiB",
    "get-64k-16": "get 64 KiB",
    "get-1m-16": "get 1 MiB",
    "get-16m-4": "get 16 MiB",
    "get-256m-1": "get 256 MiB",
    "get-4k-1": "get 4 KiB",
    "get-64k-1": "get 64 KiB",
    "cold-64k-16": "cold get 64 KiB",
    "head-16": "head",
    "list-1500": "list of 1,500",
}
# They have tables of their own, so that the mean of ROWS stays comparable between releases.
BUSY_ROWS = {
    "put-8m-4": "put 8 MiB",
    "put-8m-64": "put 8 MiB",
    "put-8m-256": "put 8 MiB",
    "put-8m-4-slow16": "put 8 MiB beside 16 slow",
    "get-8m-4": "get 8 MiB",
    "get-8m-64": "get 8 MiB",
    "get-8m-256": "get 8 MiB",
    "get-8m-4-slow16": "get 8 MiB beside 16 slow",
    "get-64m-1": "get 64 MiB",
    "get-64m-1-paused8": "get 64 MiB beside 8 paused",
    "mix-64k-16": "mix of 64 KiB",
}
# Each turn stores 2 GiB in each bucket, so it runs only if it is named.
OPTIONAL_ROW = "put-8m-256"
ALL_ROWS = ROWS | BUSY_ROWS
QUICK, WITH_PGO, WITHOUT_PGO = "quick build", "release build with PGO", "release build without PGO"


def is_large(row: str) -> bool:
    return row.split("-")[1].endswith("m")


def describe_build(version: str) -> str:
    """Takes what `--version` prints. Programs do not say whether PGO was used, so the variable PGO must."""
    if QUICK in version:
        return QUICK
    return {"1": WITH_PGO, "0": WITHOUT_PGO}.get(os.environ.get("PGO", ""), "release build")


def describe_memory_limit() -> str:
    """The lowest limit of this process's control group and its parents, if that is below the machine's memory."""
    limits = []
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controller, group = line.split(":", 2)
        if name := {"": "memory.max", "memory": "memory.limit_in_bytes"}.get(controller):
            for parent in (Path(group), *Path(group).parents):
                file = Path(f"/sys/fs/cgroup/{controller}/{parent}/{name}")
                if file.exists() and (text := file.read_text().strip()).isdecimal():
                    limits.append(int(text))
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    return f", limited to {min(limits) / 2**30:.3g} GiB" if min(limits, default=memory) < memory else ""


def describe_machine() -> str:
    model = re.search(r"^model name\s*: (.*)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    processor = model[1] if model else platform.machine()
    return f"{len(os.sched_getaffinity(0))} cores ({processor}) and {memory:.0f} GiB of memory"


@dataclass
class Results:
    mode: str
    turns: str
    turn_seconds: str
    machine: str = field(default_factory=lambda: describe_machine() + describe_memory_limit())
    build: str = ""
    # The variables that chose the rows, the peers and the build, if they were not the defaults of make.
    variables: str = ""
    versions: dict[str, str] = field(default_factory=dict)
    # By row and server: MEASURED of docs/reference/dfsctl.md.
    measured: dict[str, dict[str, Any]] = field(default_factory=dict)
    # One FLOOR for each round with large rows.
    floors: list[dict[str, float]] = field(default_factory=list)

    def add(self, figures: Any, process_names: dict[int, str]) -> None:
        """Takes the JSON of `dfsctl bench s3 --row`. Processes of one name are summed."""
        for measured in figures["rows"]:
            by_name: dict[str, float] = measured.setdefault("cpu_ms_by_name", {})
            for process in measured.get("process_cpu_ms", []):
                if name := process_names.get(process["pid"]):
                    by_name[name] = by_name.get(name, 0) + process["cpu_ms"]
            self.measured.setdefault(measured["row"], {})[measured["server"]] = measured
        if figures["floor"]:
            self.floors.append(figures["floor"])

    def save(self, file: Path) -> None:
        file.write_text(json.dumps(asdict(self), indent=1))

    @staticmethod
    def load(file: Path) -> "Results":
        return Results(**json.loads(file.read_text()))

    def rows(self) -> list[str]:
        return [row for row in ALL_ROWS if row in self.measured]

    def only(self, rows: Container[str]) -> "Results":
        return replace(self, measured={row: figures for row, figures in self.measured.items() if row in rows})

    def errors(self) -> int:
        return sum(figures.get("errors", 0) for row in self.measured.values() for figures in row.values())

    def servers(self) -> list[str]:
        """Those that have a figure in any row."""
        names = (BEFORE, BEFORE_CODED, OURS, CODED, MINIO, MINIO_MD5, SEAWEEDFS)
        return [name for name in names if any(name in row for row in self.measured.values())]

    def figure(self, row: str, server: str, name: str) -> float | None:
        value: float | None = self.measured[row].get(server, {}).get(name)
        return value

    def streams(self, row: str) -> int:
        return int(self.measured[row][OURS]["streams"])

    def rate(self, row: str, server: str) -> float:
        measured = self.measured[row]
        return float(measured[server if server in measured else STAND_INS[server]]["ops_per_s"])

    def ratio(self, row: str, server: str, others: tuple[str, ...]) -> float:
        """To the rate of the fastest of the others."""
        return self.rate(row, server) / max(self.rate(row, other) for other in others)

    def mean_ratio(self, server: str, others: tuple[str, ...]) -> float:
        return statistics.geometric_mean(self.ratio(row, server, others) for row in self.rows())
