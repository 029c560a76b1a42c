"""What dfsctl says and asks before a move or a restore gives files to new readers. Arguments name cases."""

import contextlib
import os
import pty
import re
import shlex
import subprocess
import sys

from audience.bucket import Bucket
from audience.users import Users
from helpers import DFSCTL
from own_cluster import own_cluster

QUESTION = "[y/N]"


def on_terminal(line, reply):
    """Runs it as the owner, and returns the exit code and what the terminal has shown."""
    terminal, device = pty.openpty()
    command = ["timeout", "60", "setsid", "--ctty", "--wait", DFSCTL, "--config", "owner.toml", *shlex.split(line)]
    with subprocess.Popen(command, stdin=device, stdout=device, stderr=device) as process:
        os.close(device)
        shown = ""
        # Reading fails once the command has closed the terminal.
        with contextlib.suppress(OSError):
            while part := os.read(terminal, 4096):
                shown += part.decode(errors="replace")
                if reply and QUESTION in shown:
                    os.write(terminal, f"{reply}\n".encode())
                    reply = ""
    os.close(terminal)
    return process.returncode, shown


def with_reused_name(users):
    """p/x is in the trash and q/x is private. Then p/ is made again, and shared with the viewer."""
    bucket = Bucket(users, "default")
    bucket.put("owner", "p/x")
    bucket.rm("owner", "p/")
    for key in ["p/y", "q/x"]:
        bucket.put("owner", key)
    assert bucket.share("owner", "p/", "viewer", "read").is_done
    return bucket


def commands(bucket):
    """Each with the key that the viewer reads afterwards."""
    return [
        (f"restore -r {bucket.address('p/')}", "p/x"),
        (f"mv {bucket.address('q/x')} {bucket.address('p/z')}", "p/z"),
        (f"mv -r {bucket.address('q/')} {bucket.address('p/')}", "p/q/x"),
    ]


def reads(bucket, key):
    return bucket.users.get(f"/b{bucket.path(key)}", "viewer") is not None


def a_terminal_is_asked(users):
    bucket, viewer = with_reused_name(users), users.names["viewer"]
    for line, key in commands(bucket):
        code, shown = on_terminal(f"--quiet {line}", "n")
        assert code == 1 and viewer in shown and not reads(bucket, key), f"{line}: {code} {shown}"
        code, shown = on_terminal(line, "y")
        assert code == 0 and shown.count(QUESTION) == 1 and reads(bucket, key), f"{line}: {code} {shown}"
        bucket.put("owner", "q/x")


def a_terminal_is_not_asked_without_need(users):
    bucket, viewer = with_reused_name(users), users.names["viewer"]
    code, shown = on_terminal(f"restore -r --dry-run {bucket.address('p/')}", "n")
    assert code == 0 and viewer in shown and QUESTION not in shown, shown
    for line, key in commands(bucket):
        code, shown = on_terminal(f"{line} --allow-shared", "n")
        assert code == 0 and viewer in shown and QUESTION not in shown and reads(bucket, key), f"{line}: {shown}"
        bucket.put("owner", "q/x")
    bucket.rm("owner", "p/y")
    for line in [f"restore {bucket.address('p/y')}", f"mv {bucket.address('p/y')} {bucket.address('p/w')}"]:
        code, shown = on_terminal(line, "n")
        assert code == 0 and "new reader" not in shown, f"{line}: {shown}"


def a_script_needs_the_flag(users):
    bucket, viewer = with_reused_name(users), users.names["viewer"]
    for line, key in commands(bucket):
        done = users.dfsctl("owner", f"--quiet {line}", code=4)
        assert viewer in done.stderr and "--allow-shared" in done.stderr and not reads(bucket, key), done.stderr
        users.dfsctl("owner", f"{line} --allow-shared", code=0)
        assert reads(bucket, key), line
        bucket.put("owner", "q/x")


def a_newer_link_gets_no_deleted_file(users):
    bucket = Bucket(users, "default")
    for key in ["p/x", "p/w", "p/y"]:
        bucket.put("owner", key)
    for key in ["p/x", "p/w"]:
        bucket.rm("owner", key)
    assert bucket.link("owner", "p/").is_done
    ((_, link),) = bucket.links.values()
    assert users.get(f"{link.rstrip('/')}/y")
    done = users.dfsctl("owner", f"restore -r {bucket.address('p/')}", code=4)
    assert "share link" in done.stderr and users.get(f"{link.rstrip('/')}/x") is None, done.stderr


def a_script_learns_only_what_it_may(users):
    for role, is_named in [("owner", True), ("editor", False)]:
        bucket, viewer = Bucket(users, "default"), users.names["viewer"]
        bucket.put("owner", "p/x")
        bucket.rm("owner", "p/x")
        assert bucket.share("owner", "/", "viewer", "read").is_done
        done = bucket.command(role, "restore", "p/x")
        assert not done.is_done and not reads(bucket, "p/x"), done.said
        assert (viewer in done.said, "1 more share" in done.said) == (is_named, not is_named), done.said


def a_copy_of_an_earlier_version_needs_consent(users):
    bucket, viewer = with_reused_name(users), users.names["viewer"]
    address = bucket.address("p/x")
    code, shown = on_terminal(f"stat --versions {address}", "")
    version = re.findall(r"^ *(\d{5,})", shown, re.MULTILINE)[-1]
    line = f"cp --version {version} {address} {address}"
    code, shown = on_terminal(line, "n")
    assert code == 1 and viewer in shown and not reads(bucket, "p/x"), shown
    assert viewer in users.dfsctl("owner", line, code=4).stderr and not reads(bucket, "p/x")
    users.dfsctl("owner", f"{line} --allow-shared", code=0)
    assert reads(bucket, "p/x")
    bucket.mark("owner")
    clone = f"cp -r --as-of {bucket.moment} {bucket.address('q/')} {bucket.address('p/')}"
    assert viewer in users.dfsctl("owner", clone, code=4).stderr and not reads(bucket, "p/q/x")
    users.dfsctl("owner", f"{clone} --allow-shared", code=0)
    assert reads(bucket, "p/q/x")


def a_large_folder_is_searched_to_its_end(users):
    bucket = Bucket(users, "default")
    local = bucket.home / "big"
    local.mkdir()
    for number in range(1100):
        (local / f"{number:04}").touch()
    bucket.command("owner", f"put -r {local}", "/")
    for key in ["big/z/x", "new/z/y"]:
        bucket.put("owner", key)
    assert bucket.share("owner", "new/z/", "viewer", "read").is_done
    code, shown = on_terminal(f"mv -r -T {bucket.address('big/')} {bucket.address('new/')}", "n")
    assert code == 1 and users.names["viewer"] in shown, shown


CASES = {
    case.__name__: case
    for case in [
        a_terminal_is_asked,
        a_terminal_is_not_asked_without_need,
        a_script_needs_the_flag,
        a_newer_link_gets_no_deleted_file,
        a_script_learns_only_what_it_may,
        a_copy_of_an_earlier_version_needs_consent,
        a_large_folder_is_searched_to_its_end,
    ]
}

if __name__ == "__main__":
    failed = False
    with own_cluster(gateways=1):
        users = Users()
        for name in sys.argv[1:] or CASES:
            try:
                CASES[name](users)
                print(f"  ok      {name}")
            except AssertionError as error:
                failed = True
                print(f"  FAILED  {name}: {error}")
    sys.exit(failed)
