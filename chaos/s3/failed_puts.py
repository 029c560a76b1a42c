"""A failed put gives its space back, and no put is acknowledged on a guess. Arguments name cases."""

import base64
import contextlib
import functools
import hashlib
import http.client
import json
import os
import signal
import ssl
import subprocess
import sys
import time
import traceback
import urllib.parse
from pathlib import Path

import s3_helpers
from helpers import DFSCTL, dfsctl, dfsctl_json, until
from own_cluster import own_cluster

MIB = 1 << 20
SIZE = 13 * MIB
SETTINGS = dict(DFS_CAPACITY=str(96 * MIB), DFS_TRASH_PERIOD_MS="500", DFS_BACKGROUND_MS="100", DFS_TICK_MS="100")


def data_dir():
    return Path(os.environ["DFSCTL_CONFIG"]).parent


def cluster():
    return json.loads((data_dir() / "cluster.json").read_text())


def connect(address):
    tls = ssl.create_default_context(cafile=cluster()["ca"])
    return http.client.HTTPSConnection(address, context=tls, timeout=30)


def begin_put(s3, bucket, key, length, headers=(), **part):
    """Sends the head of a PutObject or an UploadPart."""
    parameters = dict(Bucket=bucket, Key=key, **part)
    url = urllib.parse.urlsplit(s3.generate_presigned_url("upload_part" if part else "put_object", parameters))
    connection = connect(url.netloc)
    connection.putrequest("PUT", f"{url.path}?{url.query}")
    for header in [("content-length", str(length)), *headers]:
        connection.putheader(*header)
    connection.endheaders()
    return connection


def status():
    return dfsctl_json("cluster status")


def available():
    """`used` would not do, because it has the bytes that a segment has preallocated."""
    return sum(node["free"] + node["reclaimable"] for node in status()["nodes"])


@functools.cache
def available_at_first():
    until("the free space of all nodes", lambda: all(node["free"] for node in status()["nodes"]))
    return available()


def live_bytes():
    return available_at_first() - available()


@contextlib.contextmanager
def leaves_nothing():
    """Yields a function that waits until some of the put is on the disks."""
    before = live_bytes()
    yield lambda: until("stored chunks", lambda: live_bytes() > before + 12 * MIB, 20)
    until("the space of the put", lambda: live_bytes() < before + MIB, 20)


def cut_put(s3):
    for bucket in ["copies", "coded"]:
        with leaves_nothing() as stored:
            connection = begin_put(s3, bucket, "cut", 2 * SIZE)
            connection.send(os.urandom(SIZE))
            stored()
            connection.close()


def wrong_md5(s3):
    with leaves_nothing():
        wrong = ("content-md5", base64.b64encode(hashlib.md5(b"other").digest()).decode())
        connection = begin_put(s3, "copies", "md5", SIZE, [wrong])
        connection.send(os.urandom(SIZE))
        response = connection.getresponse()
        assert b"BadDigest" in response.read(), response.status
        # Until a heartbeat has counted the chunks.
        time.sleep(1.2)


def part_of_an_aborted_upload(s3):
    with leaves_nothing() as stored:
        upload = s3.create_multipart_upload(Bucket="copies", Key="parts")["UploadId"]
        connection = begin_put(s3, "copies", "parts", SIZE + 1, UploadId=upload, PartNumber=1)
        connection.send(os.urandom(SIZE))
        stored()
        s3.abort_multipart_upload(Bucket="copies", Key="parts", UploadId=upload)
        connection.send(b"!")
        assert connection.getresponse().status == 404


def interrupted_dfsctl(_):
    with leaves_nothing() as stored:
        with subprocess.Popen([DFSCTL, "-q", "put", "-", "dfs://copies/piped"], stdin=subprocess.PIPE) as put:
            put.stdin.write(os.urandom(SIZE))
            put.stdin.flush()
            stored()
            shown = status().get("unlisted_bytes", 0)
            put.send_signal(signal.SIGINT)
            assert put.wait(10) == 130
    assert shown > 8 * MIB and status()["unlisted_bytes"] == 0, shown


def abort_spares_a_shared_chunk(s3):
    content = os.urandom(SIZE)
    with leaves_nothing() as stored:
        cut = begin_put(s3, "copies", "cut", 2 * SIZE)
        cut.send(content)
        stored()
        s3.put_object(Bucket="copies", Key="shared", Body=content[: 8 * MIB])
        cut.close()
        until("the purge of the third chunk", lambda: live_bytes() < 28 * MIB, 15)
        assert s3.get_object(Bucket="copies", Key="shared")["Body"].read() == content[: 8 * MIB]
        dfsctl("rm --purge dfs://copies/shared")


def too_large(s3):
    response = begin_put(s3, "copies", "large", 400 * MIB, [("expect", "100-continue")]).sock.recv(4096)
    assert response.startswith(b"HTTP/1.1 507"), response


def fills_the_disks(s3):
    """Its length is not known. It gets 507, and a put of most of the free space succeeds afterwards."""
    free = min(node["free"] for node in status()["nodes"])
    with leaves_nothing():
        Path("endless").write_bytes(os.urandom(2 * free))
        with open("endless", "rb") as endless:
            refused = subprocess.run([DFSCTL, "put", "-", "dfs://copies/endless"], stdin=endless, capture_output=True)
        assert b"no_space" in refused.stderr, refused.stderr
        time.sleep(1.2)
    until("free space", lambda: min(node["free"] for node in status()["nodes"]) > free * 0.9, 30)
    connection = begin_put(s3, "copies", "most", size := free * 3 // 4)
    connection.send(os.urandom(size // 2 + 4 * MIB))
    time.sleep(1.2)
    connection.send(os.urandom(size - size // 2 - 4 * MIB))
    response = connection.getresponse()
    assert response.status == 200, response.read()
    dfsctl("rm --purge dfs://copies/most")


def segments():
    """With the length of what they hold."""
    return {path: len(path.read_bytes().rstrip(b"\0")) for path in data_dir().glob("n*/**/segments/*.seg")}


def put_onto_rot(s3):
    for bucket, is_known_as_lost in [("copies", False), ("copies", True), ("coded", False), ("coded", True)]:
        content, before = os.urandom(3 * MIB), segments()
        s3.put_object(Bucket=bucket, Key="old", Body=content)
        until("all copies", lambda: status()["deficits"] == 0, 15)
        grown = [(path, before.get(path, 0)) for path, end in segments().items() if end > before.get(path, 0) + MIB]
        assert len(grown) == 3, grown
        for path, start in grown:
            with open(path, "r+b") as segment:
                segment.seek(start + MIB // 2)
                segment.write(b"rot" * 10)
        if is_known_as_lost:
            assert dfsctl("cluster fsck --verify", code=None).returncode != 0
            until("the loss", lambda: status()["deficits"] == 1, 15)
        s3.put_object(Bucket=bucket, Key="new", Body=content)
        for key in ["new", "old"]:
            dfsctl(f"get dfs://{bucket}/{key} back")
            assert Path("back").read_bytes() == content
            Path("back").unlink()


def rest(path, body):
    address = next(one["addresses"]["api"] for one in cluster()["processes"] if one["id"] == "m1")
    key = (data_dir() / "admin.key").read_text().strip()
    connection = connect(address)
    headers = {"authorization": f"Bearer {key}", "content-type": "application/json"}
    connection.request("POST", path, json.dumps(body), headers)
    response = connection.getresponse()
    return response.status, json.load(response)


def planned_commit(key):
    plan = rest("/init_upload", {"path": f"/copies/{key}", "size": 100_000})[1]
    Path("plan.json").write_text(json.dumps(plan))
    Path("chunk").write_bytes(os.urandom(100_000))
    chunk = json.loads(dfsctl("chunk put --plan plan.json --index 0 chunk").stdout)
    return {"upload_id": plan["upload_id"], "chunks": [chunk]}


def commit_with_other_metadata(_):
    commit = planned_commit("repeated") | {"content_type": "text/plain", "user_metadata": {"a": "1"}}
    assert [rest("/commit_upload", commit)[0] for _ in range(2)] == [200, 200]
    for other in [{"content_type": "text/html"}, {"user_metadata": {"a": "2"}}, {"user_metadata": {}}]:
        assert rest("/commit_upload", commit | other)[0] == 409, other


def commit_while_the_nodes_pause(_):
    commit = planned_commit("paused")
    wrong = commit | {"chunks": [commit["chunks"][0] | {"secret": base64.b64encode(bytes(32)).decode()}]}
    nodes = [one["pid"] for one in dfsctl_json("dev status")["servers"] if one["role"] == "chunk-server"]
    try:
        for pid in nodes:
            os.kill(pid, signal.SIGSTOP)
        paused = rest("/commit_upload", wrong)
    finally:
        for pid in nodes:
            os.kill(pid, signal.SIGCONT)
    assert paused[0] == 503, paused
    until("the refusal of the secret", lambda: rest("/commit_upload", wrong)[0] == 400, 15)
    until("the commit", lambda: rest("/commit_upload", commit)[0] == 200, 15)


# The first ones need a cluster without any chunk.
CASES = [
    cut_put,
    wrong_md5,
    part_of_an_aborted_upload,
    interrupted_dfsctl,
    abort_spares_a_shared_chunk,
    too_large,
    fills_the_disks,
    put_onto_rot,
    commit_with_other_metadata,
    commit_while_the_nodes_pause,
]


def passes(case, s3):
    began = time.monotonic()
    try:
        case(s3)
    except Exception:
        print(f"  FAILED  {case.__name__}\n{traceback.format_exc()}", flush=True)
        return False
    print(f"  ok      {case.__name__}, {time.monotonic() - began:.1f} s", flush=True)
    return True


if __name__ == "__main__":
    by_name = {case.__name__: case for case in CASES}
    with own_cluster(gateways=1, **SETTINGS):
        dfsctl("bucket create copies")
        dfsctl("bucket create coded --erasure 2+1")
        client = s3_helpers.connect(data_dir() / "s3.env", signature_version="s3v4")
        sys.exit(not all([passes(by_name[name], client) for name in sys.argv[1:] or by_name]))
