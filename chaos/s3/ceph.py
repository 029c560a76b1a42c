"""A real Ceph on the loopback interface: one monitor, one OSD in memory, and radosgw. Debian's packages, unpacked.

    ceph.py run -- COMMAND..    runs the command with the AWS_* variables, and CEPH_CREDENTIALS as a file of them
    ceph.py serve FOLDER        prints the endpoint, and serves until its standard input ends. The key is that of
                                AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY

CEPH_ROOT is the folder that scripts/debs.sh prints, if you have it. Ceph has no manager, and so no telemetry.
"""

import contextlib
import ctypes
import http.client
import os
import secrets
import signal
import socket
import subprocess
import sys
import tempfile
import time
import uuid
from pathlib import Path

HERE = Path(__file__).resolve().parent
START_SECONDS = 200
PR_SET_PDEATHSIG = 1

CONFIG = """
[global]
fsid = {fsid}
mon host = v2:127.0.0.1:{monitor_port}
public addr = 127.0.0.1
cluster addr = 127.0.0.1
ms bind msgr1 = false
# radosgw asks for encryption, which needs keys.
ms mon client mode = crc
auth cluster required = none
auth service required = none
auth client required = none
auth allow insecure global id reclaim = false
keyring = {folder}/keyring
run dir = {folder}
crash dir = {folder}
admin socket =
log file = {folder}/$name.log
mon cluster log to file = false
erasure code dir = {libraries}/ceph/erasure-code
plugin dir = {libraries}/ceph
osd class dir = {libraries}/rados-classes
osd pool default size = 1
osd pool default min size = 1
osd pool default pg num = 1
osd pool default pgp num = 1
osd pool default pg autoscale mode = off
osd crush chooseleaf type = 0
mon allow pool size one = true
mon data avail crit = 0
paxos propose interval = 0.05
paxos min wait = 0.01

[mon]
mon data = {folder}/mon
public addr = v2:127.0.0.1:{monitor_port}

[osd]
osd data = {folder}/osd
osd objectstore = memstore
memstore device bytes = 8589934592
osd op num shards = 1
osd max object name len = 2048

[client]
rgw data = {folder}
rgw frontends = beast endpoint=127.0.0.1:{s3_port}
rgw enable apis = s3
rgw thread pool size = 32
rgw num control oids = 1
rgw gc max objs = 1
rgw lc max objs = 1
rgw reshard num logs = 1
rgw dynamic resharding = false
rgw crypt require ssl = false
"""


def free_ports(count):
    with contextlib.ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [listener.getsockname()[1] for listener in listeners]


def end_with_parent():
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def unpack():
    script = HERE.parent.parent / "scripts/debs.sh"
    return subprocess.check_output([script, HERE / "ceph.txt"], text=True).strip()


class Ceph:
    def __init__(self, folder):
        self.root = Path(os.environ.get("CEPH_ROOT") or unpack())
        self.folder = Path(folder).resolve()
        self.daemons = []
        self.deadline = time.monotonic() + START_SECONDS
        self.fsid = str(uuid.uuid4())
        self.monitor_port, self.s3_port = free_ports(2)
        self.endpoint = f"http://127.0.0.1:{self.s3_port}"
        # A package that this machine has already is not unpacked.
        found = [*self.root.glob("usr/lib/*/rados-classes"), *Path("/usr/lib").glob("*/rados-classes")]
        libraries = found[0].parent
        (self.folder / "ceph.conf").write_text(CONFIG.format(libraries=libraries, **vars(self)))
        paths = [libraries, libraries / "ceph", self.root / "usr/lib", self.root / "lib" / libraries.name]
        self.environment = {
            "PATH": f"{self.root}/usr/bin:/usr/bin:/bin",
            "LD_LIBRARY_PATH": ":".join(map(str, paths)),
            "CEPH_CONF": str(self.folder / "ceph.conf"),
            "HOME": str(self.folder),
        }

    def spawn(self, *command):
        with (self.folder / "output.log").open("a") as log:
            process = subprocess.Popen(
                command,
                env=self.environment,
                cwd=self.folder,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                preexec_fn=end_with_parent,
            )
        self.daemons.append(process)
        return process

    def wait(self, what, is_done):
        while not is_done():
            ended = [daemon.args[0] for daemon in self.daemons if daemon.poll()]
            if ended or time.monotonic() > self.deadline:
                logs = [f"{log.name}:\n{log.read_text(errors='replace')[-2000:]}" for log in self.folder.glob("*.log")]
                why = f"{ended[0]} failed" if ended else f"{START_SECONDS} s have passed"
                sys.exit("\n".join([*logs, f"error: waiting for {what}: {why}"]))
            time.sleep(0.1)

    def call(self, *command):
        process = self.spawn(*command)
        self.wait(command[0], lambda: process.poll() == 0)

    def is_serving(self):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.s3_port, timeout=5)) as connection:
            try:
                connection.request("GET", "/")
                return connection.getresponse().status == 200
            except OSError:
                return False

    def start(self, access_key, secret_key):
        (self.folder / "keyring").touch()
        (self.folder / "osd").mkdir()
        address = f"[v2:127.0.0.1:{self.monitor_port}]"
        self.call("monmaptool", "--create", "--fsid", self.fsid, "--addv", "a", address, "monmap")
        self.call("ceph-mon", "--mkfs", "-i", "a", "--monmap", "monmap")
        self.spawn("ceph-mon", "-f", "-i", "a")
        osd = str(uuid.uuid4())
        self.monitor_command({"prefix": "osd new", "uuid": osd})
        self.call("ceph-osd", "--mkfs", "-i", "0", "--osd-uuid", osd, "--no-mon-config")
        self.spawn("ceph-osd", "-f", "-i", "0")
        user = ["--uid", "chaos", "--display-name", "chaos", "--access-key", access_key, "--secret-key", secret_key]
        self.call("radosgw-admin", "user", "create", *user)
        self.spawn("radosgw", "-f")
        self.wait("radosgw", self.is_serving)

    def monitor_command(self, command):
        modules = self.root / "usr/lib/python3/dist-packages"
        program = (
            f"import json, sys; sys.path.insert(0, {str(modules)!r}); import rados\n"
            "with rados.Rados(conffile='ceph.conf') as cluster:\n"
            f"    sys.exit(cluster.mon_command(json.dumps({command!r}), b'')[0])"
        )
        self.call("/usr/bin/python3", "-c", program)

    def stop(self):
        for daemon in reversed(self.daemons):
            daemon.kill()
            daemon.wait()


@contextlib.contextmanager
def running(folder, access_key, secret_key):
    ceph = Ceph(folder)
    try:
        ceph.start(access_key, secret_key)
        yield ceph
    finally:
        ceph.stop()


def serve(folder):
    with running(folder, os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"]) as ceph:
        print(ceph.endpoint, flush=True)
        sys.stdin.read()


def run(command):
    secret_key = secrets.token_hex(16)
    with tempfile.TemporaryDirectory(prefix="dfs-ceph-") as folder, running(folder, "chaos", secret_key) as ceph:
        variables = {
            "AWS_ACCESS_KEY_ID": "chaos",
            "AWS_SECRET_ACCESS_KEY": secret_key,
            "AWS_ENDPOINT_URL": ceph.endpoint,
            "AWS_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        file = ceph.folder / "s3.env"
        file.write_text("".join(f"export {name}={value}\n" for name, value in variables.items()))
        return subprocess.call(command, env=os.environ | variables | {"CEPH_CREDENTIALS": str(file)})


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    match sys.argv[1:]:
        case ["serve", folder]:
            serve(folder)
        case ["run", "--", *command] if command:
            sys.exit(run(command))
        case _:
            sys.exit(__doc__)
