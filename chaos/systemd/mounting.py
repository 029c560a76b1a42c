"""The step that mounts a bucket from fstab, on a machine that has no admin key."""

import json
import shutil
from pathlib import Path

import manual
from machines import until

PAGE = "guides/mount.md"
UNIT = "mnt-photos.mount"
FILE = "/mnt/photos/note"


def mount(cluster):
    if not Path("/dev/fuse").exists():
        print("LEFT OUT: mounts, because this machine has no /dev/fuse")
        return
    a, b = cluster.a, cluster.b
    [line] = manual.block(PAGE, " fuse.dfs ")

    def set_fstab(entry):
        b.run(f"sed -i '/ fuse.dfs /d' /etc/fstab; echo '{entry}' >>/etc/fstab")
        b.run(manual.quoted(PAGE, "systemctl daemon-reload"))

    words = []

    def listed():
        return json.loads(b.run("dfsctl spool ls --output json").stdout)["mounts"]

    def append(word):
        words.append(word)
        b.run(f"echo {word} >>{FILE}; systemctl is-active {UNIT}")
        assert a.run("dfsctl cat dfs://photos/2026/note").stdout.split() == words
        assert [mount["running"] for mount in listed()] == [True]

    def has_ended():
        assert listed() == []

    def stop(units):
        b.run(f"systemctl stop {units}")
        until("the end of the mount's process", has_ended)

    a.run(manual.command(PAGE, "dfsctl apikey create"))
    shutil.move(a.root / "root/photos-mount.key", b.root / "root/photos-mount.key")
    b.run("\n".join(manual.block(PAGE, "api_key_file")).replace("sudo ", ""))
    set_fstab(line)
    b.run(manual.quoted(PAGE, "mount /mnt/photos"))
    until("systemd to see the mount", lambda: b.run(f"systemctl is-active {UNIT}"))
    append("by-hand")
    stop(UNIT)

    service = f"systemd-run --wait --pipe --quiet -p User=nobody -p {manual.quoted(PAGE, 'RequiresMountsFor=')}"
    assert b.run(f"{service} cat {FILE}").stdout == "by-hand\n"
    append("by-unit")
    b.power_off()
    b.boot()
    append("at-boot")
    stop(UNIT)

    if Path("/dev/autofs").exists():
        set_fstab(line.replace("_netdev", "_netdev,x-systemd.automount"))
        b.run(f"systemctl start mnt-photos.automount; ! systemctl is-active {UNIT}")
        append("at-first-access")
        stop(f"mnt-photos.automount {UNIT}")
        set_fstab(line)
    else:
        print("LEFT OUT: x-systemd.automount, because this kernel has no autofs")

    a.run("dfsctl apikey revoke photos-mount")
    b.run(f"systemctl start {UNIT}", code=1)
    b.run(f"systemctl reset-failed {UNIT}; ! grep ' fuse.dfs ' /proc/mounts")
    set_fstab("")
    cluster.await_health()
