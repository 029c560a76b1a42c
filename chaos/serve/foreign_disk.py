"""Another server's disk appears at the path of a running one. It is not written, and both keep their files."""

import os
import shutil
import signal
import subprocess
from contextlib import contextmanager
from pathlib import Path

from helpers import DFSCTL, dfsctl, run, until
from served import S3_ERRORS, Ledger, run_cases, serve, servers


def tree(disk):
    return {str(path.relative_to(disk)): path.is_file() and path.read_bytes() for path in Path(disk).rglob("*")}


def changes(disk, before):
    now = tree(disk)
    return sorted(name for name in {*now, *before} if now.get(name) != before.get(name))


def with_files(*disks):
    server = serve(*disks)
    ledger = Ledger(disks[0])
    for _ in range(4):
        ledger.put()
    return server, ledger


class Foreign:
    """A stopped server whose files have the same names as those of any other."""

    def __init__(self, disk):
        server, ledger = with_files(disk)
        server.stop()
        self.disk, self.keys, self.before = disk, ledger.keys, tree(disk)

    def is_untouched(self):
        assert not changes(self.disk, self.before), changes(self.disk, self.before)

    def starts(self):
        self.is_untouched()
        starts_with(self.keys, self.disk)


def starts_with(keys, *disks):
    server = serve(*disks)
    ledger = Ledger(disks[0])
    ledger.keys = keys
    ledger.verify()
    server.stop()


@contextmanager
def mounted_over(path, foreign):
    run("mount", "--bind", foreign, path)
    yield
    until("the foreign disk to be free", lambda: run("umount", path) == b"", tolerated=AssertionError)


@contextmanager
def unmounted_first(path, foreign):
    run("umount", "--lazy", path)
    with mounted_over(path, foreign):
        yield
    run("mount", "--bind", "own", path)


@contextmanager
def renamed(path, foreign):
    os.rename(path, "aside")
    os.rename(foreign, path)
    yield
    os.rename(path, foreign)
    os.rename("aside", path)


def only_metadata_renamed(path, foreign):
    return renamed(f"{path}/metadata", f"{foreign}/metadata")


@contextmanager
def relinked(path, foreign):
    own = os.readlink(path)
    run("ln", "-sfn", foreign, path)
    yield
    run("ln", "-sfn", own, path)


def under_serve():
    foreign = Foreign("foreign")
    for folder in ("own", "mount"):
        Path(folder).mkdir()
    run("mount", "--bind", "own", "mount")
    Path("link").symlink_to("mount")
    server, ledger = with_files("link")
    slips = {mounted_over: "mount", unmounted_first: "mount", only_metadata_renamed: "own", relinked: "link"}
    for slip, path in slips.items():
        with slip(path, "foreign"):
            server.says("is of cluster")
            until("the servers of the disk to end", lambda: not {"main-meta", "main-disk1"} & set(servers()))
        foreign.is_untouched()
        until("a put on the disk that is back", lambda: not ledger.put(), tolerated=S3_ERRORS)
    assert "/proc/self" not in server.log.read_text()
    server.stop()
    run("umount", "mount")
    starts_with(ledger.keys, "own")
    foreign.starts()


def one_of_three_disks():
    foreign = Foreign("fourth")
    server, ledger = with_files("a", "b", "c")
    with ledger.load():
        with renamed("a", "fourth"):
            until("the servers of the disk to end", lambda: not {"main-meta", "main-disk1"} & set(servers()))
            ledger.grows()
        server.says("is back")
        ledger.grows()
    # A stop writes a last time, before the disks are polled again.
    with mounted_over("b", "fourth"):
        server.stop()
    starts_with(ledger.keys, "a", "b", "c")
    foreign.starts()


def without_serve():
    """As under systemd: the servers are on their own."""
    foreign = Foreign("other")
    serve("bare").stop()
    server = serve("bare")
    pids = [servers()[name] for name in ("main-meta", "main-disk1")]
    lines = [Path(f"/proc/{pid}/cmdline").read_text().split("\0")[:-1] for pid in pids]
    server.stop()
    with Path("bare.log").open("w") as log:
        member, node = (subprocess.Popen(line, stdin=subprocess.DEVNULL, stderr=log) for line in lines)
    content = os.urandom(60_000)
    Path("content").write_bytes(content)
    until("a put", lambda: dfsctl("put content dfs://files/content", code=None).returncode == 0, pause=0.5)
    with mounted_over("bare", "other"):
        node.send_signal(signal.SIGTERM)
        member.send_signal(signal.SIGTERM)
        node.wait(60)
        member.wait(60)
    foreign.is_untouched()

    with Path("bare.log").open("w") as log:
        member = subprocess.Popen(lines[0], stdin=subprocess.DEVNULL, stderr=log)
    until("a leader", lambda: dfsctl("ls dfs://files/", code=None).returncode == 0, pause=0.5)
    with renamed("bare", "other"):
        assert member.wait(60) == 1
    assert f"{Path.cwd()}/bare/metadata/member is another directory now" in Path("bare.log").read_text()

    server = serve("bare")
    dfsctl("get dfs://files/content back")
    assert Path("back").read_bytes() == content
    server.stop()
    foreign.starts()


def during_a_backup():
    server, _ = with_files("source")
    dfsctl("cluster backup target")
    # `--verify` waits at this pipe, and then deletes it as a damaged file.
    name = "files/" + "0" * 64
    shutil.copytree("target", "other backup")
    Path("other backup", name).touch()
    os.mkfifo(f"target/{name}")
    before = tree("other backup")
    backup = subprocess.Popen([DFSCTL, "cluster", "backup", "--verify", "target"], stdout=subprocess.DEVNULL)
    pipe = until("the backup", lambda: os.open(f"target/{name}", os.O_WRONLY | os.O_NONBLOCK), tolerated=OSError)
    with mounted_over("target", "other backup"):
        os.close(pipe)
        code = backup.wait(60)
    assert not changes("other backup", before), changes("other backup", before)
    assert code == 0
    server.stop()


run_cases(under_serve, one_of_three_disks, without_serve, during_a_backup)
