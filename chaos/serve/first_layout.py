"""What the first start of `dfsctl serve` makes of five data disks and a metadata disk, which is then lost."""

import hashlib
import os
from pathlib import Path

import statements
from helpers import dfsctl, dfsctl_json, run
from served import BUCKET, Ledger, run_cases, serve

DATA_DISKS = "abcde"
ARGUMENTS = [*DATA_DISKS, "--metadata-disk", "ssd"]

# The disks are in memory.
os.environ.update(DFS_SEGMENT_BYTES=str(4 << 20), DFS_BALLAST_BYTES=str(4 << 20), DFS_DRAIN_SECONDS="1")
os.environ.update(DFS_NODE_HEARTBEAT_MS="300")


def insert_new(disk: str) -> None:
    Path(disk).mkdir(exist_ok=True)
    run("mount", "-t", "tmpfs", "-o", "size=400M,mode=755", "none", disk)


def code_and_metadata_disk() -> None:
    for disk in [*DATA_DISKS, "ssd"]:
        insert_new(disk)
    server = serve(*ARGUMENTS).says("the erasure code 2+2").says("If any two data disks die, no chunk is lost")
    backed_up = statements.BACKED_UP.search(server.log.read_text())
    assert backed_up and Path(backed_up[2]).name == "ssd"
    assert [path.parts[0] for path in Path().glob("*/metadata/member")] == ["ssd"]
    assert not Path("ssd/IDENTITY").exists(), "the metadata disk has a chunk store"

    ledger, body = Ledger("a"), os.urandom(3 << 20)
    ledger.put()
    ledger.put()
    ledger.keys.append(hashlib.sha256(body).hexdigest())
    ledger.s3.put_object(Bucket=BUCKET, Key=ledger.keys[-1], Body=body)
    assert dfsctl_json(f"stat dfs://{BUCKET}/{ledger.keys[-1]}")["erasure"] == "2+2"
    server.stop()

    run("umount", "ssd")
    insert_new("ssd")
    dfsctl("serve", *ARGUMENTS, "--restore", backed_up[1])
    server = serve(*ARGUMENTS)
    ledger.verify()
    assert dfsctl_json("cluster default-redundancy")["erasure"] == "2+2"
    server.stop()


run_cases(code_and_metadata_disk)
