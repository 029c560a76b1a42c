"""Who reads which bytes: an owner, a writer, an editor and a viewer take seeded steps in a new bucket, one at a time.

They use dfsctl, S3, a mount, and the console's modules under Node. The content of each write is a token of its own.
After each step the users and an anonymous caller try the keys and versions, and the links and CIDs are tried too.

1. A reader gains a token only if it is written or moved where they may read, if its place is shared with them, or if a
   question names them. Undo, a restore and a save of a draft give none by themselves. Revoking takes all. A CID is
   served while a publication reaches it and its version is kept, and no longer. Only a new put publishes itself.
2. A token vanishes only if a step deletes or overwrites its file by name, or restores to a time before it was written.
   Emptying the trash takes no version of a live file.
3. A conflict copy, the result of `sed -i.bak`, and what a write-only user syncs over a draft are drafts. That user
   reads nothing, and a key for one folder reads nothing beyond it.

These are all the leniencies:

- The owner's list of grants and links says where a reader may read. Only sharing, a move and Undo may add to it. A
  share that ends too early is no fault, and neither is a step that is refused or does nothing.
- A reader may regain a token that they or the public have read before, unless a revocation took their last share. An
  editor with any share may keep such versions. What the public reads is reported only for the public.
- A move needs no question. The question of dfsctl is its refusal, and that of the console is its dialogs. It
  names a user by name, a link by id or path, and all readers by a word such as public or everyone. To a caller
  other than the owner, a count such as "2 more" names all readers. Lines with the word "ended" name no reader.
- A restore to a time may take a file that came later by a restore or Undo, and with versioning also by a move.
- A file that a move replaces, or that comes back from the trash, has no earlier versions to protect. A purge may take
  all that is stored under its folder. Where the trash lasts a second or less, only current content is protected.
- A CID may outlast its end by 1.2 s. It is not owed once its file has been deleted or replaced by a move, and may come
  back with the file. Of several files with one token, any counts as its file. A folder's listing is never owed, and
  must end only if it is unpublished or its files are purged. A restore overwrites a live file like a put, so the CID
  of the content that it replaces may go on until that file is deleted.
- Unpublishing a path must end only what was published under just that path and has not moved. It may end what overlaps
  the path or has moved. Unpublishing a folder may end the publications of its single files, and unpublishing a file
  may end its CID in a folder, of which nothing is owed then.
- A user tries a key again only if its versions or a share have changed, and an ended link is tried once. At the end of
  a script all is tried again. A mount lasts for one edit, and the state in the middle of a step is not examined.

A seed has one kind of bucket, and a new bucket for each 20 steps. At the end the shortest script of each kind of fault
is shrunk. It needs root, FUSE, Node and boto3. DFSCTL_CONFIG, if it is set, must name a development cluster with a
gateway. Variables, beside those of seeded.py:

    CHAOS_STEPS           of one seed. Default: 300
    CHAOS_WITHOUT         verbs of audience/scripts.py that are left out, such as save,rewind
    CHAOS_SHRINK_SECONDS  for each kind. Default: 10
    CHAOS_SHRINK_KINDS    a regular expression: only these kinds are shrunk
    CHAOS_SCRIPT          runs printed scripts instead of seeds, one on each line
"""

import os
import random
import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from audience.bucket import BUCKETS
from audience.rules import Judge
from audience.scripts import Script
from audience.users import Users
from own_cluster import own_cluster
from seeded import jobs, run_seeds, shrink

CI_SEEDS = f"0..{len(BUCKETS)}"
STEPS = int(os.environ.get("CHAOS_STEPS", "300"))
SCRIPT_STEPS = 20
SHRINK_SECONDS = float(os.environ.get("CHAOS_SHRINK_SECONDS", "10"))


@dataclass
class Fault:
    kind: str
    detail: str
    bucket: str
    steps: list
    seed: int = 0

    def __str__(self):
        return f"{self.kind}: {self.detail}\n    {self.bucket}: {'; '.join(self.steps)}"


def play(users, bucket, steps_of):
    """Returns the first fault of each kind. A script goes on after a fault, because each step is judged by itself."""
    judge, taken, faults = Judge(users, bucket), [], {}

    def collect():
        for kind in judge.faults.keys() - faults.keys():
            faults[kind] = Fault(kind, judge.faults[kind], bucket, list(taken))

    try:
        for line in steps_of(judge):
            taken.append(line)
            judge.take(line)
            collect()
        judge.end()
    except Exception as error:
        judge.faults[f"{taken[-1].split()[1]} ends in {type(error).__name__}"] = str(error)
    collect()
    return faults


def run_seed(users, seed):
    bucket, began, faults = list(BUCKETS)[seed % len(BUCKETS)], time.monotonic(), []
    for first in range(0, STEPS, SCRIPT_STEPS):
        draw, count = random.Random(f"{seed} {first}"), min(SCRIPT_STEPS, STEPS - first)
        faults += play(users, bucket, lambda judge, draw=draw, count=count: Script(draw, judge).steps(count)).values()
    for fault in faults:
        fault.seed = seed
    kinds = "".join(f"\n    {kind}" for kind in sorted({fault.kind for fault in faults}))
    print(f"{'FAILED' if faults else 'ok'}: seed {seed}, {bucket} ({time.monotonic() - began:.0f} s){kinds}")
    return faults


def report(users, faults):
    best = min(faults, key=lambda fault: len(fault.steps))

    def still_fails(steps):
        nonlocal best
        found = play(users, best.bucket, lambda _: steps).get(best.kind)
        best = found or best
        return bool(found)

    if SHRINK_SECONDS and re.search(os.environ.get("CHAOS_SHRINK_KINDS", ""), best.kind):
        shrink(best.steps, still_fails, SHRINK_SECONDS)
    print(f"\n{best}\n    seeds {sorted({fault.seed for fault in faults})[:10]}, {len(faults)} times")


def replay(users, line):
    bucket, _, steps = line.strip().partition(": ")
    faults = play(users, bucket, lambda _: steps.split("; ")).values()
    print("\n".join(f"FAILED: {fault}" for fault in faults) or f"ok: {line.strip()}")
    return faults


def main():
    users = Users()
    if scripts := os.environ.get("CHAOS_SCRIPT"):
        sys.exit(any([replay(users, line) for line in scripts.strip().splitlines()]))
    outcomes, by_kind = run_seeds(lambda seed: run_seed(users, seed), CI_SEEDS), {}
    for fault in [fault for faults in outcomes for fault in faults]:
        by_kind.setdefault(fault.kind, []).append(fault)
    with ThreadPoolExecutor(jobs()) as pool:
        list(pool.map(lambda kind: report(users, by_kind[kind]), sorted(by_kind)))
    print(f"\n{len(outcomes)} seeds, {sum(map(bool, outcomes))} failed, {len(by_kind)} kinds of fault")
    sys.exit(bool(by_kind))


if __name__ == "__main__":
    with own_cluster(gateways=1, DFS_TRASH_PERIOD_MS="1000"):
        main()
