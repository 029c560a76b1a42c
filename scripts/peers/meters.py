"""What can be counted of a running process from outside."""

import contextlib
import re
import shutil
import ssl
import struct
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import s3
from servers import BenchError

MESSAGES, FSYNCS, ALLOCATIONS, KIB = "messages", "fsyncs", "allocations", "KiB allocated"
SYSTEM_CALLS, WAKE_UPS, INSTRUCTIONS, CPU = "system calls", "wake-ups", "k instructions", "CPU µs"
# By the name of a count: perf's event or the metric, and how many of it make one.
EVENTS = {SYSTEM_CALLS: ("raw_syscalls:sys_enter", 1), INSTRUCTIONS: ("instructions:u", 1000)}
METRICS = {ALLOCATIONS: ("process_allocations_total", 1), KIB: ("process_allocated_bytes_total", 1024)}

# A count that this machine or program does not offer is missing.
Counts = dict[str, float]


@dataclass(frozen=True)
class Process:
    pid: int
    # Where counter.c keeps its files.
    counter_dir: Path
    url: str
    tls: ssl.SSLContext | None = None
    headers: dict[str, str] = field(default_factory=dict)

    def allocations(self) -> Counts:
        with contextlib.closing(s3.connect(self.url, self.tls)) as connection:
            connection.request("GET", "/metrics", headers=self.headers)
            response = connection.getresponse()
            text = response.read().decode()
        if response.status != 200:
            raise BenchError(f"{self.url}/metrics: status {response.status}: {text}")
        return {
            name: float(found[1]) / unit
            for name, (metric, unit) in METRICS.items()
            if (found := re.search(rf"^{metric}\b.* (\S+)$", text, re.MULTILINE))
        }

    def system_counts(self) -> Counts:
        messages, fsyncs = struct.unpack("=QQ", (self.counter_dir / str(self.pid)).read_bytes())
        # The id that clock_getcpuclockid(3) returns. /proc has this time only in steps of 10 ms.
        cpu_clock = (~self.pid << 3) | 2
        return {MESSAGES: messages, FSYNCS: fsyncs, CPU: time.clock_gettime(cpu_clock) * 1e6}

    def sleeps(self) -> dict[str, int]:
        """How often each thread has gone to sleep, and so was woken."""
        sleeps = {}
        for thread in Path(f"/proc/{self.pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                _, _, rest = (thread / "status").read_text().partition("\nvoluntary_ctxt_switches:")
                sleeps[thread.name] = int(rest.split()[0])
        return sleeps


def perf_events() -> list[str]:
    """Those that this user can count on this machine. Servers let only root look at them."""

    def works(event: str) -> bool:
        done = subprocess.run(["perf", "stat", "-x,", "-e", event, "true"], capture_output=True, text=True, check=False)
        return done.returncode == 0 and done.stderr[:1].isdecimal()

    return [event for event, _ in EVENTS.values() if shutil.which("perf") and works(event)]


class Perf:
    """Counts from its creation until `stop`."""

    def __init__(self, pid: int, events: list[str]) -> None:
        # perf starts its command when it counts, and ends with it.
        command = ["perf", "stat", "-x,", "-e", ",".join(events), "-p", str(pid), "--", "sh", "-c", "echo; exec cat"]
        pipe = subprocess.PIPE
        self.child = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True)
        assert self.child.stdout
        self.child.stdout.readline()

    def stop(self) -> Counts:
        _, said = self.child.communicate()
        # A process that slept all the time is "not counted".
        return {
            name: float(found[1] or 0) / unit
            for name, (event, unit) in EVENTS.items()
            if (found := re.search(rf"^(?:(\d+)|<not counted>),[^,]*,{event},", said, re.MULTILINE))
        }


def count(processes: list[Process], events: list[str], work: Callable[[], object]) -> list[Counts]:
    """What each process does while `work` runs. Its allocations include those for one scrape."""
    before = [process.allocations() for process in processes]
    perfs = [Perf(process.pid, events) for process in processes if events]
    sleeps = [process.sleeps() for process in processes]
    before = [counts | process.system_counts() for counts, process in zip(before, processes, strict=True)]
    work()
    after = [process.system_counts() for process in processes]
    for counts, process, earlier in zip(after, processes, sleeps, strict=True):
        counts[WAKE_UPS] = sum(now - earlier.get(thread, 0) for thread, now in process.sleeps().items())
    for counts, perf in zip(after, perfs, strict=False):
        counts |= perf.stop()
    for counts, process in zip(after, processes, strict=True):
        counts |= process.allocations()
    return [
        {name: value - old.get(name, 0) for name, value in new.items()} for old, new in zip(before, after, strict=True)
    ]
