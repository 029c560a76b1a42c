"""The life of `dfsctl serve`: starts, signals, dead servers, keys, and what it refuses."""

import os
import shutil
import signal
import socket
from pathlib import Path

from helpers import DFSCTL, checked, dfsctl, dfsctl_json, run, until
from served import S3_ERRORS, Ledger, refused, run_cases, serve, servers, voters


def await_enrollment(disk):
    chains = list(Path(disk, "metadata/servers").glob("*.pem"))
    assert chains
    until("certificates of the issuing CA", lambda: all(pem.read_text().count("BEGIN") == 2 for pem in chains))


def own_files(disk):
    files = (file for file in Path(disk, "metadata").rglob("*") if file.is_file() and "member" not in file.parts)
    return {file: (file.read_bytes(), file.stat().st_mtime_ns) for file in files}


def restarts():
    disk = "one disk"
    Path(disk).mkdir()
    Path(disk, ".gitkeep").touch()
    server = serve(disk).says("recovery-kit/master.key")
    ledger = Ledger(disk)
    ledger.put()
    assert ledger.keys[0] in dfsctl("ls dfs://files/").stdout
    until("the health check", lambda: dfsctl("serve --check", code=None).returncode == 0)
    refused(f"'{disk}'", "in use by another")
    refused("second", "--s3-port")
    assert not Path("second").exists()
    await_enrollment(disk)

    assert sorted(servers()) == ["main-disk1", "main-gateway", "main-meta"]
    os.kill(servers()["main-disk1"], signal.SIGSTOP)
    assert "no chunk server" in dfsctl("serve --check", code=1).stderr
    for name, pid in servers().items():
        os.kill(pid, signal.SIGKILL)
        until(f"a new {name}", lambda name=name, pid=pid: servers().get(name, pid) != pid)
    until("a read", lambda: not ledger.verify(), tolerated=S3_ERRORS)
    assert "--initial-members" not in Path(f"/proc/{servers()['main-meta']}/cmdline").read_text()
    server.stop()
    dfsctl("serve --check", code=1)

    before = own_files(disk)
    server = serve(f"{disk}/")
    assert own_files(disk) == before
    ledger.put()
    ledger.put()
    server.process.kill()
    server = serve(disk)
    ledger.verify()
    server.process.kill()
    until("the end of the servers", lambda: not servers())

    def occupy(port):
        return until("a free port", lambda: socket.create_server(("127.0.0.1", port)), tolerated=OSError)

    with occupy(9003), occupy(9004):
        server = serve(disk)
        ledger.verify()
        server.stop()


def another_user_as_pid_1():
    """The user has no name and no home. The programs and TMPDIR may lie in private folders, so it gets them in /mnt."""
    for folder in ("programs", "volume", "private/volume"):
        Path(folder).mkdir(parents=True)
    Path().chmod(0o755)
    Path("private").chmod(0o700)
    run("mount", "--bind", Path(DFSCTL).resolve().parent, "programs")
    user = ["unshare", "--mount", "sh", "-c", 'mount --rbind . /mnt && cd /mnt && exec "$@"', "sh"]
    user += ["setpriv", "--reuid=54321", "--regid=54321", "--clear-groups", "env", "HOME=/", "programs/dfsctl"]
    for folder, text in (("private/volume", "user 54321 may not enter /mnt/private,"), ("volume", "chown 54321")):
        said = checked(*user, "serve", folder, code=None, timeout=60, text=True).stderr
        assert text in said, said
    Path("volume").chmod(0o1777)
    server = serve("volume", program=["unshare", "--pid", "--fork", "--mount-proc", *user])
    Ledger("volume").put()
    pid = int(run("ps", "-o", "pid=", "--ppid", server.process.pid))
    run("nsenter", "--pid", "--target", pid, "sh", "-c", "sleep 0.2 &")
    until("the orphan to be reaped", lambda: b"sleep" not in run("ps", "-o", "comm=", "--ppid", pid))
    os.kill(pid, signal.SIGTERM)
    assert server.process.wait(60) == 0
    refused("volume", "belongs to user 54321")
    run("umount", "programs")


def refusals():
    for disk in ("first", "other"):
        serve(disk).stop()
    Path("minio/.minio.sys").mkdir(parents=True)
    Path("photos/2026").mkdir(parents=True)
    Path("unmounted").mkdir()
    shutil.copytree("first", "copy", symlinks=True)
    Path("fstab").write_text(f"/dev/none {Path('unmounted').resolve()} ext4 defaults 0 0\n")
    before = sorted(Path().rglob("*"))
    refused("new minio", "dfsctl import")
    refused("new photos", "is not empty")
    refused("first first/", "overlaps", code=2)
    refused("data{1...4}", "each folder", code=2)
    refused("first other", "is of cluster")
    refused("first copy", "the same disk")
    refused("new --kit first/metadata/recovery-kit", "has the keys of a cluster")
    refused("first --kit other/metadata/recovery-kit", "another cluster")
    refused("first --kit first/metadata/recovery-kit", "outside the disks", code=2)
    if Path("/etc/fstab").exists():
        run("mount", "--bind", "fstab", "/etc/fstab")
        refused("new unmounted/below", "mounted")
        refused("first unmounted", "mounted")
        run("umount", "/etc/fstab")
    assert sorted(Path().rglob("*")) == before

    shutil.rmtree("copy/metadata/member")
    refused("copy", "the metadata is missing")
    Path("copy/metadata/serve.json").write_text('{"format": 3}')
    refused("copy", "newer release")
    shutil.rmtree("copy/metadata")
    refused("copy", "has the chunks of a cluster")


def more_disks_and_new_keys():
    server = serve("a")
    ledger = Ledger("a")
    ledger.put()
    await_enrollment("a")
    server.stop()
    server = serve("c", "a", "b")
    until("three members", lambda: len(voters()) == 3)
    dfsctl("key add b/metadata/recovery-kit/master.key")
    until("a rotation", lambda: dfsctl("key rotate", code=None).returncode == 0, pause=1)
    server.stop()

    shutil.move("c/metadata/recovery-kit", "kit")
    for disk in "ab":
        shutil.rmtree(f"{disk}/metadata/recovery-kit")
    refused("a b c", "--kit", code=3)
    run("ip", "address", "add", "192.0.2.1", "dev", "lo")
    server = serve("b", "c", "a", "--kit", "kit", "--host", "192.0.2.1")
    until("the members to move", lambda: [at.split(":")[0] for at in voters().values()] == ["192.0.2.1"] * 3)
    await_enrollment("a")
    ledger.verify()
    assert dfsctl_json("cluster token create 192.0.2.2")["token"]
    assert not list(Path().glob("[abc]/metadata/recovery-kit"))

    dfsctl("cluster members remove main-disk3-meta")
    until("the end of the removed member", lambda: "main-disk3-meta" not in servers())
    server.stop()
    server = serve("a", "b", "c")
    assert [node["address"].split(":")[0] for node in dfsctl_json("node ls")["nodes"]] == ["127.0.0.1"] * 3
    assert "main-disk3-meta" not in servers()
    ledger.verify()
    server.stop()


def two_members_leave_at_once():
    """A recovery that ends before `serve` has noticed it looks the same."""
    server = serve("x", "y", "z")
    ledger = Ledger("x")
    ledger.put()
    server.process.send_signal(signal.SIGSTOP)
    for name in ("main-disk3-meta", "main-disk2-meta"):
        dfsctl("cluster members remove", name)
    server.process.send_signal(signal.SIGCONT)
    until("three members", lambda: len(voters()) == 3)
    ledger.verify()
    server.stop()


run_cases(restarts, another_user_as_pid_1, refusals, more_disks_and_new_keys, two_members_leave_at_once)
