"""A mirror that follows the soak's buckets into the standby cluster, whose dfsctl.toml is in STANDBY."""

import collections
import json
import os
import time
from datetime import datetime

from helpers import DFSCTL, dfsctl
from worker import fetch

STANDBY = os.environ["STANDBY"]
# The mirror stops if one pass would delete over half of a bucket's files. A worker has fewer than 60 slots.
# So with this many more files in its bucket it cannot provoke a stop.
BALLAST = 200
# After a pass that has failed, the mirror waits up to so many seconds for its next round.
ROUND_PAUSE = 30
# The codes of failures that no outage explains. The standby has no other writer.
FAULTS = {"conflict", "inconsistent", "integrity", "internal"}


class Mirror:
    def __init__(self, case, workers):
        self.buckets = [worker.bucket for worker in workers]
        for worker in workers:
            worker.add_ballast(BALLAST)
            # One that the mirror creates would keep every version for 30 days.
            dfsctl(f"bucket create {worker.bucket} --keep 0 --compression zstd --config", STANDBY)
        command = [DFSCTL, "--output=json", "mirror", *self.buckets, "--delete", "--follow", f"--to={STANDBY}"]
        command.append("--allow-short-retention")
        with open("mirror.passes", "wb") as passes, open("mirror.log", "wb") as log:
            self.process = case.start(*command, stdout=passes, stderr=log)
        self.passes, self.unread = case.enter_context(open("mirror.passes")), ""
        self.counts = collections.Counter()
        self.copied_at = self.synced_as_of = 0

    def __str__(self):
        return ", ".join(f"{count} {what}" for what, count in self.counts.items())

    def check(self):
        """No stop is right, because the source never goes back."""
        assert self.process.poll() is None, f"the mirror has ended with {self.process.returncode}"
        *lines, self.unread = (self.unread + self.passes.read()).split("\n")
        for report in map(json.loads, lines):
            codes = [failure["code"] for failure in report["failed"]]
            assert report["stopped"] == 0 and FAULTS.isdisjoint(codes), f"the mirror has stopped or failed: {report}"
            self.counts.update({what: report[what] for what in ["copied", "deleted", "full_passes"]})
            self.counts.update(codes)
            if report["copied"]:
                self.copied_at = time.monotonic()
            if report["synced_as_of"]:
                self.synced_as_of = datetime.fromisoformat(report["synced_as_of"].replace("Z", "+00:00")).timestamp()

    def is_synced(self, moment):
        """Whether it says that the standby has all changes from before this time."""
        self.check()
        return self.synced_as_of >= moment

    def verify(self):
        for bucket in self.buckets:
            source, copy = fetch(bucket), fetch(bucket, "--config", STANDBY)
            wrong = sorted(key for key in source | copy if source.get(key) != copy.get(key))
            assert not wrong, f"the mirror says that it is in sync, but {bucket} differs in {wrong[:10]}"
        print(f"mirror: the standby has equal content; {self}")
