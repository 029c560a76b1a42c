"""Counts what each process does for one head, get and put of 64 KiB. scripts/counts.sh and `request-costs` start it.

One client sends one request after the other, so nothing is batched. The processes are then left alone for the same
time, and what they do meanwhile is subtracted: heartbeats, ticks, and the scrape that reads their allocations.
"""

import argparse
import contextlib
import http.client
import json
import os
import secrets
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import meters
import s3
from ceilings import CEILINGS, LIMITED, MINIMUMS, PER_SECOND
from meters import Counts, Process
from servers import BenchError, leader_of, output
from tables import number, table

OBJECT_BYTES = 64 << 10
BUCKET = "counts"
# Puts come first, because the others read their objects.
OPERATIONS = ("put", "get", "head")
WARM_UP_REQUESTS = 5
# For what follows the last response, such as the third copy.
SETTLE_SECONDS = 0.2
CHECK_REQUESTS, CHECK_TURNS = 40, 5
# After a late answer the gateway asks a follower, which forwards. It returns to the leader within a minute.
DETOUR_SECONDS = 75
COLUMNS = (*LIMITED, meters.KIB, meters.SYSTEM_CALLS, meters.WAKE_UPS, meters.INSTRUCTIONS, meters.CPU)
# Beside the counts, for one request: its time, and with this prefix each count before the subtraction.
SECONDS, RAW = "seconds", "raw "

# By operation and process.
Figures = dict[tuple[str, str], Counts]


@dataclass(frozen=True)
class Subject:
    """An S3 endpoint, and the processes behind it with the names of their rows. Those of one name are summed."""

    env: dict[str, str]
    processes: list[tuple[str, Process]]


def cluster_subject(programs: Path, cluster: Path, counter_dir: Path, sum_roles: bool) -> Subject:
    described = json.loads((cluster / "cluster.json").read_text())
    key = Path(described["admin_key_file"]).read_text().strip()
    leader = leader_of(programs, cluster)
    processes = []
    for server in described["processes"]:
        tls, headers = s3.trusting(described["ca"]), {"authorization": f"Bearer {key}"}
        if server["role"] == "gateway":
            rank, name = 0, "gateway"
        elif server["id"] == leader:
            rank, name = 1, "leader"
        elif server["role"] == "metadata-server":
            rank, name = 2, "followers" if sum_roles else f"follower {server['id']}"
        else:
            rank, name, headers = 3, "chunk servers" if sum_roles else f"chunk server {server['id']}", {}
            tls.load_cert_chain(cluster / server["id"] / "cert.pem", cluster / server["id"] / "key.pem")
        address = server["addresses"].get("web") or server["addresses"]["api"]
        processes.append((rank, name, Process(server["pid"], counter_dir, f"https://{address}", tls, headers)))
    if not any(name == "leader" for _, name, _ in processes):
        raise BenchError("the cluster has no leader")
    processes.sort(key=lambda entry: entry[:2])
    return Subject(s3.read_env(cluster / "s3.env"), [(name, process) for _, name, process in processes])


@contextlib.contextmanager
def bare_server(programs: Path, library: Path, *options: str) -> Iterator[tuple[Process, int]]:
    """The process and its gRPC port."""
    env = os.environ | {"LD_PRELOAD": str(library), "COUNTER_DIR": str(library.parent)}
    command = [str(programs / "dfsctl"), "bench", "bare", "--quiet", "--output", "json", *options]
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as child:
        try:
            assert child.stdout
            if not (line := child.stdout.readline()):
                raise BenchError("dfsctl bench bare did not start")
            ports = json.loads(line)
            yield Process(child.pid, library.parent, f"http://127.0.0.1:{ports['http_port']}"), ports["grpc_port"]
        finally:
            child.kill()


def bare_subject(processes: list[tuple[str, Process]]) -> Subject:
    """Requests go to the first, with the headers of a signature that it does not read."""
    key = {"AWS_REGION": "us-east-1", "AWS_ACCESS_KEY_ID": "bare", "AWS_SECRET_ACCESS_KEY": "bare"}
    return Subject(key | {"AWS_ENDPOINT_URL": processes[0][1].url}, processes)


def send(client: s3.S3, operation: str, paths: list[str]) -> None:
    for path in paths:
        response = client.send(operation.upper(), path, os.urandom(OBJECT_BYTES) if operation == "put" else b"")
        if response.status != 200 or len(response.body) != (OBJECT_BYTES if operation == "get" else 0):
            raise BenchError(f"{operation} {path}: status {response.status}: {response.body[:500]!r}")


def measure(subject: Subject, operation: str, paths: list[str], events: list[str]) -> Figures:
    processes = [process for _, process in subject.processes]
    warm_up, counted, seconds = paths[:WARM_UP_REQUESTS], paths[WARM_UP_REQUESTS:], 0.0
    with contextlib.closing(s3.S3(subject.env)) as client:

        def work() -> None:
            nonlocal seconds
            start = time.monotonic()
            send(client, operation, counted)
            time.sleep(SETTLE_SECONDS)
            seconds = time.monotonic() - start

        send(client, operation, warm_up)
        time.sleep(SETTLE_SECONDS)
        began = time.monotonic()
        busy = meters.count(processes, events, work)
        with_scrapes = time.monotonic() - began
        idle = meters.count(processes, events, lambda: time.sleep(seconds))
    figures: Figures = {}
    for (name, _), with_requests, without in zip(subject.processes, busy, idle, strict=True):
        sums = figures.setdefault((operation, name), {SECONDS: with_scrapes / len(counted)})
        for what in with_requests.keys() & without.keys():
            sums[what] = sums.get(what, 0) + (with_requests[what] - without[what]) / len(counted)
            sums[RAW + what] = sums.get(RAW + what, 0) + with_requests[what] / len(counted)
    return figures


def take_turn(subject: Subject, requests: int, events: list[str]) -> Figures:
    paths = [f"/{BUCKET}/{secrets.token_hex(8)}" for _ in range(WARM_UP_REQUESTS + requests)]
    return {row: counts for name in OPERATIONS for row, counts in measure(subject, name, paths, events).items()}


def report(turns: list[Figures]) -> str:
    """A table for each operation, with the medians of the turns."""

    def cell(row: tuple[str, str], what: str) -> str:
        values = [turn[row][what] for turn in turns if what in turn.get(row, {})]
        return number(max(0.0, statistics.median(values))) if values else ""

    rows = list(dict.fromkeys(row for turn in turns for row in turn))
    columns = [what for what in COLUMNS if any(cell(row, what) for row in rows)]
    tables = []
    for operation in reversed(OPERATIONS):
        lines = [[row[1], *(cell(row, what) for what in columns)] for row in rows if row[0] == operation]
        tables.append(table([[f"one {operation} of 64 KiB", *columns], *lines]))
    return "\n\n".join(tables)


def violations(turns: list[Figures]) -> list[str]:
    """Background work comes in bursts, so a count has to be below its ceiling in only one turn."""
    found = []
    for row, ceilings in CEILINGS.items():
        for what, ceiling in zip(LIMITED, ceilings, strict=True):
            name, least = ", ".join((*row, what)), MINIMUMS.get((*row, what), 0)
            counted = [turn[row] for turn in turns if what in turn[row]]
            pairs = [(counts[what], ceiling + PER_SECOND[what] * counts[SECONDS]) for counts in counted]
            if not any(counts[RAW + what] >= least for counts in counted):
                found.append(f"{name}: not counted, or fewer than {least}")
            elif all(value > most for value, most in pairs):
                found.append(f"{name}: " + ", ".join(f"{value:.2f} of at most {most:.2f}" for value, most in pairs))
    return found


def check(programs: Path, cluster: Path, library: Path) -> None:
    """A turn in which a request fails, as during an election, is taken again."""
    turns: list[Figures] = []
    failures, detour_end = 0, time.monotonic() + DETOUR_SECONDS
    while violations(turns) and (len(turns) < CHECK_TURNS or time.monotonic() < detour_end):
        try:
            subject = cluster_subject(programs, cluster, library.parent, sum_roles=True)
            turns.append(take_turn(subject, CHECK_REQUESTS, []))
        except (BenchError, OSError, http.client.HTTPException, subprocess.TimeoutExpired) as error:
            failures += 1
            if failures == CHECK_TURNS:
                raise
            print(f"a turn failed: {error}")
            time.sleep(2**failures)
    print(report(turns))
    if found := violations(turns):
        raise BenchError("\n".join(["counts are outside of scripts/peers/ceilings.py:", *found]))


def benchmark(programs: Path, cluster: Path, library: Path, requests: int, turns: int) -> None:
    events = meters.perf_events() if os.geteuid() == 0 else []
    with (
        bare_server(programs, library) as (alone, port),
        bare_server(programs, library, "--call", str(port)) as (caller, _),
    ):
        subjects = [
            cluster_subject(programs, cluster, library.parent, sum_roles=False),
            bare_subject([("floor: HTTP", alone)]),
            bare_subject([("floor: HTTP and a call", caller), ("floor: serving that call", alone)]),
        ]
        taken = [take_turn(subject, requests, events) for _ in range(turns) for subject in subjects]
    print(report(taken))
    if missing := [name for name, (event, _) in meters.EVENTS.items() if event not in events]:
        print(f"\nNot counted: {', '.join(missing)}. That needs root, perf, and a machine that offers the event.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path)
    parser.add_argument("cluster", type=Path, help="the folder of a dev cluster with one gateway")
    parser.add_argument("library", type=Path, help="counter.c, which its servers have loaded, in COUNTER_DIR")
    parser.add_argument("--check", action="store_true", help="compare with the ceilings, and leave out the floor")
    parser.add_argument("--requests", type=int, default=200)
    parser.add_argument("--turns", type=int, default=3)
    given = parser.parse_args()
    if min(given.requests, given.turns) < 1:
        parser.error("requests and turns are at least 1")
    output([given.programs / "dfsctl", "--config", given.cluster / "dfsctl.toml", "bucket", "create", BUCKET])
    if given.check:
        check(given.programs, given.cluster, given.library)
    else:
        benchmark(given.programs, given.cluster, given.library, given.requests, given.turns)


if __name__ == "__main__":
    try:
        main()
    except (BenchError, subprocess.TimeoutExpired) as error:
        sys.exit(f"error: {error}")
