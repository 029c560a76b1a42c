"""Which starts of `dfsctl serve` choose an erasure code, and what that code stores for a byte."""

import json
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from helpers import dfsctl, dfsctl_json, run, until
from served import BUCKET, Ledger, Server, run_cases, serve, servers

OBJECT_BYTES, STREAMS = 8 << 20, 16

# The disks are in memory.
os.environ.update(DFS_SEGMENT_BYTES=str(16 << 20), DFS_BALLAST_BYTES=str(4 << 20), DFS_DRAIN_SECONDS="1")


def new_disks(prefix: str, count: int) -> list[str]:
    disks = [f"{prefix}{number}" for number in range(count)]
    for disk in disks:
        Path(disk).mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=400M,mode=755", "none", disk)
    return disks


def remove(disks: list[str]) -> None:
    run("umount", *disks)


def default_code() -> str | None:
    return dfsctl_json("cluster default-redundancy")["erasure"]


def code_of(bucket: str) -> str | None:
    return dfsctl_json(f"bucket show {bucket}")["erasure"]


def busy_uploads_are_coded_at_once() -> None:
    disks = new_disks("busy", 12)
    server = serve(*disks, "--host", "127.0.0.1").says("8+3, which stores 1.38 bytes for each byte")
    # A chunk that was put as replicas must stay so, to be counted.
    dfsctl("cluster workers pause recode")
    s3, count = Ledger(disks[0]).s3, 2 * STREAMS

    def put(number: int) -> None:
        s3.put_object(Bucket=BUCKET, Key=str(number), Body=os.urandom(OBJECT_BYTES))

    with ThreadPoolExecutor(STREAMS) as pool:
        list(pool.map(put, range(count)))

    def bytes_for_a_byte() -> float:
        """0 until the heartbeats have reported every shard."""
        nodes = dfsctl_json("node ls")["nodes"]
        ratio = sum(node["used"] for node in nodes) / (count * OBJECT_BYTES)
        return ratio if ratio >= 11 / 8 else 0

    stored = until("the heartbeats", bytes_for_a_byte, pause=1)
    status = dfsctl_json("cluster status")
    assert status["chunks_to_recode"] <= status["chunks"] // 25, status["chunks_to_recode"]
    print(f"{stored:.3f} bytes stored for a byte, {status['coded_chunks']} of {status['chunks']} chunks coded")
    assert stored <= 1.5, stored

    said = dfsctl("cluster token create b=127.0.0.2 --disks 4").stderr
    assert "cannot place the erasure code 8+3" in said and f"--erasure 2+2` for {BUCKET}" in said, said
    server.stop()
    remove(disks)


def added_disks_and_later_starts_choose_nothing() -> None:
    disks = new_disks("added", 6)
    serve(*disks[:3]).stop()
    server = serve(*disks)
    assert (default_code(), code_of(BUCKET)) == (None, None)

    assert "needs 11 chunk servers" in dfsctl("cluster default-redundancy --erasure 8+3", code=4).stderr
    assert "bucket set BUCKET --erasure 2+2" in dfsctl("cluster default-redundancy --erasure 2+2").stdout
    server.stop()
    server = serve(*disks).says("the erasure code 2+2")
    Ledger(disks[0]).s3.create_bucket(Bucket="later")
    dfsctl("cluster default-redundancy --auto")
    assert (default_code(), code_of(BUCKET), code_of("later")) == (None, None, "2+2")
    server.stop()
    remove(disks)


def an_interrupted_founding_chooses_by_the_disks_of_its_repetition() -> None:
    disks = new_disks("cut", 6)
    # The stop nearly always comes before the founding has ended, and the manifest tells.
    server = Server(*disks[:5])
    until("the first member", servers, pause=0.005)
    server.stop()
    label = json.loads(Path(disks[0], "metadata/serve.json").read_text())
    expected = "3+2" if label["manifest"]["phase"] == "founding" else "2+2"
    server = serve(*disks)
    assert (default_code(), code_of(BUCKET)) == (expected, expected)
    server.stop()
    remove(disks)


def folders_on_one_device_get_no_code() -> None:
    disks = new_disks("shared", 4)
    server = serve(*disks[1:], f"{disks[0]}/one", f"{disks[0]}/two").says("no erasure code was chosen")
    assert (default_code(), code_of(BUCKET)) == (None, None)
    server.stop()
    remove(disks)


run_cases(
    busy_uploads_are_coded_at_once,
    added_disks_and_later_starts_choose_nothing,
    an_interrupted_founding_chooses_by_the_disks_of_its_repetition,
    folders_on_one_device_get_no_code,
)
