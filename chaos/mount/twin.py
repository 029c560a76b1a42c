"""Mount against disk: two mounts and dfsctl take seeded steps, one at a time, and a local folder repeats each.

On the disk a put is a create and a rename. Each written block has a token of its own. A seed has a new bucket: default,
versioned, without a trash, or with a policy on a prefix or on a tag. Results must equal the disk's, and:

1. No descriptor or directory shows or changes another inode of the disk.
2. No st_ino ever stands for two files, or for two folders with markers.
3. Each write that the disk keeps is in its file or in a conflict copy, with no wider mode. A copy needs a race.
4. On a file that has its name, a lock is refused exactly where the disk refuses it.

These are all the leniencies:

- A handle is *behind* once another client has written, replaced or deleted its file, or had a draft of it at the open.
  It may give ESTALE, or any content of that file since the open. A mount's first lock ends that. A rename or a chmod by
  another client does not put it behind.
- A file is *contested* once a handle that is behind changes it or has a draft, or its mount stops with a draft. Calls
  on it may give ESTALE, and any of its own tokens. After the last commit rule 3 is checked, and the disk takes the
  content that has won. Conflict copies are then deleted, and the loser's handles are closed. Contested appends that a
  later edit may have overwritten are not owed.
- A chmod waits in the draft of its mount, and begins one while the file's creator has it open and empty, which it is
  until another mount's first write is committed. If two mounts change the file meanwhile, each mode that it has had is
  right. If the draft loses, its mode goes to the conflict copy, and the file keeps that of its committed content.
- A held directory may give ESTALE once another client has renamed or removed it. If it or a folder around it has no
  marker, any change of names by another client is enough. Such a folder goes when dfsctl takes its last file.
- A file without a name may give ESTALE if the bucket has no trash, or that was emptied. Its locks may fail or not.
- A lock may be refused while a file that a put has replaced under that name is still locked.
- Attributes and listings may lag by CHAOS_LAG_SECONDS (default: 2), and a lock may outlast its close by as much. A
  directory is held only after a lookup in it, because the kernel may have an old one under that name. A chmod waits as
  long while its path still leads to an open file that another client has renamed.
- A new file is synced before another client uses its name or removes its folder, and in a folder without a marker at
  once. Until then the listings of others may lack it. A handle whose last change is a truncation syncs before it
  closes.
- A mkdir or a symlink may give ESTALE once, and is then repeated. The kernel may have an old folder under its path.
- A copy_file_range from a handle that may give ESTALE is left out, and so is what dfsctl would refuse or merge.
- A mount reads the change feed before each step that follows one of another client, until it gets the step `hurry`.

A script ends where the mounts and the disk diverge, and the seed's other steps go to a new one in another folder. At
the end the shortest script of each kind of fault is shrunk. A seed fixes the steps, but not the timing. Variables,
beside those of seeded.py:

    CHAOS_STEPS           of one seed. Default: 300
    CHAOS_WITHOUT         verbs of twins/scripts.py that are left out, such as flock,hurry
    CHAOS_SHRINK_SECONDS  for each kind. Default: 20
    CHAOS_SHRINK_KINDS    a regular expression: only these kinds are shrunk
    CHAOS_SCRIPT          runs printed scripts instead of seeds, one on each line
    CHAOS_LOCAL           1: a local folder stands in for both mounts, which tests the oracle
"""

import contextlib
import os
import random
import re
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from own_cluster import own_cluster
from seeded import jobs, run_seeds, shrink
from twins.clients import BUCKETS, Clients, LocalClients
from twins.names import Twin
from twins.scripts import Script

CI_SEEDS = "0..5"
STEPS = int(os.environ.get("CHAOS_STEPS", "300"))
SHRINK_SECONDS = float(os.environ.get("CHAOS_SHRINK_SECONDS", "20"))
connect = LocalClients if os.environ.get("CHAOS_LOCAL") else Clients


@dataclass
class Fault:
    kind: str
    detail: str
    bucket: str
    steps: list
    # Those that have neither failed nor lacked their handle, and the last.
    acting: list
    seed: int = 0

    def __str__(self):
        return f"{self.kind}: {self.detail}\n    {self.bucket}: {'; '.join(self.steps)}"


def play(clients, steps_of):
    """Returns the first fault of each kind, and the number of steps."""
    twin, taken, acting, faults = Twin(clients), [], [], {}
    try:
        for line in steps_of(twin):
            taken.append(line)
            goes_on = twin.take(line)
            for kind in twin.faults.keys() - faults.keys():
                faults[kind] = Fault(kind, twin.faults[kind], clients.kind, list(taken), [*acting, line])
            acting += [line] * twin.has_acted
            if not goes_on:
                break
    except Exception as error:
        # A command that fails, or a call that hangs.
        kind = f"{twin.client} {twin.verb} ends in {type(error).__name__}"
        faults[kind] = Fault(kind, str(error), clients.kind, taken, acting + taken[-1:])
    finally:
        twin.end()
    return faults, len(taken)


def run_seed(seed):
    bucket, began, faults, left = list(BUCKETS)[seed % len(BUCKETS)], time.monotonic(), [], STEPS
    with connect(bucket) as clients:
        for number in range(STEPS):
            draw = random.Random(f"{seed} {number}")
            count = min(left, draw.choice([30, 50, 80]))
            found, taken = play(clients, lambda twin, draw=draw, count=count: Script(draw, twin).steps(count))
            faults += found.values()
            if (left := left - min(taken, count)) <= 0:
                break
    for fault in faults:
        fault.seed = seed
    kinds = "".join(f"\n    {kind}" for kind in sorted({fault.kind for fault in faults}))
    print(f"{'FAILED' if faults else 'ok'}: seed {seed}, {bucket} ({time.monotonic() - began:.0f} s){kinds}")
    return faults


def shrunk(fault):
    best = fault

    def still_fails(steps):
        nonlocal best
        found = play(clients, lambda _: steps)[0].get(fault.kind)
        best = found or best
        return bool(found)

    if SHRINK_SECONDS and re.search(os.environ.get("CHAOS_SHRINK_KINDS", ""), fault.kind):
        with connect(fault.bucket) as clients:
            changes = [line for line in fault.acting[:-1] if line.split()[1] not in ("read", "cat")]
            if not still_fails(changes + fault.steps[-1:]):
                still_fails(fault.acting)
            shrink(best.steps, still_fails, SHRINK_SECONDS)
    return best


def report(faults):
    """Prefers a script without `hurry`, which does not depend on timing."""
    fault = shrunk(min(faults, key=lambda fault: ("a hurry" in fault.steps, len(fault.acting))))
    print(f"\n{fault}\n    seeds {sorted({fault.seed for fault in faults})[:10]}, {len(faults)} times")


def replay(line):
    bucket, _, steps = line.strip().partition(": ")
    with connect(bucket) as clients:
        faults = play(clients, lambda _: steps.split("; "))[0].values()
    print("\n".join(f"FAILED: {fault}" for fault in faults) or f"ok: {line.strip()}")
    return faults


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    os.umask(0o022)
    if scripts := os.environ.get("CHAOS_SCRIPT"):
        sys.exit(any([replay(line) for line in scripts.strip().splitlines()]))
    outcomes, by_kind = run_seeds(run_seed, CI_SEEDS), {}
    for fault in [fault for faults in outcomes for fault in faults]:
        by_kind.setdefault(fault.kind, []).append(fault)
    with ThreadPoolExecutor(jobs()) as pool:
        list(pool.map(report, [by_kind[kind] for kind in sorted(by_kind)]))
    print(f"\n{len(outcomes)} seeds, {sum(map(bool, outcomes))} failed, {len(by_kind)} kinds of fault")
    sys.exit(bool(by_kind))


if __name__ == "__main__":
    with contextlib.nullcontext() if connect is LocalClients else own_cluster():
        main()
