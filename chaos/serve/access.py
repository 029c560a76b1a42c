"""What keys.py and proxies.py share: one `dfsctl serve` in the working folder, its clients, and a certificate."""

import json
import os
import random
import socket
import subprocess
from contextlib import contextmanager
from pathlib import Path

from helpers import DFSCTL, run, until

DISK = Path("a disk").absolute()
S3_ENV = DISK / "metadata/s3.env"
LOG = Path("serve.log")
os.environ["DFSCTL_CONFIG"] = str(DISK / "metadata/dfsctl.toml")


def free_ports():
    """Below those that the kernel hands out, so that they stay free between two starts.

    They are also away from other listeners, near which a stopped server of another scenario may have its port.
    """
    for port in random.sample(range(10000, 20000), 1000):
        try:
            for near in range(port - 50, port + 50):
                socket.create_server(("127.0.0.1", near)).close()
        except OSError:
            continue
        yield port


PORTS = dict(zip(["s3", "console", "web", "proxy"], free_ports(), strict=False))
SERVE = [DFSCTL, "--output=json", "serve", DISK, *(f"--{name}-port={PORTS[name]}" for name in ["s3", "console", "web"])]


def environment(variables):
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("MINIO_", "DFS_ROOT_"))}
    return inherited | variables


@contextmanager
def running(command, **options):
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, **options) as process:
        try:
            yield process
        finally:
            process.terminate()


@contextmanager
def serving(*options, **variables):
    """Yields the process when it is ready. LOG has what this start has said."""
    with LOG.open("w") as log, running([*SERVE, *options], env=environment(variables), stdout=log, stderr=log) as serve:
        try:
            until("the greeting", lambda: serve.poll() is not None or '"s3_url"' in LOG.read_text())
            assert serve.poll() is None
            yield serve
        except BaseException:
            print(LOG.read_text()[-3000:])
            raise


def self_signed(chain, key, *names):
    Path(chain).parent.mkdir(exist_ok=True)
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext".split()
    run(*command, "subjectAltName=" + ",".join(f"DNS:{name}" for name in names), "-out", chain, "-keyout", key)


def browse(console, certificate, **expected):
    """Runs chaos/console/journeys/addresses.mjs."""
    variables = {"CONSOLE_URL": console, "CONSOLE_CERTIFICATE": str(certificate)}
    command = [os.environ["NODE"], "addresses.mjs", json.dumps(expected)]
    subprocess.run(command, cwd="journeys", env=os.environ | variables, check=True)
