"""The scenario serve-life: a seed draws the life of one machine that runs the real `dfsctl serve`.

Between puts, deletes and a `sync --watch`, a life meets slips (lifetime/slips.py). After each, an operator does only
what the programs print (lifetime/operator.py). These rules must hold:

1. An acknowledged file is *owed* while the machines' disks have a record of it, in a member or a backup, and its bytes:
   a replica, or k different shards of one code. An unplugged disk counts. Only the slip itself strikes a file off, so
   what the programs destroy afterwards is still owed. A part of a disk with a flipped byte counts for nothing. When the
   operator is done, every owed file can be read.
2. The operator can agree to two costs. A command that changes the history may drop the files that were named to them,
   and those put since the slip. A backup that they chose themselves owes only its own files. `end-recovery` excuses
   nothing.
3. If only a backup that the operator keeps has the record, the bytes must stay until they are asked whether one exists.
   They then restore it, after garbage collection has had its time, and its files are owed again.
4. The printed advice ends at a check without problems, unless no file is owed. Then each listed file can be read or is
   named by fsck. No read gives wrong bytes, and a deleted file returns only if metadata went back in time.
5. The sync never removes a content from its folder that no user has deleted or replaced, unless the server has it.
6. What `serve` says about the death of disks is tried at once, on copies (lifetime/promises.py).
7. Another server's disk is never changed. Two of three machines go on without the first, whatever is restored there.
8. The first start chooses an erasure code from five data disks on. A new default changes no existing bucket.

Seeds below 1000 have one to four disks and small files, and try only the promises about one disk. Higher seeds also
have files that are large enough for shards, set the default up or down, and add data disks and metadata disks. Their
last digit gives the disks of the first start:

    1, 2, 3   five, six or seven data disks
    4, 5      one to four data disks, and one or two metadata disks
    6, 7      five to seven data disks, and one or two metadata disks
    8, 9, 0   one to four data disks

A seed fixes the slips, but not the timing. Variables:

    CHAOS_SEEDS     7, or 7,9, or 0..20. Default: the seeds of CI, and three more with CHAOS_FULL
    CHAOS_MINUTES   new seeds for so long
    CHAOS_JOBS      so many lives at once, each in its own namespaces

A life that fails leaves its logs in the folder life-SEED.
"""

import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

from helpers import DFSCTL
from seeded import run_seeds

CI_SEEDS = "32,35"
# Two members from before a restore outvote the third (1005). Two disks are swapped for empty ones at once (1024).
# Two members from before a metadata disk was added outvote it (669518411).
FULL_SEEDS = f"{CI_SEEDS},1005,1024,669518411"
LIMIT_SECONDS = 900


def live(seed: int) -> None:
    """As the first process of its namespaces."""
    from lifetime.server import ROOT, SETTINGS
    from lifetime.story import Life

    os.environ.update(SETTINGS | ROOT)
    sys.exit(" | ".join(Life(seed).broken_promises()) or None)


def run_seed(seed: int) -> bool:
    folder, script, began = Path(f"life-{seed}").absolute(), Path(__file__).absolute(), time.monotonic()
    folder.mkdir()
    variables = os.environ | {
        "HOME": str(folder / "home"),
        "PATH": f"{Path(DFSCTL).parent}:{os.environ['PATH']}",
        "PYTHONPATH": f"{script.parent}:{os.environ['PYTHONPATH']}",
    }
    command = ["timeout", "-s", "KILL", str(LIMIT_SECONDS), "unshare", "--net", "--pid", "--kill-child", "--mount-proc"]
    command += [sys.executable, str(script), str(seed)]
    done = subprocess.run(command, cwd=folder, env=variables, stderr=subprocess.PIPE, text=True)
    if done.returncode == 0:
        print(f"ok: seed {seed} ({time.monotonic() - began:.0f} s)", flush=True)
        shutil.rmtree(folder)
        return True
    history = "; ".join(line[6:].strip() for line in (folder / "history.log").read_text().splitlines())
    print(f"FAILED: seed {seed}: {history} => {done.stderr.strip() or 'the life does not end'}", flush=True)
    return False


def main() -> None:
    outcomes = run_seeds(run_seed, FULL_SEEDS if os.environ.get("CHAOS_FULL") == "1" else CI_SEEDS)
    print(f"{len(outcomes)} lives, {outcomes.count(False)} failed")
    sys.exit(not all(outcomes))


if __name__ == "__main__":
    live(int(sys.argv[1])) if sys.argv[1:] else main()
