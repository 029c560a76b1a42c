"""The scenario serve-master-keys: keys are added on the wrong disks and at the wrong times, and restores work."""

import os
import shlex
import shutil
import signal
from pathlib import Path

from helpers import dfsctl, dfsctl_json, until
from served import Ledger, run_cases, serve, voters


def key_file(disk):
    return Path(disk, "metadata/recovery-kit/master.key")


def keys(disk):
    return [line for line in key_file(disk).read_text().splitlines() if line[:1].isdigit()]


def append(file, line):
    with file.open("a") as opened:
        opened.write(f"{line}\n")


def with_files(*disks):
    server = serve(*disks)
    ledger = Ledger(disks[0])
    ledger.put()
    ledger.put()
    return server, ledger


def restore_without(lost, left, ledger):
    shutil.rmtree(lost)
    Path(lost).mkdir()
    dfsctl(f"serve {lost} {left} --restore {left}/metadata/backup")
    server = serve(lost, left)
    ledger.verify()
    server.stop()


def added_on_each_disk():
    server, ledger = with_files("a", "b")
    server.stop()
    for disk in "ab":
        dfsctl("key add", key_file(disk))
    added = {keys(disk)[-1] for disk in "ab"}
    server = serve("a", "b")
    dfsctl("key rotate")
    server.stop()
    restore_without("a", "b", ledger)
    assert added <= set(keys("a")) and keys("a") == keys("b")


def conflict_of_the_release():
    """The cluster already wraps with the key of the first disk, and the second has another."""
    server, ledger = with_files("c", "d")
    dfsctl("key add", key_file("c"))
    until("a rotation", lambda: dfsctl("key rotate"), tolerated=AssertionError)
    server.stop()
    other = f"2:{os.urandom(32).hex()}"
    key_file("d").write_text(f"{keys('c')[0]}\n{other}\n")
    server = serve("d", "c")
    until("the same keys", lambda: keys("c") == keys("d"), seconds=20)
    server.says("had another key as generation 2")
    assert other in key_file("d").read_text()
    assert dfsctl_json("cluster backup drill")["ok"]
    server.stop()
    restore_without("c", "d", ledger)
    assert other not in key_file("c").read_text()

    server = serve("c", "d")
    dfsctl("cluster end-recovery")
    dfsctl("key add", key_file("d"))
    dfsctl("key rotate")
    until("a new backup", lambda: dfsctl("key prune", key_file("d")), tolerated=AssertionError)
    assert key_file("d").read_text().splitlines() == keys("c")[-1:]
    server.stop()


def rotation_waits_for_every_disk():
    server, _ = with_files("e", "f")
    dfsctl("key add", key_file("f"))
    assert dfsctl_json("key rotate")["generation"] == 2
    Path("f").rename("f.away")
    server.says("main-disk2 is missing")
    dfsctl("key add", key_file("e"))
    assert "main-disk2" in dfsctl("key rotate", code=4).stderr
    Path("f.away").rename("f")
    assert dfsctl_json("key rotate")["generation"] == 3 and keys("e") == keys("f")
    server.stop()


def command_has_lost_the_key():
    serve("g", "h", "i", "--kit", "kit").stop()
    keeper = Path("kit/master.key").rename("keeper").absolute()
    first, second = keeper.read_text(), f"2:{os.urandom(32).hex()}"
    variables = os.environ | {"DFS_MASTER_KEY_COMMAND": f"cat {shlex.quote(str(keeper))}"}
    server = serve("g", "h", "i", env=variables)

    def all_have_the_second():
        server.process.send_signal(signal.SIGHUP)
        return [one["generations"] for one in dfsctl_json("key status")["servers"]] == [[1, 2]] * 3

    for lose, why in [(lambda: keeper.write_text(first), "lacks generation 2"), (keeper.unlink, "fails")]:
        keeper.write_text(first)
        append(keeper, second)
        until("the new key", all_have_the_second, pause=1)
        kept = keeper.read_text()
        until("all members", lambda: len(voters()) == 3)
        lose()
        assert why in dfsctl("key rotate", code=4).stderr
        assert dfsctl_json("key status")["generation"] == 1
    keeper.write_text(kept)
    assert dfsctl_json("key rotate")["generation"] == 2
    server.stop()


def folders_of_the_old_key():
    server, ledger = with_files(*"jkl")
    former = Path("j/metadata/member.former-1").absolute()
    shutil.copytree("k/metadata/member", former, ignore_dangling_symlinks=True)
    dfsctl("machine remove main-disk3-meta")
    server.says("main-disk3-meta is no member")
    dfsctl("key add", key_file("j"))
    said = until("a rotation", lambda: dfsctl("key rotate"), tolerated=AssertionError).stdout
    assert str(former) in said, said
    pruned = until("a new backup", lambda: dfsctl_json("key prune", key_file("j")), tolerated=AssertionError)
    # Two members are too few to do without the removed one's state.
    assert pruned["old_folders"] == [str(former), str(Path("l/metadata/member").absolute())]
    assert all(Path(folder, "state").exists() for folder in pruned["old_folders"])
    ledger.verify()
    server.stop()
    assert len(keys("j")) == 1, "a pruned key has come back"


def the_only_offsite_backup():
    """After add, rotate and prune every check passed, and the kit did not open that backup."""
    server, _ = with_files("only")
    kit, prune = key_file("only").parent, f"key prune {key_file('only')}"
    dfsctl("cluster backup offsite")
    dfsctl("key add", key_file("only"))
    dfsctl("key rotate")
    assert "offsite" in dfsctl(prune, code=4).stderr
    Path("status.json").write_text(dfsctl("key status --output json").stdout)
    assert "offsite" in dfsctl(f"{prune} --status status.json", code=4).stderr
    dfsctl(f"cluster backup drill offsite --kit {kit}")

    shutil.copytree(kit, "pruned")
    dfsctl("key prune pruned/master.key --abandon-backups")
    assert "offsite" in dfsctl("pki check-kit pruned", code=5).stderr
    assert "backup_key_missing" in dfsctl("cluster check --output json", code=None).stdout

    dfsctl("cluster backup offsite")
    dfsctl(prune)
    dfsctl(f"pki check-kit {kit}")
    dfsctl(f"cluster backup drill offsite --kit {kit}")
    assert "backup_key_missing" not in dfsctl("cluster check --output json", code=None).stdout
    server.stop()


run_cases(
    the_only_offsite_backup,
    added_on_each_disk,
    conflict_of_the_release,
    rotation_waits_for_every_disk,
    command_has_lost_the_key,
    folders_of_the_old_key,
)
