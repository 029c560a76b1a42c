"""The tables of a run, in Markdown that also reads well on a terminal."""

import statistics

from results import BEFORE, CODED, MODES, OURS, PEERS, ROWS, Results

RATIOS = {BEFORE: "before / best", OURS: "ours / best", CODED: "with 2+1"}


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


def rates(results: Results, servers: list[str]) -> str:
    ours = [server for server in servers if server not in PEERS]
    lines = [["objects a second", "streams", *servers, *(RATIOS[server] for server in ours)]]
    for row in results.rows():
        figures = [number(results.figure(row, server, "ops_per_s")) for server in servers]
        ratios = [f"{results.ratio(row, server):.2f}" for server in ours]
        lines.append([ROWS[row], str(results.streams(row)), *figures, *ratios])
    means = [f"{results.mean_ratio(server):.2f}" for server in ours]
    return table([*lines, ["geometric mean", "", *("" for _ in servers), *means]])


def costs(results: Results, servers: list[str]) -> str:
    def cell(row: str, server: str) -> str:
        cpu, p99 = (results.figure(row, server, name) for name in ("cpu_ms", "p99_ms"))
        return "" if p99 is None else f"{number(cpu) or '?'} / {number(p99)}"

    lines = [[ROWS[row], str(results.streams(row)), *(cell(row, name) for name in servers)] for row in results.rows()]
    return table([["CPU ms an object / p99 ms", "streams", *servers], *lines])


def floors(results: Results) -> str:
    lines = [["floor", "CPU ms at least", "measured / floor", "objects a second at most", "floor / measured"]]
    for row in results.rows():
        for server, layout in ((OURS, "three copies"), (CODED, "2+1")):
            measured = results.measured[row].get(server)
            if measured and measured["floor_cpu_ms"]:
                cpu, rate = measured["floor_cpu_ms"], measured["floor_ops_per_s"]
                multiple = measured["cpu_ms"] and measured["cpu_ms"] / cpu
                figures = (cpu, multiple, rate, rate / measured["ops_per_s"])
                lines.append([f"{ROWS[row]}, {layout}", *map(number, figures)])
    cost = {name: statistics.median(floor[name] for floor in results.floors) for name in results.floors[0]}
    passes = {"BLAKE3": "blake3", "MD5": "md5", "AES-GCM": "aes", "TCP": "tcp", "synced write": "write", "read": "read"}
    each = ", ".join(f"{label} {cost[f'{name}_s_per_gib']:.2f}" for label, name in passes.items())
    disk = f"The disk writes {cost['disk_mb_per_s']:,.0f} MB/s."
    return f"{table(lines)}\n\nCPU seconds for one pass over a GiB: {each}. {disk}"


def report(results: Results, with_before: bool = True) -> str:
    servers = [server for server in results.servers() if with_before or server != BEFORE]
    versions = ", ".join(f"{name} {results.versions[name]}" for name in (OURS, *PEERS))
    command = f"make bench-peers MODES={results.mode} TURNS={results.turns} TURN_SECONDS={results.turn_seconds}"
    parts = [f"{MODES[results.mode]}, on {results.machine}.\n{versions}.\n`{command}`"]
    parts += [rates(results, servers), costs(results, servers)]
    if results.floors:
        parts.append(floors(results))
    return "\n\n".join(parts)
