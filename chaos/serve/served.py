"""A `dfsctl serve` on its default ports, and a ledger of what it has acknowledged. The scripts run in namespaces."""

import fcntl
import hashlib
import os
import signal
import struct
import subprocess
import threading
from contextlib import contextmanager, suppress
from pathlib import Path

import botocore.exceptions
from helpers import DFSCTL, dfsctl, dfsctl_json, run, until
from s3_helpers import connect

BUCKET = "files"
S3_ERRORS = (botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError)
SHUTDOWN, WITHOUT_FLUSH = 0x8004587D, 2

run("ip", "link", "set", "lo", "up")
os.environ["DFS_BUCKETS"] = BUCKET


class Server:
    def __init__(self, *words, program=(DFSCTL,), **options):
        self.log = Path("serve.log")
        with self.log.open("w") as log:
            self.process = subprocess.Popen([*program, "serve", *words], stdout=log, stderr=log, **options)

    def says(self, text):
        def has_said():
            assert self.process.poll() is None, "serve has ended"
            return text in self.log.read_text()

        until(repr(text), has_said, pause=0.02)
        return self

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        code = self.process.wait(60)
        assert code == int("but the last backup of the metadata" in self.log.read_text()), code
        assert not servers()


def serve(*words, **options):
    return Server(*words, **options).says("Ready.")


def servers():
    """The pid of each running server, by name."""
    found = {}
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        with suppress(OSError):
            words = file.read_text().split("\0")
            if words[1:2] == ["--id"]:
                found[words[2]] = int(file.parent.name)
    return found


def refused(line, text, code=4):
    said = dfsctl(f"serve {line}", code=code, timeout=60).stderr
    assert text in said, said


def voters():
    members = dfsctl_json("cluster members ls", code=None).get("members", [])
    return {member["name"]: member["address"] for member in members if member["voter"] and member["reachable"]}


def insert_new(disk, size="2G"):
    Path(disk).mkdir(exist_ok=True)
    Path(f"{disk}.img").unlink(missing_ok=True)
    run("mkfs.ext4", "-q", "-m0", f"{disk}.img", size)
    run("mount", "-o", "loop", f"{disk}.img", disk)


def kill(disk):
    """Each call to this ext4 file system fails from now on, and what was not synced is gone."""
    folder = os.open(disk, os.O_RDONLY)
    fcntl.ioctl(folder, SHUTDOWN, struct.pack("I", WITHOUT_FLUSH))
    os.close(folder)


def unmount(disk):
    until(f"serve to let go of {disk}", lambda: run("umount", disk) == b"", tolerated=AssertionError)


class Ledger:
    """Keeps the key pair and the ca.pem of the first start, as a client does."""

    def __init__(self, disk):
        Path("client-ca.pem").write_bytes(Path(disk, "metadata/ca.pem").read_bytes())
        self.s3 = connect(f"{disk}/metadata/s3.env", ca="client-ca.pem", retries={"total_max_attempts": 1})
        self.keys = []

    def put(self):
        """Every other file is small enough to lie in the metadata."""
        body = os.urandom(100 if len(self.keys) % 2 else 60_000)
        key = hashlib.sha256(body).hexdigest()
        self.s3.put_object(Bucket=BUCKET, Key=key, Body=body)
        self.keys.append(key)

    def verify(self):
        assert self.keys
        for key in list(self.keys):
            assert hashlib.sha256(self.s3.get_object(Bucket=BUCKET, Key=key)["Body"].read()).hexdigest() == key

    def grows(self):
        goal = len(self.keys) + 6
        until("more acknowledged puts", lambda: len(self.keys) >= goal)

    @contextmanager
    def load(self):
        done = threading.Event()

        def write():
            while not done.wait(0.1):
                with suppress(*S3_ERRORS):
                    self.put()

        writer = threading.Thread(target=write, daemon=True)
        writer.start()
        yield
        done.set()
        writer.join()


def run_cases(*cases):
    """CHAOS_CASES names single ones."""
    for case in cases:
        if case.__name__ in os.environ.get("CHAOS_CASES", case.__name__).split(","):
            try:
                case()
            except Exception:
                with suppress(FileNotFoundError):
                    os.write(2, Path("serve.log").read_bytes()[-6000:])
                raise
            print(f"ok: {case.__name__}", flush=True)
