"""Puts and gets of several sizes against a `dfsctl serve`, and a record of what it has acknowledged, and when."""

import itertools
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from helpers import until
from served import BUCKET, S3_ERRORS, Ledger

MIB = 1 << 20
# In the metadata; too small for a stripe; one stripe; two stripes and a small last chunk.
SIZES = (100, 60_000, MIB + 12_345, 8 * MIB + 70_000)
WRITERS = 2
PAUSE = 0.15


class Put(NamedTuple):
    key: str
    size: int
    # Unix time.
    acknowledged: float


def content(key: str, size: int) -> bytes:
    return random.Random(key).randbytes(size)


class Traffic:
    """Requests may fail while it runs. Wrong bytes always end the scenario."""

    def __init__(self, disk: Path) -> None:
        self.s3 = Ledger(disk).s3
        self.puts: list[Put] = []
        self.gets = self.failures = 0
        self.numbers = itertools.count()

    def put(self) -> None:
        number = next(self.numbers)
        key, size = f"f{number}", SIZES[number % len(SIZES)]
        self.s3.put_object(Bucket=BUCKET, Key=key, Body=content(key, size))
        self.puts.append(Put(key, size, time.time()))

    def get(self, put: Put) -> None:
        body = self.s3.get_object(Bucket=BUCKET, Key=put.key)["Body"].read()
        assert body == content(put.key, put.size), f"{put.key} is read with bytes that were never written"
        self.gets += 1

    def get_any(self) -> None:
        if self.puts:
            self.get(random.choice(self.puts))

    @contextmanager
    def running(self) -> Iterator[None]:
        done = threading.Event()

        def repeat(request: Callable[[], None]) -> None:
            while not done.wait(PAUSE):
                try:
                    request()
                except S3_ERRORS:
                    self.failures += 1

        with ThreadPoolExecutor(WRITERS + 1) as pool:
            clients = [pool.submit(repeat, request) for request in [self.put] * WRITERS + [self.get_any]]
            try:
                yield
            finally:
                done.set()
        for client in clients:
            client.result()

    def goes_on(self) -> None:
        """Until puts of every size have been acknowledged, which began after this call."""
        first, gets = next(self.numbers), self.gets

        def has_served() -> bool:
            sizes = {put.size for put in self.puts if int(put.key[1:]) > first}
            return len(sizes) == len(SIZES) and self.gets > gets

        until("a get, and a put of each size", has_served)

    def unlisted(self) -> list[Put]:
        puts = list(self.puts)
        pages = self.s3.get_paginator("list_objects_v2").paginate(Bucket=BUCKET)
        listed = {one["Key"] for page in pages for one in page.get("Contents", [])}
        return [put for put in puts if put.key not in listed]

    def verify(self) -> None:
        """Each acknowledged file, at the first attempt."""
        unread = list(self.puts)
        for put in list(unread):
            with suppress(*S3_ERRORS):
                self.get(put)
                unread.remove(put)
        assert not unread, f"{len(unread)} of {len(self.puts)} acknowledged files cannot be read: {unread[:3]}"
