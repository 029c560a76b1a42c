"""Measures Distribute and MinIO on slow disks. scripts/bench-disks.sh starts it.

One system runs at a time, on new file systems. Its disks are limited only while requests are timed.
"""

import contextlib
import fnmatch
import http.client
import os
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import disk_tables
import document
from disk_load import Load, for_seconds, settle
from disk_servers import ClusterOnDisks, MinIOOnDisks, ServeOnDisks, has_metadata_disks
from disk_tables import IDLE, ROWS, Figures, Idle, Row, Transfers
from limited_disks import MIB, Disk, DiskPool
from one_disk import makes_bucket
from results import BEFORE, MINIO, OURS, describe_build, describe_machine, describe_memory_limit
from s3 import read_env
from servers import ADDRESS, BenchError, Certificate, System, output, settings

LARGE_BYTES, SMALL_BYTES = 8 * MIB, 64 << 10
NUMBERS = {"STREAMS": 16, "OBJECTS": 8, "PUT_SECONDS": 10, "IDLE_SECONDS": 600}
# Servers still write for a while after their last request.
SECONDS_BEFORE_IDLE = 90


def chosen_rows() -> list[str]:
    if not (patterns := os.environ.get("ROWS", "").replace(",", " ").split()):
        return [name for name in ROWS if name != IDLE]
    for pattern in patterns:
        if not fnmatch.filter(ROWS, pattern):
            raise BenchError(f"ROWS: {pattern} matches none of {', '.join(ROWS)}")
    return [name for name in ROWS if any(fnmatch.fnmatch(name, pattern) for pattern in patterns)]


def number_of(name: str) -> int:
    text = os.environ.get(name) or str(NUMBERS[name])
    if not text.isdecimal() or int(text) == 0:
        raise BenchError(f"{name}: write a whole number above 0")
    return int(text)


class Bench:
    def __init__(self, programs: Path, peers: Path, work: Path) -> None:
        self.work = work
        self.numbers = {name: number_of(name) for name in NUMBERS}
        self.bucket_options = shlex.split(os.environ.get("BUCKET", ""))
        self.programs = {OURS: programs}
        if before := os.environ.get("BEFORE"):
            self.programs[BEFORE] = Path(before).resolve()
            if not (self.programs[BEFORE] / "dfsctl").exists():
                raise BenchError(f"BEFORE: {before} has no dfsctl")
        if os.environ["PEERS"] not in ("minio", "none"):
            raise BenchError("PEERS: write minio or none")
        if os.environ["PEERS"] == "minio":
            self.programs[MINIO] = peers
        self.certificate = Certificate.issue(work)
        self.pool = DiskPool(work)
        self.versions: dict[str, str] = {}

    def servers_of(self, row: Row) -> list[str]:
        if not row.has_fast_disk:
            return list(self.programs)
        ours = [name for name in self.programs if name != MINIO]
        return [name for name in ours if row.is_cluster or has_metadata_disks(self.programs[name])]

    def system(self, row: Row, server: str, disks: list[Disk], fast: Disk | None) -> System:
        programs, folder = self.programs[server], Path(tempfile.mkdtemp(prefix="", dir=self.work))
        if server == MINIO:
            return MinIOOnDisks(server, programs, folder, self.certificate, disks)
        if row.is_cluster and fast:
            return ClusterOnDisks(server, programs, folder, server == OURS, disks, fast)
        return ServeOnDisks(server, programs, folder, server == OURS, disks, fast)

    @contextlib.contextmanager
    def running(self, row: Row, server: str) -> Iterator[Load]:
        with self.pool.take(int(row.has_fast_disk)) as fast, self.pool.take(row.disks) as disks:
            system = self.system(row, server, disks, fast[0] if fast else None)
            try:
                env_file = system.start()[0].env_file
                system.wait_for("the bucket", lambda: makes_bucket(env_file))
                options = ["--copies", "3"] if row.is_small else self.bucket_options
                if options and isinstance(system, ServeOnDisks):
                    system.set_bucket(options)
                self.versions[server] = system.version()
                settle(disks)
                yield Load(read_env(env_file), disks, SMALL_BYTES if row.is_small else LARGE_BYTES, self.streams())
            except (BenchError, OSError, http.client.HTTPException):
                # The logs are deleted with the data.
                print(system.log_tails(), file=sys.stderr)
                raise
            finally:
                system.stop()

    def streams(self) -> int:
        return self.numbers["STREAMS"]

    def transfers(self, row: Row, server: str) -> Transfers:
        with self.running(row, server) as load:
            if row.is_small:
                puts = load.put(for_seconds(self.numbers["PUT_SECONDS"]))
                load.verify(puts.objects)
                return Transfers(puts)
            count = self.numbers["OBJECTS"] * row.disks
            empty = sum(disk.stored_bytes() for disk in load.disks)
            puts = load.put(iter(range(count)))
            settle(load.disks)
            stored = sum(disk.stored_bytes() for disk in load.disks) - empty
            return Transfers(puts, load.cold_get(count), stored / (count * load.size))

    def idle(self, row: Row) -> dict[str, Idle]:
        """All systems at once, each with one object for each disk."""
        with contextlib.ExitStack() as stack:
            loads = {server: stack.enter_context(self.running(row, server)) for server in self.servers_of(row)}
            for load in loads.values():
                load.put(iter(range(row.disks)))
            time.sleep(SECONDS_BEFORE_IDLE)
            disks = [disk for load in loads.values() for disk in load.disks]
            # Otherwise the kernel writes back what the puts left dirty only after vm.dirty_expire_centisecs.
            for disk in disks:
                disk.sync()
            before = {disk: disk.counters() for disk in disks}
            time.sleep(self.numbers["IDLE_SECONDS"])
            done = {disk: disk.counters() - earlier for disk, earlier in before.items()}
            for load in loads.values():
                load.verify(row.disks)
            return {
                server: Idle(self.numbers["IDLE_SECONDS"], [(has_member(disk), done[disk]) for disk in load.disks])
                for server, load in loads.items()
            }

    def heading(self, build: str) -> str:
        builds = {OURS: f" ({build})"}
        versions = ", ".join(f"{name} {version}{builds.get(name, '')}" for name, version in self.versions.items())
        given = [name for name in ("ROWS", "BEFORE", "BUCKET", *NUMBERS) if os.environ.get(name)]
        command = " ".join(["make bench-disks", *(f"{name}={shlex.quote(os.environ[name])}" for name in given)])
        machine = describe_machine() + describe_memory_limit()
        return f"Disks of {self.pool.describe()}, on {machine}.\n{versions}.\n`{command}`"

    def why_not_for_document(self) -> str | None:
        """A quick build will do, because the disks are the limit. The heading names the build."""
        if settings() or self.bucket_options or self.numbers != NUMBERS:
            return "it shows only runs with the default settings"
        if set(self.programs) != {OURS, MINIO}:
            return "it shows runs beside MinIO, and without BEFORE"
        return None


def has_member(disk: Disk) -> bool:
    return (disk.path / "data/metadata/member").exists()


def main() -> None:
    if os.getpid() != 1:
        raise BenchError("run scripts/bench-disks.sh, which makes the namespaces for this")
    began, rows = time.monotonic(), chosen_rows()
    programs, peers, work = (Path(argument).resolve() for argument in sys.argv[1:4])
    output(["ip", "link", "set", "lo", "up"])
    output(["ip", "address", "add", f"{ADDRESS}/32", "dev", "lo"])
    bench = Bench(programs, peers, work)
    figures: Figures = {}
    for name in (name for name in rows if name != IDLE):
        if not (servers := bench.servers_of(ROWS[name])):
            print(f"{name} is left out: `dfsctl serve` has no --metadata-disk", file=sys.stderr)
        for server in servers:
            measured = figures.setdefault(name, {})[server] = bench.transfers(ROWS[name], server)
            print(f"{name}, {server}: {measured}", file=sys.stderr)
    sections = {"bench-disks": disk_tables.report(figures)} if figures else {}
    if IDLE in rows:
        print(f"{IDLE}: waiting {SECONDS_BEFORE_IDLE + bench.numbers['IDLE_SECONDS']} s", file=sys.stderr)
        sections["bench-disks idle"] = disk_tables.idle(bench.idle(ROWS[IDLE]))
    build = describe_build(output([programs / "dfsctl", "--version"]))
    heading = bench.heading(build)
    print("", heading, *sections.values(), disk_tables.disk_activity(figures), sep="\n\n", flush=True)
    print(f"That took {time.monotonic() - began:.0f} s.", file=sys.stderr)
    if reason := bench.why_not_for_document():
        print(f"The document stays as it is: {reason}.", file=sys.stderr)
        return
    if figures and {*figures, IDLE} != set(ROWS):
        print("The table of rates stays as it is: it needs all its rows.", file=sys.stderr)
        del sections["bench-disks"]
    for name, section in sections.items():
        document.replace_section(name, f"{heading}\n\n{section}")


if __name__ == "__main__":
    try:
        main()
    except (BenchError, OSError, http.client.HTTPException, subprocess.TimeoutExpired) as error:
        sys.exit(f"error: {error}")
