"""The command around the file system: its key, the options of fstab, and `spool discard`."""

import ctypes
import errno
import gzip
import os
import pty
import signal
import subprocess
from pathlib import Path

from helpers import checked, dfsctl, dfsctl_json, run
from mount_cases import PATIENCE, error_of, fails_with, is_mounted, until
from objects import Objects


def replaced_key_is_read(case):
    path = case.mount("mount", "--config", case.key("mount", "--write")).path / "file"
    path.write_bytes(b"first")
    case.key("next", "--write")
    os.replace("next.key", "mount.key")
    dfsctl_json("apikey revoke", f"{case.bucket}-mount")
    path.write_bytes(b"second")
    assert case.stored("file") == b"second"


def fstab_names_context(case):
    """The default key may write, and that of the context may not."""
    point, variables = Path("mount").absolute(), os.environ | {"XDG_CONFIG_HOME": str(Path("config").absolute())}
    dfsctl_json("context add reader", case.key("reader", "--read"), env=variables)
    point.mkdir()
    case.install_helper()
    Path("fstab").touch()
    run("mount", "-n", "--bind", "fstab", "/etc/fstab")
    case.detach_at_end("/etc/fstab")
    case.detach_at_end(point)
    for option in ["context", "dfs_context"]:
        Path("fstab").write_text(f"{case.source} {point} fuse.dfs {option}=reader,_netdev 0 0\n")
        run("mount", "-n", point, env=variables, timeout=PATIENCE)
        assert error_of((point / "folder").mkdir) == errno.EACCES, f"{option}= has left the default key in use"
        run("umount", "-n", point)
        until("the daemon's end", lambda: dfsctl_json("spool ls", point)["mounts"] == [])


def selinux_label_reaches_kernel(case):
    """No policy has this label, so each kernel refuses it. Where SELinux is off, mount(8) would not pass it on."""
    point, label = Path("mount").absolute(), "no_u:object_r:no_t:s0:c1,c2"
    point.mkdir()
    case.detach_at_end(point)
    Path("mount.fuse.dfs").symlink_to(os.environ["DFSCTL"])
    said = checked("./mount.fuse.dfs", case.source, point, "-o", f'rw,context="{label}"', code=1, text=True).stderr
    assert f'context="{label}"' in said.replace("\\", "") and "mount()" in said and not is_mounted(point), said


def descriptor_knows_callers(case):
    """As the CSI driver mounts with `csi.hostPID`."""
    point, objects = Path("mount").absolute(), Objects(case)
    point.mkdir()
    case.detach_at_end(point)
    with open("/dev/fuse", "r+b", buffering=0) as device, open("mount.log", "wb") as log:
        options = f"fd={device.fileno()},rootmode=40000,user_id=0,group_id=0,default_permissions"
        assert ctypes.CDLL(None).mount(b"dfs", bytes(point), b"fuse.dfs", ctypes.c_ulong(0), options.encode()) == 0
        command = ["mount", case.source, "--spool", "spool", "--fd", str(device.fileno()), "--shared-pids"]
        case.start(os.environ["DFSCTL"], *command, pass_fds=[device.fileno()], stdout=log, stderr=log)
    with (point / "file").open("wb", buffering=0) as file:
        file.write(b"half")
        run("true")
        assert objects.keys() == [], "the close of a child has committed"
        dfsctl("spool discard --from-spool spool", code=4)
    assert objects.get("file") == b"half"


def another_user_closes_an_inherited_file(case):
    """As `sudo -u other gzip -c > MOUNT/file` does."""
    with (case.mount("mount").path / "file").open("wb") as file:
        done = subprocess.run(["gzip", "-c"], input=b"text", stdout=file, stderr=subprocess.PIPE, user=65534)
    assert done.returncode == 0, done.stderr
    assert gzip.decompress(case.stored("file")) == b"text"


def spool_is_discarded(case):
    objects, names = Objects(case), ["kept", "unwanted", "with\x1b[2J"]
    objects.put("unwanted", b"old")
    dfsctl_json("quota set --bytes 1000 --bucket", case.bucket)
    mount = case.mount("mount", "--timeout", str(PATIENCE))
    for name in names:
        with fails_with(errno.EDQUOT):
            (mount.path / name).write_bytes(bytes(2000))
    assert "unmount" in dfsctl("spool discard", mount.path, code=4).stderr
    [listed] = dfsctl_json("spool ls", mount.path)["mounts"]
    mount.kill()
    run("umount", "--lazy", "--no-canonicalize", mount.path)

    plan = dfsctl("spool discard --dry-run --from-spool", listed["spool"]).stdout
    assert "t/unwanted" in plan and "\x1b" not in plan, plan
    dfsctl("spool discard", mount.path, f"{case.source}/unwanted", f"{case.source}/mistyped", code=3)
    cancel_on_terminal(case, "spool", "discard", mount.path)
    assert len(mount.pending()) == len(names)

    done = dfsctl_json("spool discard", mount.path, *[f"{case.source}/{name}" for name in names[1:]])
    assert [(file["key"], file["bytes"]) for file in done["files"]] == [(f"t/{name}", 2000) for name in names[1:]]
    dfsctl_json("quota clear --bucket", case.bucket)
    assert dfsctl_json("spool commit", mount.path) == {"committed": 1}
    assert objects.keys() == names[:2] and objects.get("unwanted") == b"old"
    assert dfsctl_json("spool discard", mount.path) == {"files": [], "dry_run": False}


def cancel_on_terminal(case, *arguments):
    terminal, line = pty.openpty()
    case.callback(os.close, terminal)
    process = case.start(os.environ["DFSCTL"], *arguments, stdin=line, stderr=subprocess.PIPE)
    os.close(line)
    with process.stderr as said:
        assert any(b"cannot be undone" in line for line in said), "there was no countdown"
        process.send_signal(signal.SIGINT)
        assert process.wait(PATIENCE) == 130


CASES = [
    *[replaced_key_is_read, fstab_names_context, selinux_label_reaches_kernel],
    *[descriptor_knows_callers, another_user_closes_an_inherited_file, spool_is_discarded],
]
