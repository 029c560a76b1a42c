"""Modes, owners, media types, tags and ACLs."""

import os
import stat
from pathlib import Path

from buckets import history
from helpers import dfsctl_json, run
from mount_cases import until
from objects import Objects, visit


def chmod_is_in_place(case):
    dfsctl_json("bucket set", case.bucket, "--versioning", "on")
    objects = Objects(case)
    dfsctl_json("bucket public-acls", case.bucket, "allow")
    objects.put("tool", b"public", ACL="public-read")
    ours, theirs = case.mount("a").path / "tool", case.mount("b").path / "tool"
    assert stat.S_IMODE(theirs.stat().st_mode) == 0o644
    run("chmod", "a+x", ours)
    os.utime(ours, (0, 1_000_000_000))
    until("the attributes", lambda: (stat.S_IMODE(theirs.stat().st_mode), theirs.stat().st_mtime) == (0o755, 10**9))
    assert objects.anonymous_get("tool") == (200, b"public")
    assert history(case, "tool") == [b"public"]


def temporary_file_keeps_attributes(case):
    """The calls of rsync, after which the file is renamed, or stays, or its mount stops."""
    mount, theirs = case.mount("a"), case.mount("b").path

    def make(name):
        with open(os.open(mount.path / name, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            file.write(b"content")
        os.utime(mount.path / name, (0, 10**9))
        (mount.path / name).chmod(0o755)
        assert has_attributes(mount.path / name)
        return mount.path / name

    def has_attributes(path):
        with path.open("rb") as file:
            found = os.fstat(file.fileno())
            return (stat.S_IMODE(found.st_mode), found.st_mtime, file.read()) == (0o755, 10**9, b"content")

    make(".renamed.AbC123").rename(mount.path / "renamed")
    assert has_attributes(theirs / "renamed")
    make(".stays.AbC123")
    until("the attributes", lambda: has_attributes(theirs / ".stays.AbC123"), seconds=30)
    make(".last.AbC123")
    mount.stop()
    assert has_attributes(theirs / ".last.AbC123")


def chown_by_root_is_stored(case):
    mount = case.mount("mount")
    (mount.path / "file").write_bytes(b"content")
    os.chown(mount.path / "file", 1234, 5678)
    mount.remount()
    found = (mount.path / "file").stat()
    assert (found.st_uid, found.st_gid) == (1234, 5678)


def copy_keeps_labels_of_target(case):
    objects = Objects(case)
    objects.put("a.html", b"source", ContentType="text/html", Tagging="of=a", Metadata={"by": "ann"})
    objects.put("b.css", b"target", ContentType="text/x-own", Tagging="of=b", Metadata={"by": "bob"})
    top = case.mount("mount").path
    for name in ["b.css", "new.css"]:
        run("cp", top / "a.html", top / name)
        until("the copy", lambda name=name: objects.get(name) == b"source")
    assert objects.labels("b.css") == ("text/x-own", {"of": "b"}, "bob"), objects.labels("b.css")
    assert objects.labels("new.css") == ("text/css", {}, None), objects.labels("new.css")
    (top / "folder").mkdir()
    run("cp", top / "b.css", top / "folder")
    until("the copy", lambda: objects.get("folder/b.css") == b"source")
    assert objects.labels("folder/b.css")[:2] == ("text/x-own", {"of": "b"}), objects.labels("folder/b.css")


def save_by_rename_keeps_labels(case):
    objects = Objects(case)
    dfsctl_json("bucket public-acls", case.bucket, "allow")
    objects.put("page", b"old", ContentType="text/x-own", Tagging="k=v", Metadata={"by": "ann"}, ACL="public-read")
    run("sed", "-i", "s/old/new/", case.mount("mount").path / "page")
    assert objects.labels("page") == ("text/x-own", {"k": "v"}, "ann"), objects.labels("page")
    assert objects.anonymous_get("page") == (200, b"new")


def edit_keeps_labels(case):
    objects = Objects(case)
    objects.put("page.html", b"old", ContentType="text/x-own", Tagging="k=v", Metadata={"by": "ann"})
    path = case.mount("mount").path / "page.html"
    for mode, content in [("r+b", b"new"), ("ab", b"newnew"), ("wb", b"new")]:
        with path.open(mode) as file:
            file.write(b"new")
        assert objects.get("page.html") == content
        assert objects.labels("page.html") == ("text/x-own", {"k": "v"}, "ann"), mode


def new_file_has_type(case):
    objects, top = Objects(case), case.mount("mount").path
    (top / "index.html").write_bytes(b"<p>")
    Path("style.css").write_bytes(b"p {}")
    # It writes a file with another extension, and renames that.
    run("rsync", "style.css", top)
    assert [objects.labels(key)[0] for key in ["index.html", "style.css"]] == ["text/html", "text/css"]


def upload_link_gives_type(case):
    url = dfsctl_json("share --upload", f"{case.source}/inbox/")["url"].rstrip("/")
    assert visit(f"{url}/cat.jpg", "PUT", b"picture")[0] in (200, 201)
    assert Objects(case).labels("inbox/cat.jpg")[0] == "image/jpeg"


def put_gives_type(case):
    Path("site").mkdir()
    for name in ["index.html", "cat.JPG", "plain"]:
        Path("site", name).write_bytes(b"content")
    dfsctl_json("put -r -T site", case.source)
    dfsctl_json("put site/index.html", f"{case.source}/renamed.css")
    dfsctl_json("put -", f"{case.source}/piped.json")
    dfsctl_json("put site/index.html --content-type a/b", f"{case.source}/given.html")
    dfsctl_json("put site/index.html --content-type=", f"{case.source}/none.html")
    wanted = {"index.html": "text/html", "cat.JPG": "image/jpeg", "plain": "", "renamed.css": "text/css"}
    wanted |= {"piped.json": "application/json", "given.html": "a/b", "none.html": ""}
    found = {key: dfsctl_json("stat", f"{case.source}/{key}")["content_type"].split(";")[0] for key in wanted}
    assert found == wanted, found


CASES = [
    *[chmod_is_in_place, chown_by_root_is_stored, copy_keeps_labels_of_target, save_by_rename_keeps_labels],
    *[edit_keeps_labels, new_file_has_type, upload_link_gives_type, put_gives_type, temporary_file_keeps_attributes],
]
