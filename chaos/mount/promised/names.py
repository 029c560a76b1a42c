"""Renames, removals and inode numbers."""

import errno
import os
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from helpers import dfsctl, dfsctl_json, run
from mount_cases import ROUNDS, config_with, error_of, fails_with, until
from objects import Objects, visit


def moved_folder_is_not_made_again(case):
    ours, theirs, objects = case.mount("a").path, case.mount("b").path, Objects(case)
    objects.put("job/first", b"first")
    folder = os.open(ours / "job", os.O_RDONLY)
    case.callback(error_of, os.close, folder)
    (theirs / "job").rename(theirs / "done")

    def write():
        with open(os.open("next", os.O_WRONLY | os.O_CREAT, dir_fd=folder), "wb") as file:
            file.write(b"next")

    errors = {"done/next": error_of(write), "done/sub/": error_of(lambda: os.mkdir("sub", dir_fd=folder))}
    assert set(errors.values()) <= {0, errno.ESTALE, errno.ENOENT}, errors
    assert objects.keys() == ["done/first", *[key for key, error in errors.items() if not error]], objects.keys()


def open_file_follows_its_folder(case):
    dfsctl_json("bucket set", case.bucket, "--versioning", "on")
    ours, theirs, objects = case.mount("a").path, case.mount("b").path, Objects(case)
    for mover in [ours, theirs]:
        old, new = f"old-{mover.name}", f"new-{mover.name}"
        objects.put(f"{old}/file", b"first")
        with (ours / old / "file").open("r+b", buffering=0) as file:
            (mover / old).rename(mover / new)
            file.write(b"second")
        assert objects.get(f"{new}/file") == b"second"
        with (ours / new / "file").open("ab", buffering=0) as file:
            (mover / new / "file").rename(mover / new / "renamed")
            file.write(b", third")
        assert objects.get(f"{new}/renamed") == b"second, third"
    assert objects.keys() == ["new-a/renamed", "new-b/renamed"], objects.keys()


def touch_on_two_mounts(case):
    """The calls of two `touch` commands, interleaved."""
    tops, objects = [case.mount(name).path for name in "ab"], Objects(case)
    objects.put("old", b"content")
    for name in ["new", "old"]:
        files = [case.open(top / name, os.O_WRONLY | os.O_CREAT) for top in tops]
        for file in files:
            os.utime(file.fileno())
        for file in files:
            file.close()
    until("the new file", lambda: objects.get("new") == b"")
    until("empty spools", lambda: not any(mount["files"] for top in tops for mount in spools_of(top)))
    assert objects.keys() == ["new", "old"] and objects.get("old") == b"content", objects.keys()


def spools_of(mount_point):
    return dfsctl_json("spool ls", mount_point)["mounts"]


def inode_numbers_outlive_remount(case):
    objects, names = Objects(case), ["one", "two", "one/file", "two/file"]
    for folder in names[:2]:
        objects.put(f"data/{folder}/file", folder.encode())
    mount = case.mount("mount")
    backup = ["tar", "--listed-incremental=snapshot", "--no-check-device", "-C", mount.path, "-cf"]
    before = {name: (mount.path / "data" / name).stat().st_ino for name in names}
    run(*backup, "full.tar", "data")
    mount.remount()
    assert {name: (mount.path / "data" / name).stat().st_ino for name in reversed(names)} == before
    run(*backup, "next.tar", "data")
    for archive in ["full.tar", "next.tar"]:
        run("tar", "--listed-incremental=/dev/null", "-xf", archive)
    assert [Path("data", folder, "file").read_text() for folder in names[:2]] == names[:2]


def renames_are_atomic(case):
    """One page of a listing is one state of the bucket."""
    objects, files = Objects(case), [f"{number}" for number in range(8)]
    for key in ["file-0", *[f"folder-0/{name}" for name in files]]:
        objects.put(key, b"content")
    top = case.mount("mount").path

    def rename():
        for number in range(10 * ROUNDS):
            for kind in ["file", "folder"]:
                (top / f"{kind}-{number}").rename(top / f"{kind}-{number + 1}")

    with ThreadPoolExecutor() as pool:
        mover, is_done = pool.submit(rename), False
        while not is_done:
            is_done, (file, *keys) = mover.done(), objects.keys()
            assert re.fullmatch(r"file-\d+", file), file
            assert keys == [f"{keys[0].split('/')[0]}/{name}" for name in files], keys
        mover.result()
    assert file == f"file-{10 * ROUNDS}"


def large_folder_moves_beside_writer(case):
    """After EXDEV, mv copied the folder and then deleted it, with all that was written into it meanwhile."""
    Path("old").mkdir()
    for number in range(1100):
        Path("old", str(number)).touch()
    dfsctl_json("put -r -T old", f"{case.source}/old")
    dfsctl_json("user add", case.bucket, "--key-file", "grantee.key")
    dfsctl_json("share grant --read", f"{case.source}/old/", case.bucket)
    objects, ours, theirs, written = Objects(case), case.mount("a").path, case.mount("b").path, []
    with ThreadPoolExecutor() as pool:
        mover = pool.submit(os.rename, ours / "old", ours / "new")
        while not mover.done():
            name = f"{case.draw.randrange(1100)}-{len(written)}"
            error = error_of((theirs / "old" / name).write_bytes, b"written")
            assert error in (0, errno.ENOENT, errno.ESTALE), errno.errorcode[error]
            written += [] if error else [name]
        mover.result()
    keys = set(objects.keys())
    assert all(f"new/{number}" in keys and f"old/{number}" not in keys for number in range(1100))
    for name in written:
        assert {objects.get(f"{folder}/{name}") for folder in ["old", "new"]} == {b"written", None}, name
    dfsctl("cat", f"{case.source}/new/1099", "--config", config_with("grantee.key"))


def links_end_with_their_folder(case):
    """The links are the owner's, and another user moves and removes the folders."""
    objects, top = Objects(case), case.mount("mount", "--config", case.writer()).path
    links = {}
    for name in ["moved", "removed"]:
        (top / name).mkdir()
        (top / name / "file").write_bytes(b"shared")
        links[name] = dfsctl_json("share", f"{case.source}/{name}/")["url"].rstrip("/")
        assert visit(f"{links[name]}/file") == (200, b"shared")
    (top / "moved").rename(top / "elsewhere")
    run("rm", "-r", top / "removed")
    for name, url in links.items():
        objects.put(f"{name}/file", b"secret")
        assert visit(f"{url}/file")[0] in (403, 404, 410), f"the link of the {name} folder still works"


def rmdir_spares_content(case):
    objects = Objects(case)
    objects.put("x/", b"content under a key with a closing slash")
    with fails_with(errno.ENOTEMPTY):
        (case.mount("mount").path / "x").rmdir()
    assert objects.keys() == ["x/"]


def hidden_keys_are_named(case):
    objects = Objects(case)
    objects.put("folder//hidden", b"content")
    mount = case.mount("mount")
    run("rm", "-rf", mount.path / "folder", code=1)
    assert "folder//" in mount.log.read_text() and "folder//hidden" in objects.keys()


CASES = [
    *[moved_folder_is_not_made_again, open_file_follows_its_folder, touch_on_two_mounts],
    *[inode_numbers_outlive_remount, renames_are_atomic, links_end_with_their_folder],
    *[large_folder_moves_beside_writer, rmdir_spares_content, hidden_keys_are_named],
]
