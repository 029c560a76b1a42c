"""A secret that was replaced here after a leak stays replaced. Another `import finish --all --iam` brought it back."""

from collections.abc import Callable

from calls import Call
from draw_move import ALL, EXPORT
from helpers import DFSCTL, result_of
from names import IMPORTED
from own_cluster import raise_loopback
from servers import Cluster, Server, own_servers, secret


def mc(server: Server, line: str) -> None:
    done = server.mc(line)
    assert done.returncode == 0, f"{line}: {done.stdout}{done.stderr}"


def finish(minio: Server, cluster: Cluster) -> list[str]:
    """Returns what is left out."""
    mc(minio, EXPORT)
    report = result_of(cluster.dfsctl(f"import finish {ALL} --yes --allow-incomplete"))
    return [remark["what"] for remark in report["left_out"]]


def check(first_program: str = DFSCTL, upgrade: Callable[[Cluster], None] = lambda _: None) -> None:
    """The first import and the replacement happen before `upgrade`."""
    with own_servers([IMPORTED], first_program) as (minio, [cluster]):

        def readers() -> list[str]:
            callers = ["ann", "ann:2", "ann:3", "anns", "bob", "bob:2"]
            return [caller for caller in callers if cluster.send(Call(caller, "GetObject", "plain", "x")).allowed]

        assert minio.send(Call("root", "CreateBucket", "plain")).allowed
        assert minio.send(Call("root", "PutObject", "plain", "x", {"body": "1"})).allowed
        for user in ("ann", "bob"):
            mc(minio, f"mc admin user add ALIAS {user} {secret(user)}")
            mc(minio, f"mc admin policy attach ALIAS readonly --user {user}")
        assert finish(minio, cluster) == [] and readers() == ["ann", "bob"]
        mc(cluster, f"mc admin user add ALIAS ann {secret('ann:2')}")
        upgrade(cluster)

        # Without a recorded origin, the run cannot tell which side has changed.
        conflicts = [] if first_program == DFSCTL else ["key ann"]
        left_out = finish(minio, cluster)
        assert (readers(), left_out) == (["ann:2", "bob"], conflicts), (readers(), left_out)

        # Whoever has the leaked secret can still use it at MinIO.
        mc(minio, f"mc admin user svcacct add ALIAS ann --access-key anns --secret-key {secret('anns')}")
        for caller in ("ann:3", "bob:2"):
            mc(minio, f"mc admin user add ALIAS {caller[:3]} {secret(caller)}")
        left_out = finish(minio, cluster)
        assert (readers(), left_out) == (["ann:2", "bob:2"], [*conflicts, "key anns"]), (readers(), left_out)


if __name__ == "__main__":
    raise_loopback()
    check()
