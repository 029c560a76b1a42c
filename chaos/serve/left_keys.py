"""The scenario serve-left-keys: a copy of the kit outlives the first machine, and the keys on its disks do not."""

import os
import shutil
from pathlib import Path

from helpers import DFSCTL, dfsctl, dfsctl_json, run, until
from lifetime.peers import Peer, make_network
from lifetime.server import HOST
from served import Ledger, run_cases, serve, voters

os.environ["PATH"] = f"{Path(DFSCTL).parent}:{os.environ['PATH']}"
KIT = "recovery-kit/client/dfsctl.toml"


def reads(config):
    code = dfsctl(f"--config {config} ls dfs://files", code=None).returncode
    assert code in (0, 5), code
    return code == 0


def run_commands(text):
    run("sh", "-ec", "\n".join(line for line in text.splitlines() if line.startswith(("  dfsctl ", "  mv "))))


def steal(disk):
    shutil.rmtree("stolen", ignore_errors=True)
    shutil.copytree(f"{disk}/metadata", "stolen", ignore=shutil.ignore_patterns("member", "backup"))
    configs = "stolen/dfsctl.toml", f"stolen/{KIT}"
    return lambda: [reads(config) for config in configs]


def removed_disk():
    server = serve(*"abcd")
    stolen = steal("d")
    said = dfsctl("machine remove main-disk4").stderr
    assert "apikey revoke" in said, said
    assert stolen() == [True, True]
    server.says(f"leave {Path('d').absolute()} out")
    first, second = said.split("When the log")
    run_commands(first)
    server.says("a new one was made")
    until("the new admin.key", lambda: reads("a/metadata/dfsctl.toml"))
    until("the interim user to go", lambda: len(dfsctl_json("user ls")["users"]) == 1)
    run_commands(second)
    assert stolen() == [False, False] and dfsctl_json("s3key ls")["s3_keys"] == []
    until("the kit's new key", lambda: reads(f"b/metadata/{KIT}"))
    server.stop()


def removed_machine():
    make_network()
    server = serve("first", "disk2", "disk3", "--host", f"main={HOST}")
    Ledger("first").put()
    shutil.copytree("first/metadata/recovery-kit", "early")
    shutil.copytree("early", "recovery-kit", ignore=shutil.ignore_patterns("client"))
    peers = [Peer(name, number) for number, name in enumerate(["second", "third", "fourth"], 2)]
    dfsctl("cluster approve", *[peer.begin_join() for peer in peers])
    for peer in peers:
        peer.end_join()
    until("four members", lambda: len(voters()) == 4)

    print("  a rotation ends the state of the two members that have left")
    server.says("main-disk3-meta is no member")
    dfsctl("key add first/metadata/master.key")
    keys = Path("first/metadata/master.key").read_bytes()
    for peer in peers:
        run(*peer.enter, "tee", f"/etc/dfs/{peer.name}-meta/master.key", input=keys)
    dfsctl("key rotate")
    for disk in ("disk2", "disk3"):
        until("the erasure", lambda disk=disk: not Path(disk, "metadata/member").exists())
        assert list(Path(disk, "metadata").glob("audit.*/*.log"))

    print("  a kit of the release gets what it lacks, and an early copy the addresses")
    for kit in ("recovery-kit", "early"):
        dfsctl(f"pki check-kit {kit} --update")
        assert peers[0].host in Path(kit, "client/dfsctl.toml").read_text()
    until("the kit on the disk", lambda: peers[2].host in Path(f"first/metadata/{KIT}").read_text())
    stolen = steal("first")
    said = dfsctl(f"--config {KIT} machine remove main").stderr
    assert stolen() == [False, True]
    server.says("this machine was removed")
    assert not reads("first/metadata/dfsctl.toml")
    server.process.kill()
    assert reads("early/client/dfsctl.toml")
    run_commands(said)
    assert stolen() == [False, False] and reads(KIT)


run_cases(removed_disk, removed_machine)
