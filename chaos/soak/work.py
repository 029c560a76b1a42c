"""The users of the scenario `soak`: three buckets, a mount and a mirror. It needs root, and mount/ in PYTHONPATH.

It makes the file `working` when all have begun. They work until standard input ends, and then verify what they have
written. It ends at once if one of them finds a fault.
"""

import os
import re
import select
import signal
import sys
import time
import traceback
from pathlib import Path

from buckets import BucketWorker
from helpers import dfsctl
from mirrored import ROUND_PAUSE, Mirror
from mount_cases import Case, start_process, until
from mounted import TIMEOUT, MountWorker
from worker import FORK, HANGS

# By default, what is replaced or deleted takes space for a day.
KEEP = "--keep 20s"
PROGRESS_SECONDS = 60


class Users:
    def __init__(self, case):
        case.source = "dfs://mounted"
        dfsctl(f"bucket create mounted {KEEP}")
        # With a small cache, reads go to the nodes.
        flags = ["--timeout", str(TIMEOUT), "--cache-size", "4M", "--spool", Path("spool").absolute()]
        self.mount = case.mount("mount", *flags)
        mounted = MountWorker("mounted", self.mount)
        coded = BucketWorker("coded", f"{KEEP} --compression zstd --erasure 2+1 --versioning on")
        others = [BucketWorker("replicated", KEEP), BucketWorker("compressed", f"{KEEP} --compression zstd")]
        self.workers = [*others, coded, mounted]
        self.mirror = Mirror(case, [coded, mounted])
        for worker in self.workers:
            worker.fill()
        until("the mirror's first pass", lambda: self.mirror.is_synced(1), tolerated=())
        self.stop = FORK.Event()
        self.processes = {worker.bucket: start_process(worker.run, self.stop) for worker in self.workers}
        for process in self.processes.values():
            case.callback(process.terminate)

    def check(self):
        """Whether all workers have ended."""
        self.mirror.check()
        assert self.mount.process.poll() is None, f"the mount has ended with {self.mount.process.returncode}"
        failed = [bucket for bucket, process in self.processes.items() if process.exitcode]
        assert not failed, f"the workers of {failed} have failed: see above"
        return not any(process.is_alive() for process in self.processes.values())

    def print_progress(self):
        tallies = [f"{worker.bucket}: {worker.tally}" for worker in self.workers]
        print("; ".join([*tallies, f"mirror: {self.mirror}"]))

    def print_memory(self, when):
        pids = {"mount": self.mount.process.pid, "mirror": self.mirror.process.pid, "harness": os.getppid()}
        print(f"MiB resident {when}:", ", ".join(f"{name} {resident_mib(pid)}" for name, pid in pids.items()))

    def work(self):
        start = reported = time.monotonic()
        Path("working").touch()
        while not select.select([sys.stdin], [], [], 0.5)[0]:
            self.check()
            if time.monotonic() - reported >= PROGRESS_SECONDS:
                reported += PROGRESS_SECONDS
                self.print_progress()
        self.check()
        self.print_progress()
        self.assert_progress(time.monotonic() - max(30, (time.monotonic() - start) / 10))

    def assert_progress(self, since):
        """A user that got stuck would leave little to verify."""
        for worker in self.workers:
            tally = worker.tally
            assert min(tally.changed_at.value, tally.read_at.value) > since, f"{worker.bucket} is stuck: {tally}"
            assert tally.changes.value > tally.failures.value, f"{worker.bucket} has mostly failed: {tally}"
        assert self.mirror.copied_at > since - ROUND_PAUSE, f"the mirror is stuck: {self.mirror}"

    def verify(self):
        self.stop.set()
        until("the workers to verify their files", self.check, seconds=2 * HANGS, pause=0.5, tolerated=())
        ended = time.time()
        until("the mirror to catch up", lambda: self.mirror.is_synced(ended), pause=0.5, tolerated=())
        self.mirror.verify()
        self.print_memory("at the end")
        self.check()
        # It exits with 0 only if its spool is empty.
        self.mount.stop()


def resident_mib(pid):
    return int(re.search(r"VmRSS:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) // 1024


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    try:
        with Case("soak") as case:
            users = Users(case)
            users.print_memory("at the beginning")
            users.work()
            users.verify()
    except Exception:
        for log in sorted(Path().glob("*.log")):
            print(f"--- {log}\n{log.read_text(errors='replace')[-3000:]}")
        sys.exit(traceback.format_exc(limit=-4))


if __name__ == "__main__":
    main()
