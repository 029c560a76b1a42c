"""What a release leaves for its successor: a mount's spool, a partly used upload link, bound shares and cuts.

    unfinished.py PROGRAMS CLUSTER    goes on with each, and so changes the data

The spool is that of a mount whose commits a quota refused, and which was then killed while a file was open.
"""

import contextlib
import dataclasses
import json
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from contents import (
    BOUND_LINK,
    CURL,
    CUT_FILE,
    CUT_LINES,
    HTTP_ERROR,
    NOT_FOUND,
    UPLOAD_LINK,
    Contents,
    content,
    numbered_lines,
)
from programs import Programs

FOLDER = "dfs://mounted/work/"
BASE, NEW, TAIL, HALF = (content(label, 17_000) for label in ["base", "new", "tail", "half"])


def with_spool(programs: Programs) -> Programs:
    return dataclasses.replace(programs, state=programs.cluster / "client-state")


def leave_spool(programs: Programs) -> None:
    dfsctl = with_spool(programs).dfsctl
    dfsctl("bucket", "create", "mounted")
    point = Path(tempfile.mkdtemp())
    pid = dfsctl("mount", FOLDER, str(point))["pid"]
    with contextlib.ExitStack() as after:
        after.callback(point.rmdir)
        after.callback(subprocess.run, ["umount", "--lazy", point], check=True)
        after.callback(os.kill, pid, signal.SIGKILL)
        (point / "edited").write_bytes(BASE)
        (point / "link").symlink_to("edited")
        (point / "folder").mkdir(mode=0o750)
        dfsctl("quota", "set", "--bucket=mounted", "--bytes=20000", "--files=99")
        for name, data in [("folder/new", NEW), ("edited", TAIL)]:
            with contextlib.suppress(OSError), (point / name).open("ab") as file:
                file.write(data)
        os.write(os.open(point / "open", os.O_WRONLY | os.O_CREAT), HALF)
    dfsctl("quota", "set", "--bucket=mounted", "--bytes=1G")
    check_export(programs)


def check_export(programs: Programs) -> None:
    programs = with_spool(programs)
    (mount,) = programs.dfsctl("spool", "ls")["mounts"]
    with tempfile.TemporaryDirectory() as work:
        to = Path(work, "exported")
        # It exits with 1, because two files are not whole.
        done = programs.run("dfsctl", "spool", "export", mount["mount_point"], str(to))
        found = {str(path.relative_to(to)): path.read_bytes() for path in to.rglob("*") if path.is_file()}
    wanted = {"folder/new": NEW, "edited.partial": bytes(len(BASE)) + TAIL, "open.partial": HALF}
    assert found == wanted, (list(found), mount, done)


def check_commit(programs: Programs) -> None:
    if not os.access("/dev/fuse", os.R_OK | os.W_OK):
        print("  LEFT OUT: the commit of the spool, which needs FUSE")
        return
    dfsctl = with_spool(programs).dfsctl
    assert dfsctl("spool", "commit", "--config=dfsctl.toml") == {"committed": 3}
    assert dfsctl("spool", "ls") == {"mounts": []}
    names = [entry.get("path", "").removeprefix(FOLDER) for entry in dfsctl("ls", "-r", FOLDER)["entries"]]
    (conflict,) = (name for name in names if name.startswith("open.conflict-"))
    for name, data in [("folder/new", NEW), ("edited", BASE + TAIL), (conflict, HALF)]:
        assert programs.output("dfsctl", "cat", FOLDER + name) == data, name
    print("  the spool is committed")


def check_upload_link(programs: Programs) -> None:
    """The link takes two files, and has got one."""
    link = json.loads((programs.cluster / UPLOAD_LINK).read_text())["url"]
    send = [*CURL, "-X", "PUT", "--data-binary", "@-"]
    programs.output(*send, f"{link}/second", stdin=NEW)
    assert programs.output("dfsctl", "cat", "dfs://team/inbox/second") == NEW
    assert programs.run(*send, f"{link}/third", stdin=NEW).returncode == HTTP_ERROR


def check_bound_shares(programs: Programs) -> None:
    """The link and the grant follow another rename, and end with their folder."""
    link = json.loads((programs.cluster / BOUND_LINK).read_text())["url"]
    reads = {(*CURL, f"{link}/a"): HTTP_ERROR, ("dfsctl", "--config=bob.toml", "cat", "dfs://bound/third/a"): NOT_FOUND}
    programs.dfsctl("mv", "-r", "--keep-links", "dfs://bound/second/", "dfs://bound/third/")
    for command in reads:
        assert programs.output(*command) == b"shared", command
    programs.dfsctl("rm", "dfs://bound/third/a")
    programs.dfsctl("put", "-", "dfs://bound/third/a", stdin=b"private")
    for command, refusal in reads.items():
        assert programs.run(*command).returncode == refusal, command
    print("  the bound shares have followed their folder, and ended with it")


def check_cuts(programs: Programs) -> None:
    """Today's dfsctl cuts where the release did, so it has nothing to send."""
    put = programs.dfsctl("put", "--cut-by-content", "-", f"{CUT_FILE}-again", stdin=numbered_lines(CUT_LINES))
    assert put["sent_bytes"] == 0, put
    print("  the cuts by content are the same")


def check_prefix_key(programs: Programs) -> None:
    """The key was made for the prefix `two`, which is a folder."""
    gateway = next(one for one in programs.dfsctl("dev", "status")["servers"] if one["role"] == "gateway")
    programs.dfsctl("put", "-", "dfs://files/two/a", stdin=NEW)
    signed = Contents(programs).signed_curl("prefix.env")
    assert programs.output(*signed, f"https://{gateway['address']}/files/two/a") == NEW


def main(folder: str, cluster: str) -> None:
    programs = Programs(Path(folder), Path(cluster))
    check_export(programs)
    check_commit(programs)
    check_upload_link(programs)
    check_prefix_key(programs)
    if (programs.cluster / BOUND_LINK).exists():
        check_bound_shares(programs)
        check_cuts(programs)


if __name__ == "__main__":
    main(*sys.argv[1:])
