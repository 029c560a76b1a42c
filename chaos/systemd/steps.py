"""steps.py FOLDER SEED STEP...: the part of walk.py that runs inside the site."""

import sys
import time
import traceback
from pathlib import Path

import disaster
import mounting
import one_machine
import upkeep
from cluster import Cluster
from machines import Site


def main(folder, seed, *steps):
    cluster = Cluster(Site(Path(folder)), int(seed))
    functions = vars(one_machine) | vars(upkeep) | vars(mounting) | vars(disaster)
    for step in steps:
        started = time.monotonic()
        try:
            functions[step.replace("-", "_")](cluster)
        except Exception:
            print(cluster.logs(), traceback.format_exc(), f"the step {step} failed", sep="\n", file=sys.stderr)
            return 1
        print(f"{step}: {time.monotonic() - started:.0f} s")
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
