"""A move from MinIO changes nobody's rights. A real MinIO is the judge.

Each seed draws buckets, users, groups, keys and policies. The same `mc` lines set up a new MinIO and a new
`dfsctl serve`, the scripted cluster. A second one, the imported cluster, takes over from MinIO by the steps of the
manual: with `--all --iam`, or for every fifth seed bucket by bucket. All three then get the same calls from users,
keys, sessions and an anonymous caller, in a plain, a versioned, a locked and two later buckets. Policies of users and
of buckets are edited between the calls. For each cluster:

1. It allows a call exactly if MinIO does. If one says that the key is missing, the other does not deny the call.
2. An allowed call has the same result: content, keys, tags, locks or the list of buckets.
3. Both have the same versions after the move, after each allowed write and at the end. The same objects are public.
4. REST and gRPC allow a user nothing that the cluster's S3 has denied.

differences.py has all the exceptions, and the fixed script of cases.py shows each. Other error codes are not compared,
and neither are headers. An error such as NoSuchTagSet or BucketAlreadyOwnedByYou counts as allowed. A call is skipped
if one server lacks its session, upload or version, or if its object already differs.

At the end the shortest script of each kind of fault is shrunk and printed. play.py explains its lines. Start it so:

    PYTHONPATH=chaos/python DFSCTL=$PWD/bin/test/dfsctl \\
        $(scripts/venv.sh chaos/s3/requirements.txt) -B chaos/policies/oracle.py

With the argument `cases` it plays the fixed script. Seeds run one at a time. Variables, beside CHAOS_SEEDS and
CHAOS_MINUTES of seeded.py:

    CHAOS_CLUSTERS        imported, scripted or both, with a comma. Default: both
    CHAOS_STEPS           calls of one seed. Default: 300
    CHAOS_SHRINK_SECONDS  for each kind. Default: 10. With 0, no script is shrunk or printed
    CHAOS_SHRINK_KINDS    a regular expression: only these kinds are shrunk and printed
    CHAOS_SCRIPT          a file with a printed script, which runs instead of seeds
    MINIO, MC             the programs. Default: the pinned ones, which scripts/programs.sh installs
"""

import os
import re
import signal
import sys
import time
from collections import Counter
from pathlib import Path
from random import Random

import cases
from draw_calls import Traffic
from draw_move import single_buckets, whole_server
from names import IMPORTED, SCRIPTED
from own_cluster import raise_loopback
from play import Fault, Outcome, play
from reduce import smallest
from seeded import seeds

CI_SEEDS = "0..20"
CLUSTERS = os.environ.get("CHAOS_CLUSTERS", f"{IMPORTED},{SCRIPTED}").split(",")
STEPS = int(os.environ.get("CHAOS_STEPS", "300"))
SHRINK_SECONDS = float(os.environ.get("CHAOS_SHRINK_SECONDS", "10"))


def script(seed: int) -> list[str]:
    move = (single_buckets if seed % 5 == 4 else whole_server)(Random(seed))
    return [*move.steps, "switch", *Traffic(move).steps(STEPS)]


def run_seed(seed: int) -> Outcome:
    began = time.monotonic()
    outcome = play(script(seed), CLUSTERS)
    verdict = f"FAILED with {len(outcome.faults)} kinds of fault" if outcome.faults else "ok"
    print(f"seed {seed}: {verdict} ({time.monotonic() - began:.0f} s)", flush=True)
    return outcome


def report(by_seed: dict[int, Fault]) -> None:
    seed, fault = min(by_seed.items(), key=lambda item: len(item[1].steps))
    is_chosen = SHRINK_SECONDS and re.search(os.environ.get("CHAOS_SHRINK_KINDS", ""), fault.kind)
    fault = smallest(fault, SHRINK_SECONDS) if is_chosen else fault
    print(f"\n{fault.kind}\n  {len(by_seed)} seeds: {list(by_seed)[:10]}")
    print(f"  seed {seed}, {' and '.join(fault.clusters)}: {fault.detail}")
    print("".join(f"    {step}\n" for step in fault.steps if is_chosen), end="", flush=True)


def replay(steps: list[str]) -> bool:
    outcome = play(steps, CLUSTERS)
    for fault in outcome.faults.values():
        print(f"FAILED: {fault.kind}\n  {' and '.join(fault.clusters)}: {fault.detail}")
    print_counts(outcome.counts)
    return bool(outcome.faults)


def print_counts(counts: Counter[str]) -> None:
    print("\ncalls: " + ", ".join(f"{count} {name}" for name, count in sorted(counts.items())))


def main() -> bool:
    """Returns whether it has found a fault."""
    if file := os.environ.get("CHAOS_SCRIPT"):
        return replay(cases.lines(Path(file).read_text()))
    if sys.argv[1:] == ["cases"]:
        return replay(cases.script())
    outcomes = {seed: run_seed(seed) for seed in seeds(CI_SEEDS)}
    kinds = sorted({kind for outcome in outcomes.values() for kind in outcome.faults})
    for kind in kinds:
        report({seed: outcome.faults[kind] for seed, outcome in outcomes.items() if kind in outcome.faults})
    print_counts(sum((outcome.counts for outcome in outcomes.values()), Counter[str]()))
    failed = sum(bool(outcome.faults) for outcome in outcomes.values())
    print(f"{len(outcomes)} seeds, {failed} failed, {len(kinds)} kinds of fault")
    return bool(kinds)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    raise_loopback()
    sys.exit(main())
