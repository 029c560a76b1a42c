"""What the soak's workers share. Each is a process that alone writes one bucket, and so knows what that may hold."""

import collections
import hashlib
import itertools
import multiprocessing
import random
import shutil
import time
from pathlib import Path

from helpers import DFSCTL, checked, dfsctl
from mount_cases import MIB, SEED, until

FORK = multiprocessing.get_context("fork")
# Files in use. With the pause between steps, this bounds the disk space, and the deletes that the mirror sees.
SLOTS = 12
PAUSE = 0.5
# One step in so many sets its file aside, to be read at the end.
KEEP_ONE_IN = 50
MAX_KEPT = 64
# A command that takes longer hangs.
HANGS = 300
NOT_FOUND = 3
# The only exit code that an outage explains. An internal error has 1.
UNAVAILABLE = 6


def content(label, length, compresses=False):
    draw = random.Random(f"{SEED} {label}")
    return draw.randbytes(length // 2).hex().encode() if compresses else draw.randbytes(length)


def digest(data):
    """None stands for a file that does not exist."""
    return None if data is None else hashlib.sha256(data).hexdigest()


def fetch(bucket, *flags):
    """The digests of all files of a bucket, by key."""
    folder = Path(f"fetched-{bucket}")

    def get():
        shutil.rmtree(folder, ignore_errors=True)
        return dfsctl("get -r -T", f"dfs://{bucket}/", folder, *flags, timeout=HANGS)

    until(f"all files of {bucket} to be readable", get, pause=2)
    found = {str(path.relative_to(folder)): digest(path.read_bytes()) for path in folder.rglob("*") if path.is_file()}
    shutil.rmtree(folder)
    return found


class Tally:
    """Counts in memory that the worker shares with the main process."""

    def __init__(self):
        self.changes, self.reads, self.failures = (FORK.RawValue("q") for _ in range(3))
        self.changed_at, self.read_at = FORK.RawValue("d"), FORK.RawValue("d")

    def __str__(self):
        return f"{self.changes.value} changes, {self.reads.value} reads, {self.failures.value} failures"


class Worker:
    """A subclass has `create`, `read`, `change` and `verify`, which takes its own files out of those found."""

    # Inline, one chunk, and several. Compressed, 3 MiB are still enough to be coded.
    LENGTHS = [0, 1000, 16 * 1024, 100_000, 100_000, MIB, 3 * MIB, 9 * MIB]

    def __init__(self, bucket):
        self.bucket = bucket
        self.draw = random.Random(f"{SEED} {bucket}")
        self.serials = itertools.count()
        self.slots = [None] * SLOTS
        self.kept = []
        self.ballast = {}
        self.tally = Tally()
        self.outcomes = collections.Counter()

    def add_ballast(self, count):
        """Small files that never change."""
        folder = Path(f"ballast-{self.bucket}")
        folder.mkdir()
        for number in range(count):
            data = content(f"{self.bucket} ballast {number}", 100)
            (folder / str(number)).write_bytes(data)
            self.ballast[f"ballast/{number}"] = digest(data)
        dfsctl("put -r -T", folder, f"dfs://{self.bucket}/ballast")

    def fill(self):
        for slot in range(SLOTS):
            self.create(slot)

    def run(self, stop):
        while not stop.wait(PAUSE):
            self.step()
        self.settle()
        found = fetch(self.bucket)
        count = len(found)
        assert self.ballast == {key: found.pop(key, None) for key in self.ballast}, f"{self.bucket}: ballast differs"
        self.verify(found)
        assert not found, f"{self.bucket} has files that were deleted or never written: {list(found)[:10]}"
        print(f"{self.bucket}: {count} files are right; {dict(sorted(self.outcomes.items()))}")

    def step(self):
        """A file changes only after it was read, so an overwrite cannot hide a loss."""
        slot = self.draw.randrange(SLOTS)
        if self.kept and self.draw.randrange(10) == 0:
            self.read(self.draw.choice(self.kept))
        elif self.slots[slot] is None:
            self.create(slot)
        elif self.read(self.slots[slot]):
            if len(self.kept) < MAX_KEPT and self.draw.randrange(KEEP_ONE_IN) == 0:
                self.kept.append(self.slots[slot])
                self.slots[slot] = None
            else:
                self.change(slot)

    def settle(self):
        """Waits until the cluster has all that was written."""

    def files(self):
        return [file for file in self.slots + self.kept if file]

    def new_name(self):
        return f"file-{next(self.serials)}"

    def address(self, name):
        return f"dfs://{self.bucket}/{name}"

    def succeeded(self, what):
        self.outcomes[what] += 1
        tally = self.tally
        count, moment = (tally.reads, tally.read_at) if what == "read" else (tally.changes, tally.changed_at)
        count.value += 1
        moment.value = time.monotonic()

    def failed(self, what):
        self.outcomes[what] += 1
        self.tally.failures.value += 1

    def attempt(self, *words, also=()):
        """Runs dfsctl, which may fail as in an outage, or with one of the exit codes in `also`."""
        done = checked(DFSCTL, *words, code=None, timeout=HANGS)
        if done.returncode == UNAVAILABLE:
            self.failed(f"{words[0]}: exit {done.returncode}")
        else:
            assert done.returncode in (0, *also), f"{done.args}: exit {done.returncode}\n{done.stderr.decode()}"
        return done

    def cat(self, name, possible, *flags):
        """Whether the read has succeeded. Also one that fails must give no wrong byte."""
        done = self.attempt("cat", self.address(name), *flags, also=[NOT_FOUND])
        if done.returncode == UNAVAILABLE:
            is_right = not done.stdout or any(data and data.startswith(done.stdout) for data in possible)
        else:
            is_right = (None if done.returncode == NOT_FOUND else done.stdout) in possible
        lengths = [data if data is None else len(data) for data in possible]
        said = f"exit {done.returncode} after {len(done.stdout)} bytes: {done.stderr.decode()}"
        assert is_right, f"{done.args} gives none of its possible contents, whose lengths are {lengths}: {said}"
        return done.returncode != UNAVAILABLE
