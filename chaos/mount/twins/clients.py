"""Two mounts of a new bucket with a program on each, and dfsctl. Keys are relative to the mounts."""

import ctypes
import itertools
import json
import os
import signal
from pathlib import Path

from helpers import dfsctl, dfsctl_json, run
from locking import Program
from mount_cases import PATIENCE, Case, until

MOUNTS = "ab"
BUCKETS = {
    "default": "",
    "versioned": "--versioning on",
    "keep-0": "--keep 0",
    "prefix-policy": "",
    "tag-policy": "",
}
MS_NOSUID, MS_NODEV, MS_REMOUNT = 2, 4, 32
NUMBERS = itertools.count()


def evict_inodes(mount_point):
    """A remount makes the kernel forget the unused inodes of this one file system."""
    libc = ctypes.CDLL(None, use_errno=True)
    failed = libc.mount(None, bytes(mount_point), None, ctypes.c_ulong(MS_REMOUNT | MS_NOSUID | MS_NODEV), None)
    assert not failed, os.strerror(ctypes.get_errno())


def files_below(address):
    """Folder markers are left out."""
    paths = [entry.get("path", "/") for entry in dfsctl_json("ls -r", address)["entries"]]
    return [path.removeprefix(address) for path in paths if not path.endswith("/")]


def policy_of(kind, bucket):
    allow = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}
    if kind == "prefix-policy":
        allow["Resource"] += "/p/*"
    else:
        allow["Condition"] = {"StringEquals": {"s3:ExistingObjectTag/for": "all"}}
    return json.dumps({"Version": "2012-10-17", "Statement": [allow]})


class Clients(Case):
    def __init__(self, kind):
        super().__init__(f"twin-{os.getpid()}-{next(NUMBERS)}")
        self.kind, self.home, self.folders = kind, Path(self.bucket).absolute(), itertools.count()
        self.home.mkdir()
        self.programs = {name: Program(self) for name in MOUNTS}
        self.tops = self.connect()

    def connect(self):
        dfsctl(f"bucket create {self.bucket} {BUCKETS[self.kind]}")
        if self.kind.endswith("policy"):
            (self.home / "policy.json").write_text(policy_of(self.kind, self.bucket))
            dfsctl(f"bucket policy {self.bucket} --set", self.home / "policy.json")
        self.mounts = {name: self.mount(self.home / f"{self.bucket}-{name}") for name in MOUNTS}
        return {name: mount.path for name, mount in self.mounts.items()}

    def put(self, key, data):
        (self.home / "put").write_bytes(data)
        tags = "--tag for=all" if self.kind == "tag-policy" else ""
        dfsctl(f"put -T {tags}", self.home / "put", f"{self.source}/{key}")

    def move(self, source, target, is_folder):
        dfsctl("mv -r -T" if is_folder else "mv", f"{self.source}/{source}", f"{self.source}/{target}")

    def remove(self, *keys):
        dfsctl("rm", *[f"{self.source}/{key}" for key in keys])

    def lose_folder(self, key):
        """One without a marker has gone with its last key."""

    def empty_trash(self, folder):
        dfsctl("rm -r -f --purge --only-deleted", f"{self.source}/{folder}/")

    def files(self, folder):
        """Relative to that folder."""
        return set(files_below(f"{self.source}/{folder}/"))

    def last_warning(self, name):
        lines = self.mounts[name].log.read_text(errors="replace").splitlines()
        return next((line for line in reversed(lines) if "WARN" in line or "ERROR" in line), "")

    def evict(self, name):
        evict_inodes(self.tops[name])

    def stop(self, name, how):
        self.mounts[name].process.send_signal(signal.Signals[f"SIG{how}"])
        self.mounts[name].process.wait(PATIENCE)

    def start_again(self, name, folder):
        """Returns the files of that folder that stay in the spool with an error."""
        mount = self.mounts[name]
        mount.start()

        def errors():
            pending = {key: error for key, error in mount.pending().items() if f"{folder}/" in key}
            return all(pending.values()) and [pending]

        return until("the commits of the spool", errors)[0]


class LocalClients(Clients):
    """One local folder stands in for the cluster and both mounts, so each fault is one of the oracle."""

    def connect(self):
        self.top = self.home / "top"
        self.top.mkdir()
        # It uses no inode number again.
        run("mount", "-n", "-t", "tmpfs", "twin", self.top)
        self.detach_at_end(self.top)
        return dict.fromkeys(MOUNTS, self.top)

    def put(self, key, data):
        (self.top / key).parent.mkdir(exist_ok=True)
        (self.top / "put").write_bytes(data)
        self.move("put", key, False)

    def move(self, source, target, is_folder):
        os.rename(self.top / source, self.top / target)

    def remove(self, *keys):
        for key in keys:
            os.unlink(self.top / key)

    def lose_folder(self, key):
        os.rmdir(self.top / key)

    def files(self, folder):
        top = self.top / folder
        return {os.path.relpath(f"{path}/{name}", top) for path, _, names in os.walk(top) for name in names}

    def empty_trash(self, folder):
        pass

    def stop(self, name, how):
        pass

    def start_again(self, name, folder):
        return {}
