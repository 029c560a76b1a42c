"""The process `dfsctl serve`, its log, and its clock."""

import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from helpers import DFSCTL

from .journal import BrokenPromise, transcribe, within

HOST = "10.82.0.1"
BUCKET = "files"
KEY_PAIR = ("operator", "seven ripe quinces")
# Garbage is collected within about five seconds, and a silent chunk server is down after four.
SETTINGS = {
    "DFS_NODE_HEARTBEAT_MS": "300",
    "DFS_NODE_SUSPECT_MS": "2500",
    "DFS_NODE_DOWN_MS": "4000",
    "DFS_REPAIR_DELAY_MS": "500",
    "DFS_BACKGROUND_MS": "200",
    "DFS_TICK_MS": "200",
    "DFS_INVENTORY_INTERVAL_MS": "1000",
    "DFS_FLOOR_LAG_MS": "2000",
    "DFS_TRASH_PERIOD_MS": "1000",
    "DFS_SEGMENT_BYTES": str(4 << 20),
    "DFS_BALLAST_BYTES": str(4 << 20),
    "DFS_CACHE_BYTES": "0",
    "DFS_DRAIN_SECONDS": "1",
}
ROOT = {
    "DFS_ROOT_USER": KEY_PAIR[0],
    "DFS_ROOT_PASSWORD": KEY_PAIR[1],
    "DFS_BUCKETS": BUCKET,
    "DFS_SERVE_HOST": f"main={HOST}",
}
COLLECTION_SECONDS = 5


def is_stopped(pid: int) -> bool:
    with suppress(OSError):
        threads = Path(f"/proc/{pid}/task").glob("*/stat")
        return all(file.read_text().rsplit(")", 1)[1].split()[0] in "TZ" for file in threads)
    return False


class Server:
    def __init__(self, log: str, variables: dict[str, str]) -> None:
        self.log, self.variables = Path(log).absolute(), variables
        self.clock = self.log.with_suffix(".clock")
        self.process: subprocess.Popen[bytes] | None = None
        self.log.touch()
        self.offset = 0

    def start(self, *words: object, has_own_clock: bool = False) -> None:
        assert not self.runs()
        variables = os.environ | self.variables | {"SERVE_LOG": str(self.log)}
        if has_own_clock:
            library = next(Path("/usr").glob("lib*/**/faketime/libfaketimeMT.so.1"))
            variables |= {"LD_PRELOAD": str(library), "FAKETIME_TIMESTAMP_FILE": str(self.clock)}
            variables |= {"FAKETIME_CACHE_DURATION": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        command = [DFSCTL, "serve", *map(str, words)]
        with self.log.open("a") as log:
            print("$", *command[1:], file=log, flush=True)
            self.offset = log.tell()
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=variables)
        transcribe(f"$ {' '.join(command[1:])} &")

    def set_clock(self, seconds: int) -> None:
        self.clock.with_suffix(".new").write_text(f"{seconds:+}\n")
        self.clock.with_suffix(".new").rename(self.clock)

    def runs(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def said(self) -> str:
        """Since its last start."""
        return self.log.read_bytes()[self.offset :].decode(errors="replace")

    def is_ready(self) -> bool:
        return self.runs() and "\nReady.\n" in "\n" + self.said()

    def pids(self) -> list[int]:
        """Its servers have sessions of their own, and may have outlived it. They inherit its variables."""
        found = []
        for file in Path("/proc").glob("[0-9]*/environ"):
            with suppress(OSError):
                if f"SERVE_LOG={self.log}".encode() in file.read_bytes().split(b"\0"):
                    found.append(int(file.parent.name))
        return sorted(found)

    def signal_all(self, number: int) -> None:
        for pid in self.pids():
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    def stop(self) -> None:
        if self.process and self.runs():
            self.process.terminate()
        if not within(60, lambda: not self.runs() and not self.pids()):
            raise BrokenPromise("serve does not stop within a minute of SIGTERM")

    def kill(self) -> None:
        while self.runs() or self.pids():
            self.signal_all(signal.SIGKILL)

    @contextmanager
    def frozen(self) -> Iterator[None]:
        """Its disks are meanwhile as a power cut would leave them."""

        def is_frozen() -> bool:
            self.signal_all(signal.SIGSTOP)
            return all(map(is_stopped, self.pids()))

        within(2, is_frozen, pause=0.005)
        try:
            yield
        finally:
            self.signal_all(signal.SIGCONT)
