"""The rows of `make bench-disks`, their figures, and the tables of these."""

from collections.abc import Callable
from dataclasses import dataclass

from disk_load import Run
from limited_disks import BYTES_PER_SECOND, Counters
from results import BEFORE, MINIO, OURS
from tables import number, table


@dataclass(frozen=True)
class Row:
    label: str
    disks: int
    # Puts of 64 KiB with three copies, instead of puts and cold gets of 8 MiB.
    is_small: bool = False
    # One more disk, which is not limited, has the metadata. MinIO has no such layout.
    has_fast_disk: bool = False
    is_cluster: bool = False


IDLE = "idle"
ROWS = {
    **{f"serve-{disks}": Row(f"{disks} disks", disks) for disks in (3, 6, 12)},
    "small": Row("12 disks", 12, is_small=True),
    "small-ssd": Row("12 disks and an SSD", 12, is_small=True, has_fast_disk=True),
    "cluster-3": Row("3 chunk servers", 3, has_fast_disk=True, is_cluster=True),
    "cluster-12": Row("12 chunk servers", 12, has_fast_disk=True, is_cluster=True),
    IDLE: Row("12 disks", 12),
}


@dataclass(frozen=True)
class Transfers:
    puts: Run
    cold_gets: Run | None = None
    stored_per_byte: float | None = None

    def __str__(self) -> str:
        if not self.cold_gets:
            return f"{number(self.puts.per_second())} puts a second"
        return f"put {number(self.puts.mib_per_second())}, cold get {number(self.cold_gets.mib_per_second())} MiB/s"


@dataclass(frozen=True)
class Idle:
    seconds: int
    # For each disk: whether a member of the metadata service is on it, and what it did.
    disks: list[tuple[bool, Counters]]


# By row and server.
Figures = dict[str, dict[str, Transfers]]
Measure = Callable[[Transfers], float | None]


def put_rate(measured: Transfers) -> float:
    return measured.puts.mib_per_second()


def cold_get_rate(measured: Transfers) -> float | None:
    return measured.cold_gets.mib_per_second() if measured.cold_gets else None


LARGE: dict[str, Measure] = {
    "put, MiB/s": put_rate,
    "cold get, MiB/s": cold_get_rate,
    "bytes stored for a byte": lambda measured: measured.stored_per_byte,
}
SMALL: dict[str, Measure] = {"puts a second": lambda measured: measured.puts.per_second()}


def ratio(value: float | None, other: float | None) -> str:
    return number(value / other) if value and other else ""


def comparison(title: str, figures: Figures, measures: dict[str, Measure]) -> str:
    servers = [name for name in (OURS, BEFORE, MINIO) if any(name in row for row in figures.values())]
    others = [name for name in servers if name != OURS]
    lines = [[title, *servers, *(f"ours / {other}" for other in others)]]
    for what, measure in measures.items():
        for name, row in figures.items():
            values = {server: measure(measured) for server, measured in row.items()}
            cells = [number(values.get(server)) for server in servers]
            ratios = [ratio(values.get(OURS), values.get(other)) for other in others]
            lines.append([f"{ROWS[name].label}: {what}", *cells, *ratios])
    return table(lines) if figures else ""


def scaling(figures: Figures) -> str:
    few, many = (figures.get(name, {}) for name in ("cluster-3", "cluster-12"))
    servers = [server for server in few if server in many]
    lines = [
        [what, *(ratio(rate(many[server]), rate(few[server])) for server in servers)]
        for what, rate in (("put", put_rate), ("cold get", cold_get_rate))
    ]
    return table([["12 chunk servers / 3", *servers], *lines]) if servers else ""


def runs(figures: Figures) -> list[tuple[str, Run]]:
    return [
        (f"{name}, {server}, {what}", run)
        for name, row in figures.items()
        for server, measured in row.items()
        for what, run in (("put", measured.puts), ("cold get", measured.cold_gets))
        if run
    ]


def report(figures: Figures) -> str:
    def only(is_wanted: Callable[[Row], bool]) -> Figures:
        return {name: row for name, row in figures.items() if is_wanted(ROWS[name])}

    slow_downs = ", ".join(f"{run.slow_downs} in {name}" for name, run in runs(figures) if run.slow_downs)
    parts = [
        comparison("one machine, objects of 8 MiB", only(lambda row: not row.is_small and not row.is_cluster), LARGE),
        comparison("one machine, objects of 64 KiB", only(lambda row: row.is_small), SMALL),
        comparison("a cluster, objects of 8 MiB", only(lambda row: row.is_cluster), LARGE),
        scaling(figures),
        f"Responses with `SlowDown`: {slow_downs}." if slow_downs else "No request failed or got `SlowDown`.",
    ]
    return "\n\n".join(filter(None, parts))


def disk_activity(figures: Figures) -> str:
    """What explains a rate: amplification, disks that wait, the limit of operations, and the CPU."""
    lines = [["limited disks", "bytes for a byte", "share of bandwidth", "operations/s", "for an object", "idle CPU"]]
    for name, run in runs(figures):
        moved = [disk.read_bytes + disk.written_bytes for disk in run.disks]
        operations = [disk.reads + disk.writes + disk.flushes for disk in run.disks]
        shares = [size / run.seconds / BYTES_PER_SECOND for size in moved]
        rates = [count / run.seconds for count in operations]
        spans = [f"{number(min(values))} to {number(max(values))}" for values in (shares, rates)]
        amplification, each = ratio(sum(moved), run.objects * run.size), ratio(sum(operations), run.objects)
        lines.append([name, amplification, *spans, each, number(run.idle_cpu)])
    return table(lines) if figures else ""


def idle(figures: dict[str, Idle]) -> str:
    lines = [["idle, the busiest disk", "disks", "writes a minute", "flushes a minute"]]
    for server, measured in figures.items():
        for has_member in (True, False):
            if disks := [counters for kind, counters in measured.disks if kind == has_member]:
                label = server if server == MINIO else f"{server}, {'with metadata' if has_member else 'only chunks'}"
                counts = (max(disk.writes for disk in disks), max(disk.flushes for disk in disks))
                lines.append([label, str(len(disks)), *(number(60 * count / measured.seconds) for count in counts)])
    return table(lines)
