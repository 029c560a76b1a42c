"""Programs that take locks. Each is a process of its own, because fcntl's locks belong to a process, and because a
process that has a file of a frozen mount open cannot start another.
"""

import contextlib
import errno
import fcntl
import os
import pickle
import select
import struct
import subprocess
import sys
from pathlib import Path

from mount_cases import PATIENCE, error_of, until

SHARED, EXCLUSIVE, UNLOCK = fcntl.LOCK_SH, fcntl.LOCK_EX, fcntl.LOCK_UN
# struct flock: type, whence, start, length and pid.
RANGE = struct.Struct("hhqqi4x")


class Program:
    """A process that calls the functions that it is sent, one at a time."""

    def __init__(self, case):
        command = [sys.executable, "-B", "-c", "import locking; locking.serve()"]
        self.process = case.start(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=Path(__file__).parent)

    def __call__(self, action, *arguments):
        return self.begin(action, *arguments).result()

    def begin(self, action, *arguments):
        pickle.dump((action, arguments), self.process.stdin)
        self.process.stdin.flush()
        return self

    def is_done(self, seconds=0):
        return bool(select.select([self.process.stdout], [], [], seconds)[0])

    def result(self, seconds=PATIENCE):
        assert self.is_done(seconds), f"a call has not returned after {seconds} s"
        value, error = pickle.load(self.process.stdout)
        if error:
            raise error
        return value

    def open(self, path, flags=os.O_RDWR):
        return self(os.open, path, flags, 0o644)

    def hold(self, path, mode=EXCLUSIVE, flags=os.O_RDWR):
        """Returns a descriptor that has this flock."""
        file = self.open(path, flags)
        self(fcntl.flock, file, mode)
        return file


def serve():
    with contextlib.suppress(EOFError):
        while True:
            action, arguments = pickle.load(sys.stdin.buffer)
            try:
                outcome = action(*arguments), None
            except Exception as error:
                outcome = None, error
            pickle.dump(outcome, sys.stdout.buffer)
            sys.stdout.buffer.flush()


def is_granted(lock, *arguments):
    error = error_of(lock, *arguments)
    assert error in (0, errno.EAGAIN), f"a lock has failed with {errno.errorcode[error]}"
    return not error


def is_free(path, mode=EXCLUSIVE):
    """Whether `flock -n` succeeds. It unlocks before it closes, because the kernel does not wait for a release."""
    with path.open("rb") as file:
        if granted := is_granted(fcntl.flock, file, mode | fcntl.LOCK_NB):
            fcntl.flock(file, UNLOCK)
        return granted


def until_free(path, seconds=30):
    """By default less than a lease, whose end frees any lock."""
    until(f"the lock of {path.name}", lambda: is_free(path), seconds=seconds, tolerated=())


def try_range(file, mode, start, length):
    return is_granted(fcntl.lockf, file, mode | fcntl.LOCK_NB, length, start)


def obstacle(file, kind, start, length):
    """F_GETLK: the type, start, length and pid of a lock that is in the way, or None."""
    found = RANGE.unpack(fcntl.fcntl(file, fcntl.F_GETLK, RANGE.pack(kind, os.SEEK_SET, start, length, 0)))
    return None if found[0] == fcntl.F_UNLCK else (found[0], *found[2:])


def add_one(file):
    os.pwrite(file, b"%d" % (int(os.pread(file, 100, 0)) + 1), 0)


def count(path, times, lock=fcntl.flock):
    """Opens the counter for each step, and its close unlocks."""
    for _ in range(times):
        with path.open("r+b", buffering=0) as file:
            lock(file, EXCLUSIVE)
            add_one(file.fileno())


def count_while_open(path, times, lock=fcntl.flock):
    with path.open("r+b", buffering=0) as file:
        for _ in range(times):
            lock(file, EXCLUSIVE)
            add_one(file.fileno())
            lock(file, UNLOCK)


def count_on_all(case, paths, times, lock=fcntl.flock):
    """Two programs for each path count at once, one in each way. Returns how far."""
    ways = [count, count_while_open]
    programs = [Program(case).begin(way, path, times, lock) for path in paths for way in ways]
    for program in programs:
        program.result(PATIENCE + 5 * times)
    return len(programs) * times
