"""One-way syncs with a real exFAT, and with mounts inside the folder. It needs root, FUSE and loop devices."""

import os
import shutil
from contextlib import contextmanager
from pathlib import Path

from helpers import run
from sync_cases import assert_equal, does_nothing, main, names, sync, write

os.environ["PATH"] += ":/usr/sbin:/sbin"


@contextmanager
def exfat(path):
    """Mounts the case's image, which is made at the first use."""
    if not os.path.exists("image"):
        with open("image", "wb") as image:
            image.truncate(16 << 20)
        run("mkfs.exfat", "image")
    os.makedirs(path, exist_ok=True)
    device = run("losetup", "--find", "--show", "image", text=True).strip()
    try:
        run("mount.exfat-fuse", device, path)
        try:
            yield
        finally:
            run("umount", path)
    finally:
        run("losetup", "--detach", device)


def case_only_renames(remote, _):
    for name in ["readme.txt", "docs/a", "docs/b", "x", "y", "z"]:
        write(f"src/{name}", name)
    with exfat("usb"):
        sync("src", remote)
        sync(remote, "usb/f")
        for flags, renames in [
            ([], [("readme.txt", "README.txt"), ("docs", "Docs")]),
            (["--delete"], [("README.txt", "Readme.txt"), ("Docs/a", "Docs/A"), ("Docs", "DOCS")]),
        ]:
            for old, new in renames:
                os.rename(f"src/{old}", f"src/{new}")
            sync("--delete", "--force", "src", remote)
            before = names("usb/f")
            sync(*flags, "--dry-run", remote, "usb/f")
            assert names("usb/f") == before
            sync(*flags, remote, "usb/f")
            assert names("usb/f") == names("src"), names("usb/f")
            does_nothing("--delete", "usb/f", remote)
        assert Path("usb/f/Readme.txt").read_text() == "readme.txt"


def modes_and_times_stay(remote, _):
    write("src/private/key", "one", 0o600)
    write("src/plain", "one", 0o644)
    os.chmod("src/private", 0o700)
    long_ago = 1_700_000_000
    os.utime("src/plain", (long_ago, long_ago))
    sync("src", remote)
    with exfat("usb"):
        sync(remote, "usb/f")
    with exfat("usb"):
        assert os.stat("usb/f/plain").st_mtime == long_ago
        does_nothing("--checksum", remote, "usb/f")
        does_nothing("--checksum", "usb/f", remote)
        # These edits have one size, and often one time.
        for content in ["two", "six", "ten"]:
            write("usb/f/private/key", content)
            assert len(sync("usb/f", remote)["files"]) == 1, content
        write("usb/f/new/file")
        sync("usb/f", remote)
    sync(remote, "copy")
    wanted = {"": 0o755, "private": 0o700, "private/key": 0o600, "new": 0o755, "new/file": 0o644}
    modes = {name: os.stat(f"copy/{name}").st_mode & 0o777 for name in wanted}
    assert modes == wanted, modes


def names_that_do_not_fit(remote, _):
    for name in ["a", "A", "d/one", "D/two", "what?", "x", "y", "z"]:
        write(f"src/{name}", name)
    sync("src", remote)
    with exfat("usb"):
        for sides in [(remote, "usb/f"), (remote, "usb/f"), ("usb/f", remote)]:
            failed = [failure["path"] for failure in sync("--delete", *sides, code=1)["failed"]]
            assert failed == [f"{remote}/{name}" for name in ["a", "d/one", "what?"]], failed
            assert names("usb/f") == ["A", "D/two", "x", "y", "z"] and Path("usb/f/A").read_text() == "A"
    sync(remote, "copy")
    assert_equal("copy", "src")


def missing_mount(remote, _):
    for name in "abc":
        write(f"src/{name}")
    with exfat("src/usb"):
        write("src/usb/photo")
        sync("--delete", "src", remote)
    for _ in range(2):
        assert "mount_missing" in sync("--delete", "--force", "src", remote, code=4)["said"]
        sync(remote, "src", code=4)
        sync("--delete", "--exclude=/usb/", "src", remote)
        # Desktops remove the mount point too.
        shutil.rmtree("src/usb", ignore_errors=True)
    with exfat("src/usb"):
        does_nothing("--delete", "src", remote)
    assert [file["action"] for file in sync("--delete", "--forget-mounts", "src", remote)["files"]] == ["delete"]
    does_nothing("--delete", "src", remote)


def another_disk(remote, _):
    for name in "abc":
        write(f"src/{name}")
    with exfat("src/usb"):
        write("src/usb/photo")
        sync("src", remote)
    os.remove("image")
    with exfat("src/usb"):
        assert "src/usb" in sync("--delete", "src", remote, code=4)["said"]
        assert [file["action"] for file in sync("--delete", "--force", "src", remote)["files"]] == ["delete"]


main(case_only_renames, modes_and_times_stay, names_that_do_not_fit, missing_mount, another_disk)
