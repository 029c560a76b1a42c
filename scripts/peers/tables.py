"""The tables of a run, in Markdown that also reads well on a terminal."""

import statistics

from results import (
    ALL_ROWS,
    BEFORE,
    BEFORE_CODED,
    BUSY_ROWS,
    CODED,
    MINIO,
    MINIO_MD5,
    MODES,
    ONE_DISK,
    OURS,
    PEERS,
    ROWS,
    SEAWEEDFS,
    STAND_INS,
    Results,
    is_large,
)

# The heading of each ratio, whose rate it divides, and by the fastest of which.
RATIOS: list[tuple[str, str, tuple[str, ...]]] = [
    ("ours / before", OURS, (BEFORE,)),
    ("with 2+1", CODED, (BEFORE_CODED,)),
    ("before / best", BEFORE, PEERS),
    ("ours / best", OURS, PEERS),
    ("with 2+1", CODED, PEERS),
    ("ours / MinIO", OURS, (MINIO,)),
    ("ours / MinIO, MD5", OURS, (MINIO_MD5,)),
    ("with 2+1", CODED, (MINIO_MD5,)),
]
# What load does to one server: a figure of the first row, divided by that of the second.
LOAD_RATIOS = [
    ("rate of puts, 64 streams / 4", "ops_per_s", "put-8m-64", "put-8m-4"),
    ("rate of puts, 256 streams / 4", "ops_per_s", "put-8m-256", "put-8m-4"),
    ("rate of puts, beside 16 slow / alone", "ops_per_s", "put-8m-4-slow16", "put-8m-4"),
    ("rate of gets, 64 streams / 4", "ops_per_s", "get-8m-64", "get-8m-4"),
    ("rate of gets, 256 streams / 4", "ops_per_s", "get-8m-256", "get-8m-4"),
    ("rate of gets, beside 16 slow / alone", "ops_per_s", "get-8m-4-slow16", "get-8m-4"),
    ("CPU of a get, beside 8 paused / alone", "cpu_ms", "get-64m-1-paused8", "get-64m-1"),
]
PROCESSES = ("gateway", "leader", "follower 1", "follower 2", "n1", "n2", "n3")


def number(value: float | None) -> str:
    if value is None:
        return ""
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def table(lines: list[list[str]]) -> str:
    """The first line is the header. The first column has names, the others have numbers."""
    first, *widths = (max(3, *map(len, column)) for column in zip(*lines, strict=True))
    cells = [[line[0].ljust(first), *map(str.rjust, line[1:], widths)] for line in lines]
    cells.insert(1, ["-" * first, *("-" * (width - 1) + ":" for width in widths)])
    return "\n".join(f"| {' | '.join(line)} |" for line in cells)


def ratios_among(servers: list[str]) -> list[tuple[str, str, tuple[str, ...]]]:
    return [
        (heading, server, others)
        for heading, server, others in RATIOS
        if server in servers and all(STAND_INS.get(other, other) in servers for other in others)
        # MinIO alone is the yardstick only if there is no best peer.
        if others != (MINIO,) or SEAWEEDFS not in servers
    ]


def rates(results: Results, servers: list[str]) -> str:
    shown = ratios_among(servers)
    lines = [["objects a second", "streams", *servers, *(heading for heading, _, _ in shown)]]
    for row in results.rows():
        figures = [number(results.figure(row, server, "ops_per_s")) for server in servers]
        ratios = [f"{results.ratio(row, server, others):.2f}" for _, server, others in shown]
        lines.append([ALL_ROWS[row], str(results.streams(row)), *figures, *ratios])
    means = [f"{results.mean_ratio(server, others):.2f}" for _, server, others in shown]
    return table([*lines, ["geometric mean", "", *("" for _ in servers), *means]])


def summary(results: Results, servers: list[str]) -> str:
    """With three decimals, so that 0.896 does not pass for 0.9."""
    groups = {
        "usual": results.only(ROWS),
        "usual, from 1 MiB": results.only([row for row in ROWS if is_large(row)]),
        "usual, below 1 MiB": results.only([row for row in ROWS if not is_large(row)]),
        "busy": results.only(BUSY_ROWS),
    }
    lines = [["ratio of rates", "rows", "count", "geometric mean", "lowest", "in row"]]
    for _, server, others in ratios_among(servers):
        name = f"{server} / {'best peer' if others == PEERS else others[0]}"
        for group, part in groups.items():
            if rows := part.rows():
                lowest, row = min((part.ratio(row, server, others), row) for row in rows)
                mean = part.mean_ratio(server, others)
                lines.append([name, group, str(len(rows)), f"{mean:.3f}", f"{lowest:.3f}", row])
    return table(lines)


def load_ratios(results: Results, servers: list[str]) -> str:
    def cell(server: str, name: str, *rows: str) -> str:
        loaded, alone = (results.figure(row, server, name) for row in rows)
        return f"{loaded / alone:.3f}" if loaded and alone else ""

    lines = [
        [label, *(cell(server, name, *rows) for server in servers)]
        for label, name, *rows in LOAD_RATIOS
        if all(row in results.measured for row in rows)
    ]
    return table([["under load", *servers], *lines]) if lines else ""


def failures(results: Results, servers: list[str]) -> str:
    lines = []
    for row in results.rows():
        for server in servers:
            counts = [int(results.figure(row, server, name) or 0) for name in ("objects", "errors", "slow_downs")]
            if any(counts[1:]):
                lines.append([f"{row}, {server}", *map(str, counts)])
    if not lines:
        return "No request failed or got `SlowDown`."
    return table([["requests", "succeeded", "failed", "SlowDown"], *lines])


def costs(results: Results, servers: list[str]) -> str:
    def cell(row: str, server: str) -> str:
        cpu, p99 = (results.figure(row, server, name) for name in ("cpu_ms", "p99_ms"))
        return "" if p99 is None else f"{number(cpu) or '?'} / {number(p99)}"

    rows = results.rows()
    lines = [[ALL_ROWS[row], str(results.streams(row)), *(cell(row, name) for name in servers)] for row in rows]
    return table([["CPU ms an object / p99 ms", "streams", *servers], *lines])


def processes(results: Results, servers: list[str]) -> str:
    lines = [["CPU ms an object", "client", *PROCESSES]]
    for row in results.rows():
        for server in servers:
            if by_name := results.measured[row].get(server, {}).get("cpu_ms_by_name"):
                figures = (results.figure(row, server, "client_cpu_ms"), *map(by_name.get, PROCESSES))
                lines.append([f"{row}, {server}", *map(number, figures)])
    return table(lines)


def floors(results: Results) -> str:
    lines = [["floor", "CPU ms at least", "measured / floor", "objects a second at most", "floor / measured"]]
    copies = "one copy" if results.mode == ONE_DISK else "three copies"
    for row in results.rows():
        for server, layout in ((OURS, copies), (CODED, "2+1")):
            measured = results.measured[row].get(server)
            if measured and measured["floor_cpu_ms"]:
                cpu, rate = measured["floor_cpu_ms"], measured["floor_ops_per_s"]
                multiple = measured["cpu_ms"] and measured["cpu_ms"] / cpu
                figures = (cpu, multiple, rate, rate / measured["ops_per_s"])
                lines.append([f"{ALL_ROWS[row]}, {layout}", *map(number, figures)])
    cost = {name: statistics.median(floor[name] for floor in results.floors) for name in results.floors[0]}
    passes = {"BLAKE3": "blake3", "MD5": "md5", "AES-GCM": "aes", "TCP": "tcp", "synced write": "write", "read": "read"}
    each = ", ".join(f"{label} {cost[f'{name}_s_per_gib']:.2f}" for label, name in passes.items())
    disk = f"The disk writes {cost['disk_mb_per_s']:,.0f} MB/s."
    return f"{table(lines)}\n\nCPU seconds for one pass over a GiB: {each}. {disk}"


def report(results: Results, for_document: bool = False) -> str:
    """The document describes one version, so it has no column for older programs. Nor has it processes or a summary."""
    servers = [name for name in results.servers() if not (for_document and name in (BEFORE, BEFORE_CODED))]
    builds = {OURS: f" ({results.build})"} if results.build else {}
    names = [name for name in (BEFORE, OURS, *PEERS) if name in servers]
    versions = ", ".join(f"{name} {results.versions[name]}{builds.get(name, '')}" for name in names)
    command = f"make bench-peers MODES={results.mode} TURNS={results.turns} TURN_SECONDS={results.turn_seconds}"
    parts = [f"{MODES[results.mode]}, on {results.machine}.\n{versions}.\n`{command}{results.variables}`"]
    usual, busy = results.only(ROWS), results.only(BUSY_ROWS)
    for part in (usual, busy):
        if part.rows():
            parts += [rates(part, servers), costs(part, servers)]
    parts += [load_ratios(busy, servers), failures(results, servers)]
    if not for_document:
        parts.append(processes(results, servers))
    if results.floors and any(map(is_large, usual.rows())):
        parts.append(floors(usual))
    if not for_document and ratios_among(servers):
        parts.append(summary(results, servers))
    return "\n\n".join(filter(None, parts))
