"""A cluster for a script that is started by hand."""

import contextlib
import os
import signal
import sys
import tempfile
from pathlib import Path

from helpers import dfsctl, run


@contextlib.contextmanager
def own_cluster(gateways=0, **settings):
    """Starts a development cluster with one member and enters an empty directory, unless DFSCTL_CONFIG names a cluster.

    The settings are variables for its servers.
    """
    if "DFSCTL_CONFIG" in os.environ:
        yield
        return
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    raise_loopback()
    with tempfile.TemporaryDirectory(prefix="chaos-", ignore_cleanup_errors=True) as folder:
        top, before = Path(folder), Path.cwd()
        os.environ.update(DFSCTL_CONFIG=str(top / "cluster/dfsctl.toml"), XDG_STATE_HOME=str(top / "state"))
        (top / "work").mkdir()
        try:
            up = f"dev up --detach --metadata 1 --gateways {gateways} --data-dir"
            dfsctl(up, top / "cluster", env=os.environ | settings)
            os.chdir(top / "work")
            yield
        finally:
            os.chdir(before)
            dfsctl("dev down", code=None)


def raise_loopback():
    """A new network namespace has its loopback interface down."""
    if b",UP" not in run("ip", "link", "show", "lo"):
        run("ip", "link", "set", "lo", "up")
