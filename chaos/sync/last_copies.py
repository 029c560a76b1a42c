"""A sync with its default flags destroys no last copy. It needs root. Arguments name cases."""

import contextlib
import json
import os
import re
import subprocess
from pathlib import Path

from helpers import DFSCTL, dfsctl, dfsctl_json, until
from own_cluster import own_cluster
from sync_cases import does_nothing, main, names, sync, write

QUICK = {"DFS_NODE_HEARTBEAT_MS": "300", "DFS_NODE_SUSPECT_MS": "2500", "DFS_NODE_DOWN_MS": "4000"}
# Root without this right knows as little of another user's file as any user.
WITHOUT_LEASES = ["setpriv", "--bounding-set=-lease"]
OTHER_USER = 12345


def contents(folder):
    return sorted(Path(folder, name).read_text() for name in names(folder))


def stored(remote):
    keys = dfsctl_json("ls -r", f"{remote}/")["entries"]
    return sorted(dfsctl("cat", file["path"]).stdout for file in keys)


def fill(remote, *keys):
    for key in keys:
        write(f"origin/{key}", key)
    sync("origin", remote)


@contextlib.contextmanager
def watched(*words, wrapper=()):
    with open("watch.log", "w") as log:
        process = subprocess.Popen([*wrapper, DFSCTL, "sync", "--watch", *words], stdout=log, stderr=log)
    try:
        until("the first pass", lambda: "watching" in Path("watch.log").read_text(), seconds=20)
        yield
    finally:
        process.terminate()
        process.wait()


def first_download(remote, _):
    fill(remote, "newer", "older", "same")
    for folder in ["copy", "forced"]:
        for name, content in [("newer", "mine"), ("older", "mine too"), ("same", "same")]:
            write(f"{folder}/{name}", content)
        os.utime(f"{folder}/older", (0, 0))
    sync(remote, "copy")
    assert contents("copy") == ["mine", "mine too", "newer", "older", "same"], contents("copy")
    sync("--overwrite", remote, "forced")
    assert contents("forced") == ["newer", "older", "same"], contents("forced")


def first_download_with_delete(remote, _):
    fill(remote, "a", "b")
    for name in ["a", "b", "only-here"]:
        write(f"copy/{name}", name)
    for _ in range(2):
        assert "--force" in sync("--delete", remote, "copy", code=4)["said"]
    assert "only-here" in names("copy")
    sync("--delete", "--force", remote, "copy")
    assert names("copy") == ["a", "b"]


def first_upload(remote, _):
    fill(remote, "a", "b")
    write("other/a", "stale")
    write("other/b", "fresh")
    os.utime("other/a", (0, 0))
    os.utime("other/b", (2**32, 2**32))
    sync("other", remote)
    assert stored(remote) == ["a", "fresh", "stale"], stored(remote)


def denied_downloads(remote, _):
    bucket, config = remote.split("/")[2], Path(os.environ["DFSCTL_CONFIG"])
    fill(remote, "a", "b", "c", "d", "secret")
    dfsctl("user add ann --key-file ann.key")
    dfsctl(f"bucket share {bucket} ann --edit")
    own = f'api_key_file = "{Path("ann.key").absolute()}"'
    config.with_name("ann.toml").write_text(re.sub(r"(?m)^api_key_file.*$", own, config.read_text()))
    ann = f"--config={config.with_name('ann.toml')}"
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/t/secret"}
    write("policy", json.dumps({"Statement": [deny | {"Condition": {"StringEquals": {"aws:username": "ann"}}}]}))
    dfsctl(f"bucket policy {bucket} --set policy")
    dfsctl("get -r -T", ann, remote, "got", code=1)
    sync(ann, "--delete", "got", remote, code=None)
    assert "secret" in stored(remote), "a file is deleted that get was denied"
    sync(ann, remote, "copy", code=1)
    dfsctl(f"bucket policy {bucket} --clear")
    os.remove("copy/a")
    sync(ann, "--delete", "copy", remote)
    assert stored(remote) == ["b", "c", "d", "secret"], stored(remote)


def partial_download(remote, _):
    fill(remote, "a", "b", "c", "big.iso")
    sync("--exclude=*.iso", remote, "copy")
    fill(remote, "later")
    assert [file["action"] for file in sync("--delete", "copy", remote)["files"]] == ["keep", "keep"]
    sync("--delete", "--overwrite", "copy", remote)
    assert stored(remote) == ["a", "b", "c"], stored(remote)


def open_file_of_another_user(remote, _):
    fill(remote, "replaced", "deleted", "a", "b")
    with watched("--delete", "copy", remote, wrapper=WITHOUT_LEASES), contextlib.ExitStack() as stack:
        files = [stack.enter_context(open(f"copy/{name}", "a")) for name in ["replaced", "deleted"]]
        for file in files:
            os.chown(file.name, OTHER_USER, OTHER_USER)
        dfsctl("rm", f"{remote}/deleted")
        write("origin/replaced", "theirs")
        dfsctl("put origin/replaced", f"{remote}/replaced")
        until("the download", lambda: Path("copy/replaced").read_text() == "theirs", seconds=20)
        until("the delete", lambda: "deleted" in Path("watch.log").read_text(), seconds=20)
        for file in files:
            print(" later", end="", file=file, flush=True)
        wanted = {"replaced later", "deleted later"}
        assert wanted <= set(contents("copy")), contents("copy")
        until("the uploads", lambda: wanted <= set(stored(remote)), seconds=20)


def lost_files(remote, rng):
    """The last case, because it ends a chunk server."""
    bucket, folders = remote.split("/")[2], ["plain", "checksum", "first", "watch"]
    dfsctl(f"bucket set {bucket} --copies 1 --min-ack 1 --yes")
    for folder in folders:
        for number in range(8):
            write(f"{folder}/{number}", rng.randbytes(20_000).hex())
    dfsctl("dev kill n2 n3")
    until("two nodes down", lambda: dfsctl("node ls").stdout.count("down") >= 2, seconds=30)
    for folder in folders:
        sync(folder, f"{remote}/{folder}")
    os.rename("first", "moved")
    dfsctl("dev up --detach")
    dfsctl("dev kill n1")
    until("the loss", lambda: dfsctl_json("cluster fsck", bucket, code=None)["files_lost"] == 32, seconds=40)

    assert len(sync(f"{remote}/plain", "plain", code=1)["failed"]) == 8
    assert len(sync("--dry-run", "plain", f"{remote}/plain")["files"]) == 8
    assert sync("plain", f"{remote}/plain")["unchanged"] == 0
    sync("--checksum", "checksum", f"{remote}/checksum")
    sync("moved", f"{remote}/first")
    os.rename("moved", "first")
    with watched("watch", f"{remote}/watch"):
        for folder in folders:
            assert stored(f"{remote}/{folder}") == contents(folder), folder
    does_nothing("plain", f"{remote}/plain")


with own_cluster(**QUICK):
    main(
        first_download,
        first_download_with_delete,
        first_upload,
        denied_downloads,
        partial_download,
        open_file_of_another_user,
        lost_files,
    )
