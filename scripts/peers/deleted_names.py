"""What deleted names cost a list: ListObjectsV2 of one key behind them, in turns with that of a clean bucket.

Each case has a `dfsctl serve` of its own on one folder. The programs of BEFORE write the data of the upgrade cases.
"""

import contextlib
import json
import os
import re
import shutil
import statistics
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from results import describe_machine
from s3 import S3, read_env
from servers import ADDRESS, START_SECONDS, BenchError, System, output
from tables import number, table

# The options of the bucket in each case.
BUCKETS = {"trash": [], "no-trash": ["--trash-retention", "0"], "markers": ["--versioning", "on"]}
UPGRADED = "upgraded-"
LISTS = 200
# A server that reads every deleted name gets fewer lists.
LIST_SECONDS = 3
DELETERS = 8
KEYS_PER_DELETE = 1000
# It sorts behind all deleted keys.
LIVE_KEY = "zz"
# Each step of the backfill is an entry of the log. An idle cluster writes fewer than these in a second.
IDLE_ENTRIES = 8
HEADER = ["case", "first list, ms", "median, ms", "clean bucket, ms", "ratio"]


class Server(System):
    def launch(self, programs: Path) -> None:
        self.programs = programs
        log = self.spawn("serve", [programs / "dfsctl", "serve", "data"])
        self.wait_for("its start", lambda: "Ready." in log.read_text())

    def stop(self) -> None:
        for child in self.children.values():
            child.terminate()
            child.wait(START_SECONDS)

    def dfsctl(self, *words: str) -> Any:
        """Without a time limit, because it fills the bucket."""
        command = [str(self.programs / "dfsctl"), "--config", "data/metadata/dfsctl.toml", "--output", "json", *words]
        done = subprocess.run(command, env=self.env, cwd=self.folder, capture_output=True, text=True)
        if done.returncode != 0:
            raise BenchError(f"{' '.join(command)} failed:\n{done.stdout}{done.stderr}")
        return json.loads(done.stdout or "null")

    def client(self) -> contextlib.closing[S3]:
        return contextlib.closing(S3(read_env(self.folder / "data/metadata/s3.env")))

    def fill(self, options: list[str], names: int) -> None:
        self.dfsctl("bucket", "create", "clean")
        self.dfsctl("bucket", "create", "deleted", *options)
        size = ["--count", str(names), "--size", "1", "--parallel", "256"]
        self.dfsctl("bench", "small-write", "--bucket", "deleted", "--no-raw", *size)
        with self.client() as s3:
            batches = all_keys(s3)
            for bucket in ("clean", "deleted"):
                send(s3, "PUT", f"/{bucket}/{LIVE_KEY}", b"live")
        if sum(map(len, batches)) != names:
            raise BenchError(f"the bucket has {sum(map(len, batches))} keys, not {names}")
        with ThreadPoolExecutor(DELETERS) as pool:
            list(pool.map(self.delete, batches))

    def delete(self, keys: list[bytes]) -> None:
        objects = b"".join(b"<Object><Key>%s</Key></Object>" % key for key in keys)
        with self.client() as s3:
            response = send(s3, "POST", "/deleted", b"<Delete><Quiet>true</Quiet>%s</Delete>" % objects, "delete")
        if b"<Error>" in response:
            raise BenchError(f"DeleteObjects failed: {response[:500]!r}")

    def upgrade(self, programs: Path) -> float:
        """Returns the seconds of the backfill, or a few more."""
        self.stop()
        self.launch(programs)
        began, last = time.monotonic(), -IDLE_ENTRIES
        self.dfsctl("cluster", "feature-level", "raise")
        time.sleep(1)
        while (index := int(self.dfsctl("cluster", "status")["position"]) >> 16) >= last + IDLE_ENTRIES:
            last = index
            time.sleep(1)
        return time.monotonic() - began

    def measure(self, case: str) -> list[str]:
        with self.client() as s3:
            list_ms(s3, "clean")
            first, deadline = list_ms(s3, "deleted"), time.monotonic() + LIST_SECONDS
            turns: list[tuple[float, float]] = []
            while len(turns) < LISTS and time.monotonic() < deadline:
                # The second one is not slowed down by caches that a long list has just displaced.
                turns.append((list_ms(s3, "deleted"), [list_ms(s3, "clean") for _ in range(2)][1]))
        behind, clean = (statistics.median(side) for side in zip(*turns, strict=True))
        return [case, *map(number, (first, behind, clean, behind / clean))]


def send(s3: S3, method: str, path: str, body: bytes = b"", query: str = "") -> bytes:
    """The parameters of `query` are in order, and the last one has no value."""
    response = s3.send(method, path, body, query)
    if response.status != 200:
        raise BenchError(f"{method} {path}?{query}: status {response.status}: {response.body[:500]!r}")
    return response.body


def all_keys(s3: S3) -> list[list[bytes]]:
    pages: list[list[bytes]] = []
    token = ""
    while True:
        page = send(s3, "GET", "/deleted", query=f"{token}list-type=2&max-keys={KEYS_PER_DELETE}&prefix")
        pages.append(re.findall(rb"<Key>(.*?)</Key>", page))
        found = re.search(rb"<NextContinuationToken>(.*?)<", page)
        if not found:
            return pages
        token = f"continuation-token={found[1].decode()}&"


def list_ms(s3: S3, bucket: str) -> float:
    began = time.perf_counter()
    page = send(s3, "GET", f"/{bucket}", query="list-type=2&max-keys=1&prefix")
    seconds = time.perf_counter() - began
    if re.findall(rb"<Key>(.*?)</Key>", page) != [LIVE_KEY.encode()]:
        raise BenchError(f"the list of {bucket} is wrong: {page!r}")
    return 1000 * seconds


def run_case(case: str, names: int, programs: Path, before: Path | None, work: Path) -> list[list[str]]:
    server, kind = Server(case, programs, work, None), case.removeprefix(UPGRADED)
    former = before if case != kind else None
    server.launch(former or programs)
    began = time.monotonic()
    server.fill(BUCKETS[kind], names)
    print(f"{case}: written and deleted in {time.monotonic() - began:.0f} s", file=sys.stderr)
    lines = []
    if former:
        lines.append(server.measure(f"{kind}, with BEFORE"))
        print(f"{case}: indexed within {server.upgrade(programs):.0f} s", file=sys.stderr)
    lines.append(server.measure(case))
    server.stop()
    server.launch(programs)
    lines.append(server.measure(f"{case}, after a restart"))
    server.stop()
    shutil.rmtree(server.folder)
    return lines


def main() -> None:
    if os.getpid() != 1:
        raise BenchError("run scripts/bench-deleted.sh, which makes the namespaces for this")
    programs, _, work = (Path(argument).resolve() for argument in sys.argv[1:4])
    before = Path(os.environ["BEFORE"]).resolve() if os.environ.get("BEFORE") else None
    known = [*BUCKETS, *(UPGRADED + kind for kind in BUCKETS if before)]
    cases = os.environ.get("CASES", "").split() or known
    names = os.environ.get("NAMES", "100000")
    if not set(cases) <= set(known):
        raise BenchError(f"CASES can name {', '.join(known)}. Those that begin with {UPGRADED} need BEFORE")
    if not names.isdecimal() or int(names) == 0:
        raise BenchError(f"NAMES must be a positive number, not {names!r}")
    output(["ip", "link", "set", "lo", "up"])
    output(["ip", "address", "add", f"{ADDRESS}/32", "dev", "lo"])
    lines = [line for case in cases for line in run_case(case, int(names), programs, before, work)]
    print(f"{int(names):,} deleted names, on {describe_machine()}.", "", table([HEADER, *lines]), sep="\n")


if __name__ == "__main__":
    try:
        main()
    except (BenchError, OSError, subprocess.TimeoutExpired) as error:
        sys.exit(f"error: {error}")
