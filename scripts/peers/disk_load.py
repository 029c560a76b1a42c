"""The load of `make bench-disks`, and what the disks did under it.

`dfsctl bench s3` cannot stop between its puts and its gets, which is when the page cache must be dropped.
"""

import contextlib
import os
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from limited_disks import BYTES_PER_SECOND, MIB, Counters, Disk, limited
from s3 import S3, Response
from servers import BenchError

# The limit is kept in slices of time, so a short run may pass it by a little.
LIMIT_TOLERANCE = 1.1
# Of the bytes of a cold get, the disks must have given this share.
COLD_SHARE = 0.98
SLOW_DOWN_TRIES = 10
SETTLE_SECONDS = 120


@dataclass(frozen=True)
class Run:
    objects: int
    size: int
    seconds: float
    slow_downs: int
    disks: list[Counters]
    # The share of the machine's CPU time that nothing used. Near zero, the disks were not the limit.
    idle_cpu: float

    def per_second(self) -> float:
        return self.objects / self.seconds

    def mib_per_second(self) -> float:
        return self.per_second() * self.size / MIB


class Load:
    """Objects of one size, no two of which have a chunk in common."""

    def __init__(self, env: dict[str, str], disks: list[Disk], size: int, streams: int) -> None:
        self.env, self.disks, self.size, self.streams = env, disks, size, streams
        self.base = random.randbytes(size)

    def content(self, number: int) -> bytes:
        return self.base.translate(bytes(random.Random(number).sample(range(256), 256)))

    def put(self, numbers: Iterator[int]) -> Run:
        def request(client: S3, number: int) -> Response:
            return client.send("PUT", f"/bench/{self.size}-{number}", self.content(number))

        return self.measure(request, numbers)

    def get(self, client: S3, number: int) -> Response:
        response = client.send("GET", f"/bench/{self.size}-{number}")
        if response.status == 200 and response.body != self.content(number):
            raise BenchError(f"object {number} came back with other bytes than were put")
        return response

    def cold_get(self, count: int) -> Run:
        for disk in self.disks:
            disk.drop_pages()
        run = self.measure(self.get, iter(range(count)))
        share = sum(disk.read_bytes for disk in run.disks) / (count * self.size)
        if share < COLD_SHARE:
            raise BenchError(f"the gets were not cold: the disks gave only {share:.0%} of their bytes")
        return run

    def verify(self, count: int) -> None:
        self.send_all(self.get, iter(range(count)))

    def measure(self, request: Callable[[S3, int], Response], numbers: Iterator[int]) -> Run:
        """From the first request to the last response."""
        with limited(self.disks):
            before, idle, began = [disk.counters() for disk in self.disks], idle_seconds(), time.monotonic()
            objects, slow_downs = self.send_all(request, numbers)
            done = [disk.counters() - earlier for disk, earlier in zip(self.disks, before, strict=True)]
            seconds, idle = time.monotonic() - began, idle_seconds() - idle
        fastest = max(max(disk.read_bytes, disk.written_bytes) for disk in done) / seconds
        if fastest > LIMIT_TOLERANCE * BYTES_PER_SECOND:
            raise BenchError(f"the limit does not bind on this machine: a disk moved {fastest / MIB:.1f} MiB/s")
        return Run(objects, self.size, seconds, slow_downs, done, idle / seconds)

    def send_all(self, request: Callable[[S3, int], Response], numbers: Iterator[int]) -> tuple[int, int]:
        """Returns how many requests succeeded, and how many responses asked for backoff."""
        lock, failed = threading.Lock(), threading.Event()

        def take() -> int | None:
            with lock:
                return None if failed.is_set() else next(numbers, None)

        def stream(_: int) -> list[int]:
            try:
                with contextlib.closing(S3(self.env)) as client:
                    return [with_backoff(request, client, number) for number in iter(take, None)]
            except BaseException:
                failed.set()
                raise

        with ThreadPoolExecutor(self.streams) as pool:
            slow_downs = [count for counts in pool.map(stream, range(self.streams)) for count in counts]
        return len(slow_downs), sum(slow_downs)


def idle_seconds() -> float:
    """Since the machine's start, of the average core. Waiting for a disk counts."""
    idle, iowait = Path("/proc/stat").read_text().split()[4:6]
    return (int(idle) + int(iowait)) / os.sysconf("SC_CLK_TCK") / os.sysconf("SC_NPROCESSORS_ONLN")


def with_backoff(request: Callable[[S3, int], Response], client: S3, number: int) -> int:
    """Returns how often the server asked for backoff."""
    for slow_downs in range(SLOW_DOWN_TRIES):
        response = request(client, number)
        if response.status == 200:
            return slow_downs
        if response.status != 503:
            break
        client.close()
        time.sleep(0.1 * (slow_downs + 1))
    raise BenchError(f"object {number}: status {response.status}: {response.body[:500]!r}")


def for_seconds(seconds: float) -> Iterator[int]:
    """Counts up until so much time has passed since the first number."""
    number, deadline = 0, time.monotonic() + seconds
    while time.monotonic() < deadline:
        yield number
        number += 1


def settle(disks: list[Disk]) -> None:
    """Waits for late copies and writeback: until all disks together get less than 1 MiB in a second."""
    for _ in range(SETTLE_SECONDS):
        before = sum(disk.counters().written_bytes for disk in disks)
        time.sleep(1)
        for disk in disks:
            disk.sync()
        if sum(disk.counters().written_bytes for disk in disks) - before < MIB:
            return
    raise BenchError(f"the disks were still being written {SETTLE_SECONDS} s after the last put")
