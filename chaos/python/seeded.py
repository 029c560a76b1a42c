"""What the seeded scenarios share: which seeds run, and how a failing run is shrunk. Variables:

    CHAOS_SEEDS     7, or 7,9, or 0..20. Default: the seeds of CI
    CHAOS_MINUTES   new seeds for so long
    CHAOS_JOBS      so many seeds at once
"""

import itertools
import os
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

Outcome = TypeVar("Outcome")
Step = TypeVar("Step")


def seeds(default: str) -> Iterator[int]:
    if "CHAOS_MINUTES" in os.environ:
        end = time.monotonic() + 60 * float(os.environ["CHAOS_MINUTES"])
        yield from itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(random.randrange(10**9)))
        return
    for part in os.environ.get("CHAOS_SEEDS", default).split(","):
        first, _, end = part.partition("..")
        yield from range(int(first), int(end or int(first) + 1))


def jobs() -> int:
    return int(os.environ.get("CHAOS_JOBS", "1"))


def run_seeds(run_seed: Callable[[int], Outcome], default: str) -> list[Outcome]:
    """Each job is a thread."""
    source, lock = seeds(default), threading.Lock()

    def take() -> int | None:
        with lock:
            return next(source, None)

    with ThreadPoolExecutor(jobs()) as pool:
        runs = [pool.submit(lambda: [run_seed(seed) for seed in iter(take, None)]) for _ in range(jobs())]
    return [outcome for run in runs for outcome in run.result()]


def shrink(steps: list[Step], still_fails: Callable[[list[Step]], bool], seconds: float) -> list[Step]:
    """Delta debugging: drops ever smaller spans, until no single step can go or the time is up."""
    end, span = time.monotonic() + seconds, max(len(steps) // 2, 1)
    while True:
        count = len(steps)
        # From the back, because later steps depend on earlier ones.
        for stop in range(count, 0, -span):
            if time.monotonic() > end:
                return steps
            fewer = steps[: max(stop - span, 0)] + steps[stop:]
            if fewer and still_fails(fewer):
                steps = fewer
        if span == 1 and len(steps) == count:
            return steps
        span = max(min(span, len(steps)) // 2, 1)
