"""A bucket with a large trash is deleted in one request, purged and made again. The leader dies during the purge."""

import os
import signal
from datetime import UTC, datetime

import botocore.exceptions
from helpers import dfsctl, dfsctl_json, until
from s3_helpers import connect
from served import BUCKET, run_cases, serve, servers, voters

FILES = int(os.environ.get("CHAOS_DELETED_FILES", "3000"))
# These keys sort behind all others, so their chunks are the last rows that the purge reaches.
LARGE = {f"z/{number}": os.urandom(60_000) for number in range(10)}
os.environ.update(DFS_TRASH_PERIOD_MS="1000", DFS_FLOOR_LAG_MS="2000")


def status():
    return dfsctl_json("cluster status", code=None)


def log_index(of_status):
    return int(of_status["position"]) >> 16


def refuses(s3, bucket):
    try:
        s3.delete_bucket(Bucket=bucket)
    except botocore.exceptions.ClientError as error:
        return error.response["Error"]["Code"]


def fill_trash(s3):
    s3.create_bucket(Bucket="logs")
    dfsctl(f"bench small-write --bucket logs --count {FILES} --size 100 --parallel 64 --no-raw")
    dfsctl("rm -r dfs://logs/")
    for key, body in LARGE.items():
        s3.put_object(Bucket="logs", Key=key, Body=body)
    s3.put_object(Bucket=BUCKET, Key="shared", Body=LARGE["z/0"])
    assert refuses(s3, "logs") == "BucketNotEmpty"
    dfsctl("rm -r dfs://logs/z/")
    assert status()["chunks"] == len(LARGE)


def in_one_request():
    server = serve("a", "b", "c")
    until("three members", lambda: len(voters()) == 3)
    s3 = connect("a/metadata/s3.env", retries={"total_max_attempts": 1})
    fill_trash(s3)

    before, began = status(), datetime.now(UTC).isoformat()
    leader = servers()[before["leader"]]
    s3.delete_bucket(Bucket="logs")
    dfsctl("bucket purge logs")
    s3.create_bucket(Bucket="logs")
    s3.put_object(Bucket="logs", Key="z/1", Body=LARGE["z/1"])
    # Each page of the purge is an entry of the log.
    last = until("the purge", lambda: log_index(now := status()) > log_index(before) + 8 and now, pause=0)
    os.kill(leader, signal.SIGKILL)
    print(f"killed {log_index(last) - log_index(before)} entries later, with {last['trash_chunks']} chunks released")

    until("a new leader", lambda: status().get("term", 0) > before["term"])
    deletes = dfsctl(f"--output json audit search --operation Delete --since {began}").stdout.splitlines()
    assert not deletes, f"the gateway has purged {len(deletes)} files one by one"
    until("all chunks but the two in use to go", lambda: status().get("chunks") == 2, seconds=90 + FILES // 200)
    until("the copies to go", lambda: status().get("pending_purges") == 0)
    assert [entry["Key"] for entry in s3.list_object_versions(Bucket="logs")["Versions"]] == ["z/1"]
    dfsctl("stat --deleted dfs://logs/z/2", code=3)
    for bucket, key, body in [(BUCKET, "shared", LARGE["z/0"]), ("logs", "z/1", LARGE["z/1"])]:
        assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == body
    until("fsck", lambda: dfsctl("cluster fsck --verify", code=None).returncode == 0, pause=0.5)
    assert (dfsctl_json("cluster fsck")["versions_checked"], status()["inconsistent_rows"]) == (2, 0)

    dfsctl("bucket rm --purge-trash logs", code=4)
    dfsctl("rm dfs://logs/z/1")
    dfsctl("bucket rm --purge-trash logs")
    assert refuses(s3, "logs") == "NoSuchBucket"
    server.stop()


run_cases(in_one_request)
