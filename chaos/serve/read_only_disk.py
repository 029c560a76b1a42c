"""`dfsctl serve` on ext4 file systems that become read-only, as they do after errors."""

import os
import time
from pathlib import Path

import botocore.exceptions
from helpers import checked, dfsctl, dfsctl_json, run, until
from served import BUCKET, S3_ERRORS, Ledger, insert_new, run_cases, serve, servers, unmount

READ_ONLY = "the only metadata server, is read-only"


def insert(disk: str) -> None:
    insert_new(disk, "1G")
    run("mount", "-o", "remount,errors=remount-ro", disk)


def go_read_only(disk: str) -> None:
    # The servers' certificates are not synced, because each start that can write makes them again.
    run("sync", "--file-system", disk)
    device = Path(run("findmnt", "-n", "-o", "SOURCE", "--target", disk).decode().strip()).name
    Path("/sys/fs/ext4", device, "trigger_fs_error").write_text("1")


def repair(disk: str, options: str = "loop") -> None:
    unmount(disk)
    assert checked("e2fsck", "-fy", f"{disk}.img", code=None).returncode in (0, 1)
    run("mount", "-o", options, f"{disk}.img", disk)


def fill(disk: str) -> Ledger:
    ledger = Ledger(disk)
    for _ in range(6):
        ledger.put()
    return ledger


def error_of_delete(ledger: Ledger) -> str:
    try:
        ledger.s3.delete_object(Bucket=BUCKET, Key="spare")
    except botocore.exceptions.ClientError as error:
        return str(error)
    raise AssertionError("a read-only disk has taken a delete")


def status_of(link: str) -> bytes:
    return run("curl", "-s", "--cacert", "client-ca.pem", "-o", os.devnull, "-w", "%{http_code}", link)


def only_member(*disks: str) -> None:
    """The metadata server ended at its first write, and could not start again. So no file could be read."""
    for disk in disks:
        insert(disk)
    server = serve(*disks)
    ledger, pids = fill(disks[0]), servers()
    ledger.s3.put_object(Bucket=BUCKET, Key="spare", Body=b"spare")
    go_read_only(disks[0])
    error_of_delete(ledger)
    server.says(READ_ONLY)
    assert READ_ONLY in error_of_delete(ledger)

    # No tick is stored, and yet time passes for links.
    link = ledger.s3.generate_presigned_url("get_object", {"Bucket": BUCKET, "Key": ledger.keys[1]}, ExpiresIn=8)
    assert status_of(link) == b"200"
    until("the link to expire", lambda: status_of(link) == b"403", seconds=30, pause=1)
    # By then a chunk server whose heartbeats went unanswered would be down.
    time.sleep(10)
    ledger.verify()
    assert ledger.s3.list_objects_v2(Bucket=BUCKET)["KeyCount"] == len(ledger.keys) + 1
    assert READ_ONLY in dfsctl("cluster check", code=None).stderr
    status = dfsctl_json("cluster status")
    assert "member_read_only" in [finding["code"] for finding in status["findings"]] and not status["storable"], status
    assert servers()["main-meta"] == pids["main-meta"]
    server.stop()

    repair(disks[0])
    server = serve(*disks)
    ledger.put()
    ledger.verify()
    until("no problem", lambda: dfsctl_json("cluster check", code=None).get("problems") == [], pause=0.5)
    server.stop()


def one_disk() -> None:
    only_member("one")


def two_disks() -> None:
    only_member("x", "y")


def metadata_disk() -> None:
    """Its last backup fails, so a restore would lose files that a copy of the disk keeps."""
    for disk in "ps":
        insert(disk)
    server = serve("p", "--metadata-disk", "s")
    ledger = fill("p")
    go_read_only("s")
    error_of_delete(ledger)
    server.says(READ_ONLY).stop()
    assert server.process.returncode == 1
    copy = f"copy all of {Path('s').absolute()} to a new disk with `cp -a`"
    assert "a restore would lose it" in server.log.read_text() and copy in server.log.read_text()
    refusal = dfsctl("serve p --metadata-disk s", code=1, timeout=60).stderr
    assert copy in refusal, refusal

    run("cp", "-a", "s", "s.copy")
    unmount("s")
    insert("s")
    run("cp", "-a", "s.copy/metadata", "s")
    server = serve("p", "--metadata-disk", "s")
    ledger.verify()
    server.stop()


def three_disks() -> None:
    """The other members go on, and the chunk server of the read-only disk serves, also after a restart."""
    for disk in "abc":
        insert(disk)
    server = serve("a", "b", "c")
    ledger = fill("a")
    until("all copies", lambda: dfsctl_json("cluster fsck", code=None).get("files_lacking_copies") == 0, pause=0.5)
    go_read_only("a")
    with ledger.load():
        ledger.grows()
    until("all files", lambda: ledger.verify() is None, tolerated=S3_ERRORS)
    assert READ_ONLY not in server.log.read_text()
    server.stop()

    repair("a", "loop,ro")
    server = serve("a", "b", "c")
    ledger.verify()
    until("the chunk server of the read-only disk", lambda: disk_states().get("main-disk1") == "read-only", pause=0.5)
    server.stop()


def disk_states() -> dict[str, str]:
    return {node["node_id"]: node["disk_state"] for node in dfsctl_json("node ls", code=None).get("nodes", [])}


run_cases(one_disk, two_disks, metadata_disk, three_disks)
