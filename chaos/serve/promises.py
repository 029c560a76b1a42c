"""What `dfsctl serve` and its commands say about the loss of a disk is true when they say it."""

import os
import signal
from pathlib import Path

from helpers import dfsctl, dfsctl_json, run, until
from served import Ledger, refused, run_cases, serve, servers, voters

PROMISE = "Any one disk may die"

os.environ.update(DFS_NODE_HEARTBEAT_MS="300", DFS_NODE_SUSPECT_MS="8000", DFS_NODE_DOWN_MS="9000")
os.environ.update(DFS_REPAIR_DELAY_MS="500")


def insert_new(*disks):
    for disk in disks:
        Path(disk).mkdir(exist_ok=True)
        Path(f"{disk}.img").unlink(missing_ok=True)
        run("mkfs.ext4", "-q", "-m0", f"{disk}.img", "2G")
        run("mount", "-o", "loop", f"{disk}.img", disk)


def fill(disk):
    ledger = Ledger(disk)
    for _ in range(40):
        ledger.put()
    return ledger


def added_disks():
    """The greeting promised that any disk may die while the files had one copy."""
    insert_new(*"abc")
    server = serve("a")
    ledger = fill("a")
    dfsctl("cluster workers pause repair")
    server.stop()
    server = serve(*"abc")
    assert PROMISE not in server.log.read_text()
    server.says("not all files have their copies")
    dfsctl("cluster workers resume repair")
    server.says(PROMISE)
    server.process.kill()
    until("the end of the servers", lambda: not servers())
    server = serve("b", "c")
    ledger.verify()
    assert PROMISE not in server.log.read_text()
    server.stop()


def one_copy():
    insert_new(*"def")
    server = serve(*"def").says(PROMISE)
    dfsctl("bucket create scratch --copies 1")
    server.stop()
    server = serve(*"def")
    assert PROMISE not in server.log.read_text()
    server.says("only one copy: scratch")
    dfsctl("bucket set scratch --copies 2")
    server.says(PROMISE).stop()


def second_disk():
    """The greeting named a backup that did not exist."""
    insert_new(*"ghi")
    Path("small").write_text("small")
    server = serve("g")
    dfsctl("put small dfs://files/")
    server.stop()
    server = serve("g", "h").says("every 5 minutes")
    assert Path("h/metadata/backup/backup.json").exists()
    server.stop()


def third_member():
    """The check passed while one disk had all the metadata."""
    insert_new(*"jkl")
    serve("j", "k").stop()
    server = serve(*"jkl")
    until("a check that passes", lambda: dfsctl("cluster check", code=None).returncode == 0, pause=0)
    assert len(voters()) == 3
    server.stop()


def second_failure():
    """A disk was given up on the word of a chunk server that had just stopped, and still counted as up."""
    insert_new(*"mno")
    server = serve(*"mno")
    dfsctl("bucket set files --copies 2 --wait")
    ledger = fill("m")
    dfsctl("cluster workers pause repair")
    run("umount", "--lazy", "o")
    until("the node to be down", lambda: dfsctl_json("node show main-disk3", code=None).get("state") == "down")
    stopped = [servers()[name] for name in ("main-disk1", "main-disk2")]
    for pid in stopped:
        os.kill(pid, signal.SIGSTOP)
    insert_new("o")
    said = dfsctl("node replace main-disk3 --if-redundant", code=4).stderr
    assert "cannot be read from the other nodes" in said, said
    server.says("the old disk of main-disk3 is not given up")
    assert "runs on its new disk" not in server.log.read_text()
    for pid in stopped:
        os.kill(pid, signal.SIGCONT)
    server.says("runs on its new disk")
    ledger.verify()
    server.stop()


def three_to_two():
    """Two members were left, so that either disk stopped the server."""
    insert_new(*"pqrs")
    server = serve(*"pqr")
    dfsctl("bucket set files --copies 2 --wait")
    ledger = fill("p")
    dfsctl("machine remove main-disk2")
    until("one member", lambda: list(voters()) == ["main-meta"], seconds=60, pause=0.5)
    server.says("every 5 minutes").stop()
    server = serve(*"prs").says(PROMISE)
    assert len(voters()) == 3
    dfsctl("machine remove main-disk4")
    server.says("every 5 minutes").stop()

    run("umount", "p")
    insert_new("p")
    refused("p r", f"--restore {Path('r').resolve()}/metadata/backup")
    dfsctl("serve p r --restore r/metadata/backup")
    server = serve("p", "r")
    ledger.verify()
    server.stop()


def advice():
    """The list named `cluster init`, and `node allow` an empty directory for a server that may have the only copies."""
    server = serve(*"tuvw")
    dfsctl("machine remove main-disk4")
    allowed = dfsctl("node allow main-disk4").stdout
    dfsctl("cluster backup saved")
    server.stop()
    listed = dfsctl("cluster restore saved --list").stdout
    assert "empty" not in allowed and "cluster init" not in listed, allowed + listed
    assert f"dfsctl serve DIR1 DIR2 DIR3 --restore {Path('saved').resolve()}" in listed, listed


run_cases(added_disks, one_copy, second_disk, third_member, second_failure, three_to_two, advice)
