"""Kills, an outage, a full quota and a revoked key. The cluster has three members and three nodes."""

import errno
import itertools
import os
import random
import re
import signal
import subprocess
import sys
import time
from pathlib import Path

from helpers import dfsctl_json
from mount_cases import DIES_WITH_US, MIB, PATIENCE, ROUNDS, SEED, config_with, fails_with, find_leader, main, until

MEMBERS = ["m1", "m2", "m3"]
WRITERS = 3


def content_of(name):
    draw = random.Random(f"{SEED} {name}")
    return draw.randbytes(draw.choice([10, 5000, 100_000, 100_000, 5 * MIB]))


def write_forever(folder, writer):
    """Prints the name of each file whose close has succeeded. Ends at the first error."""
    for number in itertools.count():
        name = f"{writer}-{number}"
        content, path = content_of(name), Path(folder, name)
        # In turn: a plain write, an append, and a rename into place.
        if number % 3 == 1:
            path.write_bytes(content[:7])
            with path.open("ab") as file:
                file.write(content[7:])
        elif number % 3 == 2:
            path.with_suffix(".new").write_bytes(content)
            path.with_suffix(".new").rename(path)
        else:
            path.write_bytes(content)
        # The writers share one list. An unbuffered `print` would write the newline apart from the name.
        os.write(sys.stdout.fileno(), f"{name}\n".encode())


class Load:
    """Writers in processes of their own."""

    def __init__(self, case, mount, label):
        self.list = Path(f"{label}.closed")
        with self.list.open("ab") as closed, open("writers.log", "ab") as log:
            command = [*DIES_WITH_US, sys.executable, "-B", __file__, "--write", mount.path]
            names = [f"{label}-{number}" for number in range(WRITERS)]
            self.writers = [subprocess.Popen([*command, name], stdout=closed, stderr=log) for name in names]
        for writer in self.writers:
            case.callback(writer.kill)

    def closed(self):
        return self.list.read_text().split()

    def goes_on(self):
        wanted = len(self.closed()) + 3 * WRITERS
        until("more closed files", lambda: len(self.closed()) >= wanted or self.has_failed())
        assert not self.has_failed(), "a writer got an error"

    def has_failed(self):
        return any(writer.poll() is not None for writer in self.writers)

    def stop(self):
        for writer in self.writers:
            writer.kill()
            writer.wait(PATIENCE)
        return self.closed()


def assert_intact(case, mount, names):
    mount.remount()
    dfsctl_json("get", "-r", "-T", case.source, "fetched")
    for folder in [mount.path, Path("fetched")]:
        wrong = [name for name in names if (folder / name).read_bytes() != content_of(name)]
        assert not wrong, f"{folder} has other content in {wrong}"
    print(f"          {len(names)} closed files are intact")


def kill_mount(case):
    mount, closed = case.mount("mount", "--config", case.writer()), []
    for number in range(2 * ROUNDS):
        load = Load(case, mount, f"round{number}")
        load.goes_on()
        time.sleep(case.draw.random() / 4)
        mount.kill()
        closed += load.stop()
        mount.start()
    assert_intact(case, mount, closed)
    for copy in Path("fetched").glob("*.conflict-*"):
        own = copy.with_name(copy.name.split(".conflict-")[0])
        assert copy.suffix == ".partial", f"{copy.name}: there was no other writer, so only a fragment may be left"
        assert content_of(own.stem).startswith(copy.read_bytes()), f"{copy.name} has bytes that were not written"
        assert not own.exists() or own.read_bytes() != copy.read_bytes(), f"{copy.name} is a needless copy"


def replaced_base(case):
    """The spool has two appends to versions that this user cannot read: one is committed, and one has lost a race."""
    mount = case.mount("mount", "--config", case.writer())
    old, new = case.draw.randbytes(50_000), case.draw.randbytes(300_000)
    names = ["own", "lost"]
    for name in names:
        (mount.path / name).write_bytes(old)
    dfsctl_json("quota", "set", "--bucket", case.bucket, "--bytes", 200_000)
    for name in names:
        file = os.open(mount.path / name, os.O_WRONLY | os.O_APPEND)
        assert os.write(file, new) == len(new)
        with fails_with(errno.EDQUOT):
            os.close(file)
    [listed] = dfsctl_json("spool", "ls", mount.path)["mounts"]
    mount.kill()
    drafts = {path: path.read_bytes() for path in Path(listed["spool"]).glob("*.draft")}
    assert len(drafts) == len(names), list(drafts)
    dfsctl_json("quota", "clear", "--bucket", case.bucket)
    mount.start()
    until("the commits", lambda: not mount.pending())
    (mount.path / "lost").write_bytes(b"theirs")
    mount.kill()
    # As if the mount had died between its commits and the removal of their drafts.
    for path, content in drafts.items():
        path.write_bytes(content)
    mount.start()
    until("an empty spool", lambda: not any(path.exists() for path in drafts))
    mount.remount()
    [copy] = set(os.listdir(mount.path)) - set(names)
    assert re.fullmatch(r"lost\.conflict-.*\.partial", copy), copy
    assert [case.stored(name) for name in [*names, copy]] == [old + new, b"theirs", bytes(len(old)) + new]


def kill_under_load(case, victim):
    """The writers must not even see an error."""
    mount = case.mount("mount", "--config", case.writer(), "--timeout", str(PATIENCE))
    load = Load(case, mount, "load")
    for _ in range(ROUNDS):
        load.goes_on()
        name = victim()
        dfsctl_json("dev", "kill", name)
        try:
            load.goes_on()
        finally:
            dfsctl_json("dev", "start", name)
    load.goes_on()
    assert_intact(case, mount, load.stop())
    copies = [path.name for path in Path("fetched").glob("*.conflict-*")]
    assert not copies, f"a repeated commit was taken for a conflict: {copies}"


def kill_leader(case):
    kill_under_load(case, lambda: find_leader()[0])


def kill_node(case):
    kill_under_load(case, lambda: case.draw.choice(["n1", "n2", "n3"]))


def new_file(mount):
    """An open file that the cluster has, so that writing to it needs no call."""
    file = os.open(mount.path / "file", os.O_WRONLY | os.O_CREAT)
    os.fsync(file)
    return file


def fail_at_close(case, file, number):
    content = case.draw.randbytes(300_000)
    assert os.write(file, content) == len(content)
    with fails_with(number):
        os.close(file)
    return content


def outage(case):
    timeout = 8
    mount, patient = case.mount("mount", "--timeout", str(timeout)), case.mount("patient", "--timeout", "600")
    file = new_file(mount)
    dfsctl_json("dev", "kill", *MEMBERS)
    try:
        start = time.monotonic()
        content = fail_at_close(case, file, errno.EIO)
        waited = time.monotonic() - start
        assert timeout - 1 <= waited < 5 * timeout, f"close failed after {waited:.1f} s"
        assert list(mount.pending()) == ["t/file"]

        reader = subprocess.Popen(["cat", patient.path / "never-seen"])
        case.callback(reader.kill)
        time.sleep(2)
        assert reader.poll() is None, "a call did not wait for the cluster"
        reader.send_signal(signal.SIGTERM)
        assert reader.wait(30) == -signal.SIGTERM
        mount.kill()
    finally:
        dfsctl_json("dev", "start", *MEMBERS)
    until("a leader", lambda: dfsctl_json("cluster", "status"))
    mount.start()
    until("the next mount's commit", lambda: not mount.pending())
    assert case.stored("file") == content == (patient.path / "file").read_bytes()


def full_quota(case):
    dfsctl_json("quota", "set", "--bucket", case.bucket, "--bytes", 200_000)
    mount = case.mount("mount")
    space = os.statvfs(mount.path)
    assert 150_000 < space.f_blocks * space.f_frsize < 250_000, space
    content = fail_at_close(case, new_file(mount), errno.EDQUOT)
    # The word "quota" would prove nothing: the bucket's name has it.
    assert "may have" in mount.pending()["t/file"] and 'key="file"' in mount.log.read_text()
    dfsctl_json("quota", "clear", "--bucket", case.bucket)
    until("the mount's own retry", lambda: not mount.pending())
    assert case.stored("file") == content


def revoked_key(case):
    dfsctl_json("apikey", "create", "mount", "--bucket", case.bucket, "--write", "--key-file", "mount.key")
    mount = case.mount("mount", "--config", config_with("mount.key"), "--timeout", "8")
    file = new_file(mount)
    dfsctl_json("apikey", "revoke", "mount")
    content = fail_at_close(case, file, errno.EACCES)
    dfsctl_json("spool", "commit", mount.path, code=1)
    mount.stop(code=1)
    dfsctl_json("spool", "commit", mount.path, code=5)
    assert list(mount.pending()) == ["t/file"]
    assert dfsctl_json("spool", "export", mount.path, "rescued") == {"files": [{"path": "rescued/file", "whole": True}]}
    assert Path("rescued/file").read_bytes() == content
    assert dfsctl_json("spool", "commit", mount.path, "--config", os.environ["DFSCTL_CONFIG"]) == {"committed": 1}
    assert not mount.pending() and case.stored("file") == content


if __name__ == "__main__":
    if sys.argv[1:2] == ["--write"]:
        write_forever(*sys.argv[2:])
    main(full_quota, revoked_key, replaced_base, kill_mount, kill_leader, kill_node, outage)
