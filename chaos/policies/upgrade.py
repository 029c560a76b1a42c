"""A cluster into which a former release has imported MinIO keeps its rights. CHAOS_FORMER_PROGRAMS has that release.

Each seed's callers try to read, write, delete and list everywhere. The decisions must stay the same with the new
programs, and at the highest feature level. Another `import finish` may change one only to that of MinIO, or
allow a user what MinIO allows anonymous callers, as the guide says.
It converts an import of 1.0.0-rc.1 only with a flag.
"""

import os
import sys
from dataclasses import replace
from itertools import product
from pathlib import Path
from random import Random

import replaced_secret
from calls import Call
from draw_move import FINISH_ALL, whole_server
from helpers import DFSCTL, checked, result_of, until
from judge import Judge
from names import BUCKETS, FOLDERS, IMPORTED
from own_cluster import raise_loopback
from play import Player
from seeded import seeds
from servers import Cluster, Server, own_servers

FORMER = str(Path(os.environ["CHAOS_FORMER_PROGRAMS"], "dfsctl").resolve())


def probes(callers: list[str]) -> list[Call]:
    """None of them changes an object that another one reads."""
    calls = []
    for caller, bucket, folder in product([*callers, "anonymous"], BUCKETS, FOLDERS):
        calls.append(Call(caller, "GetObject", bucket, f"{folder}x"))
        calls.append(Call(caller, "PutObject", bucket, f"{folder}new", {"body": "1"}))
        calls.append(Call(caller, "DeleteObject", bucket, f"{folder}new"))
        calls.append(Call(caller, "ListObjectsV2", bucket, folder))
    return calls


def allowed(server: Server, calls: list[Call]) -> set[str]:
    return {str(call) for call in calls if server.send(call).allowed}


def raise_level(cluster: Cluster) -> None:
    def is_highest() -> bool:
        cluster.dfsctl("cluster feature-level raise --yes", code=None)
        levels = result_of(cluster.dfsctl("cluster feature-level"))
        return bool(levels["feature_level"] == levels["feature_level_supported"])

    until("the highest feature level", is_highest)


def upgrade(cluster: Cluster) -> None:
    cluster.restart(DFSCTL)
    raise_level(cluster)


def run_seed(seed: int) -> None:
    move = whole_server(Random(seed))
    calls = probes(move.callers)
    with own_servers([IMPORTED], FORMER) as (minio, [cluster]):
        player = Player(Judge(minio, [cluster], lambda *fault: sys.exit(str(fault))))
        for step in move.steps:
            player.take(step)
        before = allowed(cluster, calls)
        assert 0 < len(before) < len(calls)

        cluster.restart(DFSCTL)
        assert not (changed := before ^ allowed(cluster, calls)), f"changed by the new programs: {changed}"
        raise_level(cluster)
        assert not (changed := before ^ allowed(cluster, calls)), f"changed by the feature level: {changed}"

        if not result_of(cluster.dfsctl("policy ls"))["policies"]:
            refusal = cluster.dfsctl(FINISH_ALL.removeprefix("dfsctl "), code=1)
            assert "--allow-wider-rights" in refusal.stdout + refusal.stderr, refusal
            assert not (changed := before ^ allowed(cluster, calls)), f"changed by a refused finish: {changed}"
            player.take(f"{FINISH_ALL} --allow-wider-rights")
        else:
            player.take(FINISH_ALL)
        after, at_minio = allowed(cluster, calls), allowed(minio, calls)
        public = {str(call) for call in calls if str(replace(call, caller="anonymous")) in at_minio}
        changed = (before ^ after) & (after ^ at_minio) - (after & public)
        assert not changed, f"changed by another finish: {changed}"
    print(f"seed {seed}: {len(before)} of {len(calls)} calls stay allowed. A finish changes {len(before ^ after)}")


if __name__ == "__main__":
    if "--iam" not in checked(FORMER, "import", "--help", code=None, text=True).stdout:
        print("  that release imports no users")
        sys.exit()
    raise_loopback()
    for seed in seeds("0..2"):
        run_seed(seed)
    # Releases without IAM policies have no `mc admin` either.
    if checked(FORMER, "policy", "--help", code=None).returncode == 0:
        replaced_secret.check(FORMER, upgrade)
