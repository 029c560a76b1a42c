"""A case of sharing.py: a user who is not root mounts through fusermount3."""

import json
import os
import pwd
import re
import shutil
import signal
import stat
import tempfile
from pathlib import Path

from helpers import run
from mount_cases import PATIENCE, Lacks, is_mounted, until

USER = pwd.getpwnam("nobody")


def make_home(case):
    """A home with dfsctl and a dfsctl.toml: the user may not reach the clone or TMPDIR."""
    home = Path(tempfile.mkdtemp(prefix="dfs-home-", dir="/tmp")).resolve()
    case.callback(home.rmdir)
    run("mount", "-n", "-t", "tmpfs", "-o", "mode=755", "home", home)
    case.detach_at_end(home)
    settings = case.writer().read_text()
    for name, file in re.findall(r'(?m)^(ca|api_key_file) = "(.*)"', settings):
        shutil.copy(file, home / name)
        settings = settings.replace(f'"{file}"', f'"{name}"')
    (home / "dfsctl.toml").write_text(settings)
    for name in ["dfsctl", "fuse.conf"]:
        (home / name).touch()
    # Only udev opens /dev/fuse to users, and containers have none. This node is seen in this mount namespace alone.
    os.mknod(home / "fuse", stat.S_IFCHR | 0o600, os.stat("/dev/fuse").st_rdev)
    for path in [home, *home.iterdir()]:
        os.chown(path, USER.pw_uid, USER.pw_gid)
    binds = {home / "dfsctl": os.environ["DFSCTL"], "/dev/fuse": home / "fuse", "/etc/fuse.conf": home / "fuse.conf"}
    for target, source in binds.items():
        run("mount", "-n", "--bind", source, target)
        case.detach_at_end(target)
    return home


def without_root(case):
    if "NoNewPrivs:\t1" in Path("/proc/self/status").read_text() or os.statvfs("/usr/bin").f_flag & os.ST_NOSUID:
        raise Lacks("fusermount3 is setuid, which has no effect here (no_new_privs or nosuid)")
    home = make_home(case)
    point = home / "photos"
    variables = {"HOME": str(home), "PATH": f"{home}:/usr/bin:/bin", "DFSCTL_CONFIG": str(home / "dfsctl.toml")}
    identity = {"user": USER.pw_uid, "group": USER.pw_gid, "extra_groups": []}

    def shell(line, code=0):
        return run("sh", "-ec", line, code=code, cwd=home, env=variables, timeout=PATIENCE, **identity).decode()

    def mount(flags=""):
        return json.loads(shell(f"dfsctl mount --output json {case.source} photos {flags}"))

    def has_ended():
        return not is_mounted(point) and json.loads(shell("dfsctl spool ls --output json"))["mounts"] == []

    content = case.draw.randbytes(300_000)
    (home / "holiday.jpg").write_bytes(content)
    shell("mkdir photos")
    first = mount()
    assert is_mounted(point) and first["spool"].startswith(f"{home}/.local/state/distribute/mounts/"), first
    shell("cp holiday.jpg photos/")
    assert case.stored("holiday.jpg") == content
    assert shell("stat -c %u photos/holiday.jpg") == f"{USER.pw_uid}\n"
    shell("fusermount3 -u photos")
    until("the end after fusermount3 -u", has_ended)

    os.kill(mount()["pid"], signal.SIGKILL)
    until("a dead mount", lambda: "not connected" in shell("stat -f photos 2>&1 || true"))
    second = mount()
    shell("cmp holiday.jpg photos/holiday.jpg")
    os.kill(second["pid"], signal.SIGTERM)
    until("the end after SIGTERM", has_ended)

    assert "user_allow_other" in shell(f"dfsctl mount {case.source} photos --allow-other 2>&1", code=1)
    (home / "fuse.conf").write_text("user_allow_other\n")
    mount("--allow-other")
    assert (point / "holiday.jpg").read_bytes() == content
    shell("fusermount3 -u photos")
    until("the end of the shared mount", has_ended)
