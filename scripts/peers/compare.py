"""Measures Distribute and its peers with `dfsctl bench s3 --row`. scripts/bench-peers.sh starts it."""

import fnmatch
import json
import os
import shlex
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import document
import growth
import one_disk
import tables
from results import (
    ALL_ROWS,
    BEFORE,
    BUSY_ROWS,
    MINIO,
    MINIO_MD5,
    MODES,
    ONE_DISK,
    OPTIONAL_ROW,
    OURS,
    ROWS,
    SEAWEEDFS,
    Results,
    describe_build,
    describe_machine,
    is_large,
)
from servers import (
    ADDRESS,
    BenchError,
    Certificate,
    Distribute,
    MinIO,
    MinIOWithMD5,
    SeaweedFS,
    System,
    Target,
    output,
    settings,
)

# The rows of each round, by pattern; the first match counts. Each round gets new, empty servers, which bounds the disk
# space: no system gives the space of deleted objects back at once.
ROUNDS = ("*-16m-*", "*-256m-*", OPTIONAL_ROW, "put-8m-*-slow*", "put-8m-*", "get-8m-*", "get-64m-*", "*")
ROW_GROUPS = {"usual": list(ROWS), "busy": [row for row in BUSY_ROWS if row != OPTIONAL_ROW]}
PEER_CHOICES = {"all": (MINIO, MINIO_MD5, SEAWEEDFS), "minio": (MINIO,), "none": ()}
CLUSTERED_PEERS: dict[str, type[System]] = {MINIO: MinIO, MINIO_MD5: MinIOWithMD5, SEAWEEDFS: SeaweedFS}


@dataclass(frozen=True)
class Options:
    programs: Path
    peers: Path
    work: Path
    results: Path
    before: Path | None
    peer_names: tuple[str, ...]
    modes: list[str]
    rows: list[str]
    turns: str
    turn_seconds: str

    @staticmethod
    def read() -> "Options":
        def given(name: str, default: str) -> str:
            return os.environ.get(name) or default

        def select(name: str, known: list[str], groups: dict[str, list[str]]) -> list[str]:
            chosen = []
            for pattern in given(name, "*").lower().replace(",", " ").split():
                matches = groups.get(pattern) or fnmatch.filter(known, pattern)
                if not matches:
                    raise BenchError(f"{name}: {pattern} matches none of {', '.join([*known, *groups])}")
                chosen += [word for word in matches if word != OPTIONAL_ROW or word == pattern]
            return [word for word in known if word in chosen]

        programs, peers, work, results = (Path(argument).resolve() for argument in sys.argv[1:])
        before = Path(os.environ["BEFORE"]).resolve() if given("BEFORE", "") else None
        modes, rows = select("MODES", list(MODES), {}), select("ROWS", list(ALL_ROWS), ROW_GROUPS)
        for folder in filter(None, (programs, before)):
            if not (folder / "dfsctl").exists():
                raise BenchError(f"{folder} has no dfsctl: make build puts the programs into ./bin")
        peer_names = PEER_CHOICES.get(given("PEERS", "all"))
        if peer_names is None:
            raise BenchError("PEERS: write all, minio or none")
        turns, turn_seconds = given("TURNS", "3"), given("TURN_SECONDS", "1")
        return Options(programs, peers, work, results, before, peer_names, modes, rows, turns, turn_seconds)


def round_of(row: str) -> str:
    return next(pattern for pattern in ROUNDS if fnmatch.fnmatch(row, pattern))


def bench(options: Options, targets: list[Target], rows: list[str]) -> Any:
    """The JSON of one `dfsctl bench s3`. The rows are all large or all small."""
    large = is_large(rows[0])
    command = [str(options.programs / "dfsctl"), "bench", "s3", "--output", "json", "--row", ",".join(rows)]
    command += ["--turns", options.turns, "--turn-seconds", options.turn_seconds]
    if large and options.peer_names and rows[0] in ROWS:
        command += ["--floor", str(options.work)]
    for target in targets:
        if large or not target.large_only:
            command += ["--env", str(target.env_file), "--pids", ",".join(map(str, target.pids))]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    # If single requests have failed, it still prints its figures, which count them.
    if not done.stdout:
        raise BenchError(f"dfsctl bench s3 failed in the rows {', '.join(rows)}")
    return json.loads(done.stdout)


def run_round(options: Options, rows: list[str], results: Results) -> None:
    folder = options.work / "round"
    folder.mkdir()
    certificate = None if results.mode == "plain" else Certificate.issue(folder)
    ours = one_disk.Serve if results.mode == ONE_DISK else Distribute
    systems: list[System] = [ours(OURS, options.programs, folder, certificate, current=True)]
    peers = one_disk.PEERS if results.mode == ONE_DISK else CLUSTERED_PEERS
    systems += [peers[name](name, options.peers, folder, certificate) for name in options.peer_names]
    if options.before and results.mode == ONE_DISK and not one_disk.can_serve(options.before):
        print(f"BEFORE is left out: {options.before}/dfsctl has no command serve", file=sys.stderr)
    elif options.before:
        systems.append(ours(BEFORE, options.before, folder, certificate, current=False))
    try:
        with ThreadPoolExecutor() as pool:
            targets = [target for started in pool.map(lambda system: system.start(), systems) for target in started]
        results.versions = {system.name: system.version() for system in systems}
        for large in (False, True):
            if some := [row for row in rows if is_large(row) == large]:
                figures = bench(options, targets, some)
                results.add(figures, {pid: name for system in systems for pid, name in system.process_names().items()})
    except BenchError:
        # The logs are deleted with the data.
        print("\n".join(system.log_tails() for system in systems), file=sys.stderr)
        raise
    finally:
        for system in systems:
            system.stop()
    print(f"the servers' data took {output(['du', '-sh', folder]).split()[0]}", file=sys.stderr)
    shutil.rmtree(folder)


def run_mode(options: Options, mode: str) -> int:
    """Returns how many requests have failed."""
    start = time.monotonic()
    results = Results(mode, options.turns, options.turn_seconds)
    results.build = describe_build(output([options.programs / "dfsctl", "--version"]))
    for name, default in {"PGO": "1", "PEERS": "all", "ROWS": "*"}.items():
        if (value := os.environ.get(name) or default) != default:
            results.variables += f" {name}={shlex.quote(value)}"
    rounds = [[row for row in options.rows if round_of(row) == pattern] for pattern in reversed(ROUNDS)]
    options.results.mkdir(parents=True, exist_ok=True)
    saved = options.results / f"{mode}.json"
    for rows in filter(None, rounds):
        print(f"\n== {MODES[mode]}: starting servers for {', '.join(rows)}", file=sys.stderr)
        run_round(options, rows, results)
        results.save(saved)
    print(f"\n{tables.report(results)}\n", flush=True)
    print(f"That took {time.monotonic() - start:.0f} s. All figures are in {saved}", file=sys.stderr)
    if settings():
        print("The document stays as it is: it shows only runs with the default settings.", file=sys.stderr)
    else:
        document.update(results)
    return results.errors()


def run_growth(options: Options, mode: str, counts: list[int]) -> None:
    folder = options.work / "growth"
    folder.mkdir()
    certificate = Certificate.issue(folder) if mode == "tls" else None
    populations = growth.systems(options.programs, options.peers, folder, certificate, counts)
    try:
        targets = [growth.start(system, count) for system, count in populations.items()]
        print(f"\n== Putting {2 * sum(counts):,} objects, and then measuring in turns", file=sys.stderr)
        figures = bench(options, targets, list(growth.ROWS))
        if any(measured["errors"] for measured in figures["rows"]):
            raise BenchError("some requests failed")
        versions = ", ".join(sorted({f"{system.name.split()[0]} {system.version()}" for system in populations}))
    except BenchError:
        print("\n".join(system.log_tails() for system in populations), file=sys.stderr)
        raise
    finally:
        for system in populations:
            system.stop()
    options.results.mkdir(parents=True, exist_ok=True)
    saved = options.results / f"growth-{mode}.json"
    saved.write_text(json.dumps(figures, indent=1))
    print(f"\n{MODES[mode]}, on {describe_machine()}.\n{versions}.\n\n{growth.report(figures, counts)}\n", flush=True)
    print(f"The servers' data took {output(['du', '-sh', folder]).split()[0]}. Figures: {saved}", file=sys.stderr)
    shutil.rmtree(folder)


def main() -> None:
    if os.getpid() != 1:
        raise BenchError("run scripts/bench-peers.sh, which makes the namespaces for this")
    options = Options.read()
    counts = growth.read_counts(os.environ.get("COUNTS", ""))
    if counts and SEAWEEDFS not in options.peer_names:
        raise BenchError("COUNTS compares with SeaweedFS: leave out PEERS")
    if counts and options.modes == [ONE_DISK]:
        raise BenchError("COUNTS is measured in the modes plain and tls")
    output(["ip", "link", "set", "lo", "up"])
    output(["ip", "address", "add", f"{ADDRESS}/32", "dev", "lo"])
    errors = 0
    for mode in options.modes:
        if not counts:
            errors += run_mode(options, mode)
        elif mode != ONE_DISK:
            run_growth(options, mode, counts)
    if errors:
        raise BenchError(f"{errors} requests failed: the tables say in which rows")


if __name__ == "__main__":
    try:
        main()
    except (BenchError, subprocess.TimeoutExpired) as error:
        sys.exit(f"error: {error}")
