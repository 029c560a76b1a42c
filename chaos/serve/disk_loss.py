"""`dfsctl serve` on ext4 file systems that die: each call fails from then on, and what was not synced is gone."""

import os
import shutil
from pathlib import Path

from helpers import dfsctl, dfsctl_json, run, until
from served import S3_ERRORS, Ledger, Server, insert_new, kill, refused, run_cases, serve, servers, unmount, voters

NO_FINDINGS = {"ok": True, "problems": [], "warnings": []}

os.environ.update(DFS_NODE_HEARTBEAT_MS="300", DFS_NODE_SUSPECT_MS="2500", DFS_NODE_DOWN_MS="4000")
os.environ.update(DFS_REPAIR_DELAY_MS="500")


def await_repair(disk, members):
    until("the new disk to be taken", Path(disk, "IDENTITY").exists)
    until("all members", lambda: len(voters()) == members, pause=0.5)
    until("no problem", lambda: dfsctl("cluster check"), pause=0.5, tolerated=AssertionError)
    # What repair can mend is no problem.
    until("all copies", lambda: dfsctl_json("cluster fsck", code=None).get("files_lacking_copies") == 0, pause=0.5)


def three_disks():
    for disk in ("a", "b", "c", "kit"):
        insert_new(disk)
    run("mount", "-t", "tmpfs", "none", "kit")
    refused("a b c --kit kit", "the only master key")
    run("umount", "kit")
    server = serve("a", "b", "c", "--kit", "kit").says("Any one disk may die")
    ledger = Ledger("a")
    with ledger.load():
        for disk in "abc":
            ledger.grows()
            kill(disk)
            ledger.grows()
            unmount(disk)
            server.says(f"{Path(disk).resolve()} is empty, and no disk is mounted")
            ledger.verify()
            assert not os.listdir(disk)
            insert_new(disk)
            await_repair(disk, 3)
        server.process.kill()
        kill("a")
    unmount("a")
    shutil.rmtree(os.environ["HOME"])
    server = serve("c", "b").says("the disk of main-disk1 is missing")
    ledger.verify()
    with ledger.load():
        ledger.grows()
    server.stop()

    # One disk is no quorum. The outdated one that comes back makes one.
    unmount("b")
    server = Server("a", "b", "c").says("the disk of main-disk2 is missing")
    run("mount", "-o", "loop", "a.img", "a")
    server.says("Ready.")
    ledger.verify()
    server.stop()


def two_disks():
    for disk in "xy":
        insert_new(disk)
    server = serve("x", "y").says("every 5 minutes")
    ledger = Ledger("x")
    until("a backup", lambda: dfsctl("cluster restore y/metadata/backup --list", code=None).returncode == 0)
    with ledger.load():
        ledger.grows()
    until("no finding", lambda: dfsctl_json("cluster check", code=None) == NO_FINDINGS, pause=0.5)
    server.stop()
    refused("x y --restore y/metadata/backup", "has metadata")

    unmount("x")
    insert_new("x")
    refused("x y", f"--restore {Path('y').resolve()}/metadata/backup")
    assert os.listdir("x") == ["lost+found"]
    assert dfsctl_json("serve x y --restore y/metadata/backup")["files"] == len(ledger.keys)
    server = serve("x", "y")
    ledger.verify()
    server.stop()
    Path("x/metadata/member").rename("x/metadata/aside")
    assert dfsctl_json("serve x y --restore y/metadata/backup")["files"] == len(ledger.keys)
    server = serve("x", "y")
    dfsctl("cluster end-recovery")
    await_repair("x", 1)
    ledger.put()
    ledger.put()
    kill("y")
    until("the end of its chunk server", lambda: "main-disk2" not in servers())
    ledger.verify()
    server.stop()


def pruned_key():
    """The backup on the second disk must open with the keys that `key prune` leaves."""

    def prune(disk):
        return dfsctl(f"key prune {disk}/metadata/master.key", code=None)

    for disk in "uv":
        insert_new(disk)
    server = serve("u", "v")
    ledger = Ledger("u")
    until("a backup", Path("v/metadata/backup/backup.json").exists)
    ledger.put()
    ledger.put()
    # One that serve does not renew, as on a disk that was its target earlier.
    shutil.copytree("v/metadata/backup", "u/metadata/backup")
    added = dfsctl("key add u/metadata/master.key").stdout
    until("the key on the member", lambda: dfsctl("key rotate"), pause=0.5, tolerated=AssertionError)
    until("the old logs to be erased", lambda: not dfsctl_json("key status")["old_keys_needed"])
    refusal = prune("v")
    assert refusal.returncode == 4 and "u/metadata/backup" in refusal.stderr, refusal
    assert Path("v/metadata/master.key").read_text().startswith("1:")
    assert "on every metadata server" not in added, added
    shutil.rmtree("u/metadata/backup")
    until("the next backup", lambda: prune("u").returncode == prune("v").returncode == 0, pause=0.5)
    assert Path("v/metadata/master.key").read_text().startswith("2:")
    server.process.kill()
    server.process.wait()
    until("the end of the servers", lambda: not servers())

    unmount("u")
    insert_new("u")
    assert dfsctl_json("serve u v --restore v/metadata/backup")["files"] == len(ledger.keys)
    server = serve("u", "v")
    ledger.verify()
    server.stop()


def removed_disks():
    """One has a member and one has none. The key is added before serve's next look at the cluster."""

    def keys(disk):
        return Path(disk, "metadata/recovery-kit/master.key").read_text()

    server = serve(*"pqrst")
    before = keys("p")
    for name in ("main-disk5", "main-disk3"):
        said = dfsctl("machine remove", name).stdout
        assert "without the folder" in said and "dfsctl leave" not in said, said
    dfsctl("key add p/metadata/recovery-kit/master.key")
    until("the key on the disks in use", lambda: keys("p") == keys("q") == keys("s"))
    server.stop()
    dfsctl("key add p/metadata/recovery-kit/master.key")
    server = serve(*"pqrst")
    until("the next key on them", lambda: keys("p") == keys("q") == keys("s"))
    for disk in "rt":
        server.says(f"leave {Path(disk).resolve()} out")
    server.stop()
    assert keys("r") == keys("t") == before != keys("p")


def full_disk():
    insert_new("small", "400M")
    server = serve("small")
    ledger = Ledger("small")
    ledger.put()
    server.stop()
    run("dd", "if=/dev/zero", "of=small/filler", "bs=64k", code=1)
    server = serve("small")
    ledger.verify()
    Path("small/filler").unlink()
    until("a put", lambda: not ledger.put(), tolerated=S3_ERRORS)
    server.stop()


run_cases(three_disks, two_disks, pruned_key, removed_disks, full_disk)
