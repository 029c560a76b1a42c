"""`dfsctl serve --metadata-disk` and its slips. Each disk is a tmpfs, which can be pulled and put in again."""

import json
import os
import re
import shlex
import shutil
import signal
import tempfile
from collections.abc import Callable
from pathlib import Path

from helpers import dfsctl, dfsctl_json, run, until
from served import S3_ERRORS, Ledger, Server, refused, run_cases, serve, servers, voters

os.environ |= {"DFS_NODE_HEARTBEAT_MS": "300", "DFS_BALLAST_BYTES": str(4 << 20)}
SCRATCH = Path.cwd()
HOST = "10.82.0.1"
ONE, TWO = "--metadata-disk s", "--metadata-disk s --metadata-disk t"
THREE = f"{TWO} --metadata-disk u"
ANY_TWO = "If any two disks die, no chunk is lost. But if both have the metadata, the service stops until you run"


def machine(disks: str) -> None:
    """Begins a case in a new folder, with an empty disk for each letter."""
    for mounted in Path.cwd().iterdir():
        if mounted.is_mount():
            run("umount", "-l", mounted)
    os.chdir(tempfile.mkdtemp(dir=SCRATCH))
    for disk in disks:
        insert(disk)


def insert(disk: str) -> None:
    Path(disk).mkdir(exist_ok=True)
    run("mount", "-t", "tmpfs", "-o", "size=4G", "none", disk)


def pull(disk: str) -> None:
    """It stays mounted as NAME.pulled."""
    Path(f"{disk}.pulled").mkdir(exist_ok=True)
    run("mount", "--bind", disk, f"{disk}.pulled")
    run("umount", "-l", disk)


def put_in_again(disk: str) -> None:
    run("mount", "--bind", f"{disk}.pulled", disk)


def at(disk: str) -> Path:
    return Path(disk).absolute()


def start(line: str) -> Server:
    return serve(*line.split())


def crash(server: Server) -> None:
    server.process.kill()
    server.process.wait()
    until("the end of the servers", lambda: not servers())


def put(ledger: Ledger, count: int = 2) -> None:
    goal = len(ledger.keys) + count
    until("puts", lambda: ledger.put() or len(ledger.keys) >= goal, tolerated=S3_ERRORS)


def label(disk: str) -> dict:
    return json.loads(Path(disk, "metadata/serve.json").read_text())


def member_disks() -> dict[str, str]:
    """The folder of each member that runs and votes, by name."""
    running, folders = servers(), {}
    for name in voters().keys() & running.keys():
        words = Path(f"/proc/{running[name]}/cmdline").read_text().split("\0")
        folders[name] = Path(words[words.index("--data-dir") + 1]).parents[1].name
    return folders


def await_members(disks: str) -> dict[str, str]:
    """Returns the name of the member on each of these disks, once there is no other."""

    def names() -> dict[str, str]:
        found = {disk: name for name, disk in member_disks().items()}
        listed = dfsctl_json("cluster members ls", code=None).get("members", [])
        return found if sorted(found) == sorted(disks) and len(listed) == len(disks) else {}

    return until(f"members on {disks}", names, pause=0.5, tolerated=(OSError, ValueError))


def printed(text: str) -> list[list[str]]:
    return [shlex.split(line) for line in re.findall(r"^ +((?:mv|dfsctl) .*)$", text, re.MULTILINE)]


def restore(line: str, ledger: Ledger) -> Server:
    """Follows what the restore prints."""
    (_, _, *folders), *others = printed(dfsctl(f"serve {line}").stdout)
    server = serve(*folders)
    ledger.verify()
    dfsctl("", *next(words[1:] for words in others if "end-recovery" in words))
    put(ledger)
    return server


def misnamed() -> None:
    machine("abcsn")
    server = serve(*"abc", env=os.environ | {"DFS_SERVE_METADATA_DISKS": "s"})
    assert Path("a/metadata/backup/backup.json").exists(), "the first backup precedes Ready"
    server.says(f"If {at('s')} dies, the service stops until you restore that backup")
    server.says(f"If {at('s')} and {at('a')} both die, all files are lost").says("If any two data disks die, no chunk")
    assert sorted(servers()) == ["main-disk1", "main-disk2", "main-disk3", "main-gateway", "main-meta"]
    ledger = Ledger("a")
    put(ledger)
    dfsctl(f"serve --check {ONE}")
    until("no finding", lambda: dfsctl_json("cluster check") == {"ok": True, "problems": [], "warnings": []})
    server.stop()
    assert os.listdir("s") == ["metadata"] and label("a")["format"] == 2

    before = [label(disk) for disk in "abcs"]
    refused("a b c", f"Add `--metadata-disk {at('s')}`")
    refused("a b c --restore a/metadata/backup", "is not named")
    refused("a b c s", "is a metadata disk")
    refused(f"a b {ONE} --metadata-disk c", "is a data disk")
    refused(f"a b c s {ONE}", "overlaps", code=2)
    refused(f"a b c {ONE} --restore a/metadata/backup", "has metadata")
    start("n").stop()
    assert label("n")["format"] == 1
    pull("s")
    refused("a b c s", "is a metadata disk")
    run("mount", "--bind", "n", "s")
    refused(f"a b c {ONE}", "is of cluster")
    run("umount", "s")
    put_in_again("s")
    assert [label(disk) for disk in "abcs"] == before

    for name in ("serve.json", "serve.json.copy"):
        Path("s/metadata", name).unlink()
    server = start(f"c b a {ONE}")
    ledger.verify()
    server.stop()


def lost() -> None:
    machine("abcs")
    server, ledger = start(f"a b c {ONE}"), Ledger("a")
    put(ledger)
    pull("s")
    server.says(f"the metadata is missing; it was on {at('s')}")
    put_in_again("s")
    put(ledger)
    server.stop()

    shutil.copytree("s/metadata", "older", symlinks=True)
    server = start(f"a b c {ONE}")
    put(ledger)
    server.stop()
    shutil.rmtree("s/metadata")
    shutil.copytree("older", "s/metadata", symlinks=True)
    rename, to_backup, *_ = printed(dfsctl(f"serve a b c {ONE}", code=4, timeout=60).stderr)
    run(*rename)
    restore(shlex.join(to_backup[2:]), ledger).stop()

    pull("s")
    backup = f"--restore {at('a')}/metadata/backup"
    refused(f"a b c {ONE}", backup)
    refused(f"a b c {ONE} {backup}", "cannot take the metadata")
    insert("s")
    refused(f"a b c {ONE}", backup)
    server = restore(f"a b c {ONE} {backup}", ledger)
    await_members("s")
    server.stop()

    pull("s")
    server = restore(f"a b c {backup}", ledger)
    await_members("abc")
    server.says("Any one disk may die").stop()


def back_after_restore_elsewhere() -> None:
    machine("abs")
    server = start(f"a b {ONE}")
    put(Ledger("a"))
    server.stop()
    pull("s")
    dfsctl("serve a b --restore a/metadata/backup")
    put_in_again("s")
    for line in ("a b", f"a b {ONE}"):
        start(line).says(f"{at('s')} has the metadata from before the restore").stop()


def backup_disk_fails() -> None:
    machine("abcds")
    server, ledger = start(f"a b c d {ONE}"), Ledger("d")
    put(ledger)
    pull("a")
    server.says(f"the metadata is backed up to {at('b')}/metadata/backup from now on")
    until("its first backup", Path("b/metadata/backup/backup.json").exists)
    put_in_again("a")
    server.says("is back").stop()

    put_back = [Path(disk, "metadata/backup") for disk in "ab"]
    for folder in put_back:
        shutil.rmtree(folder)
    put_back[0].touch()
    server = start(f"a b c d {ONE}")
    server.says(f"The metadata is only on {at('s')}, because its last backup has failed. If {at('s')} dies, all files")
    server.says(f"is backed up to {at('b')}/metadata/backup every 5 minutes")
    crash(server)
    pull("s")
    restore(f"a b c d --restore {put_back[1]}", ledger).stop()


def two_and_three() -> None:
    machine("abcstuv")
    server, ledger = start(f"a b c {TWO}").says(ANY_TWO), Ledger("b")
    names = await_members("sta")

    def leader() -> str:
        return str(dfsctl_json("cluster status", code=None).get("leader"))

    # The other metadata disk is stopped and falls behind, so that only the data disk's member can win the election.
    first, second = sorted("st", key=lambda disk: names[disk] != leader())
    os.kill(servers()[names[second]], signal.SIGSTOP)
    put(ledger)
    os.kill(servers()[names[first]], signal.SIGSTOP)
    os.kill(servers()[names[second]], signal.SIGKILL)
    until("the data disk to lead", lambda: leader() == names["a"], pause=0.5)
    put(ledger)
    os.kill(servers()[names[first]], signal.SIGCONT)
    until("a metadata disk to lead", lambda: leader() in (names["s"], names["t"]), pause=0.5)
    server.stop()

    refused(f"a b c {ONE}", f"{at('t')} is a metadata disk of this server, and is not named")
    refused(f"a b c {THREE} --metadata-disk v", "at most three")
    server = start(f"a b c {THREE}")
    await_members("stu")
    pull("t")
    server.says(f"the disk of {names['t']} is missing")
    put(ledger)
    insert("t")
    await_members("stu")
    dfsctl("machine remove", names["s"])
    server.says(f"leave {at('s')} out")
    await_members("tub")
    ledger.verify()
    crash(server)

    # What the start has said of two disks with the metadata.
    for disk in "tb":
        pull(disk)
    server = Server("a", "c", "--metadata-disk", "u").says("see `dfsctl cluster recover`")
    lost_members = dfsctl_json("cluster recover", code=6)["lost"]
    dfsctl("cluster recover --lost", ",".join(lost_members))
    server.says("Ready.")
    ledger.verify()
    server.stop()


def added_to_one_member() -> None:
    machine("abs")
    server, ledger = start("a b"), Ledger("a")
    put(ledger)
    server.stop()
    assert label("a")["format"] == 1
    server = start(f"a b {ONE}")
    with ledger.load():
        await_members("s")
        ledger.grows()
    server.says(f"The metadata is on {at('s')}, and is backed up to {at('b')}/metadata/backup")

    dfsctl("key add s/metadata/master.key")
    until("the key on all disks", lambda: dfsctl("key rotate"), pause=0.5, tolerated=AssertionError)
    for disk in "abs":
        prune = f"key prune {disk}/metadata/master.key"
        until("a backup under the new key", lambda line=prune: dfsctl(line), pause=1, tolerated=AssertionError)
    server.stop()
    pull("s")
    restore("a b --restore b/metadata/backup", ledger).stop()


def added_to_three_members() -> None:
    machine("abcs")
    server, ledger = start("a b c").says(ANY_TWO), Ledger("a")
    server.stop()
    server = start(f"a b c {ONE}").says("The metadata stays on three disks")
    with ledger.load():
        names = await_members("sbc")
        ledger.grows()
    dfsctl("machine remove", names["b"])
    names = await_members("sac")

    dfsctl("machine remove", names["a"], names["c"])
    server.says(f"The metadata is on {at('s')}, and is backed up to")
    server.stop()
    server = start(f"a b c {ONE}").says(f"If {at('s')} dies, the service stops")
    await_members("s")
    ledger.verify()
    server.stop()


def put_back_from_before_added_disk(disks: str, options: str = "") -> tuple[Ledger, list[str]]:
    """The members on these disks return from before s joined. Also returns the keys of that time."""
    machine("abcs")
    server, ledger = start(f"a b c {options}"), Ledger("a")
    put(ledger)
    server.stop()
    older_keys = list(ledger.keys)
    for disk in disks:
        shutil.copytree(f"{disk}/metadata/member", f"{disk}.older", symlinks=True)
    server = start(f"a b c {ONE} {options}")
    await_members("sbc")
    put(ledger)
    server.stop()
    for disk in disks:
        shutil.rmtree(f"{disk}/metadata/member")
        shutil.copytree(f"{disk}.older", f"{disk}/metadata/member", symlinks=True)
    return ledger, older_keys


def outvote_added_disk(options: str = "") -> tuple[Ledger, list[str], str]:
    """Two members return from before s joined, and are a quorum. Also returns their keys, and the advice of `serve`."""
    ledger, older_keys = put_back_from_before_added_disk("bc", options)
    # So s does not lead when it meets them. They would give way to a leader.
    pull("b")
    server = Server(*f"a b c {ONE} {options}".split()).says("waiting for the metadata servers")
    put_in_again("b")
    server.says("stop this server, run").stop()
    said = server.log.read_text()
    assert re.search(r"To go on from \S+-disk1001-meta,", said) and "other machines" not in said, said
    return ledger, older_keys, next(line for line in said.splitlines() if "To go on from" in line)


def set_aside(disks: str, advice: str) -> None:
    """The advice must rename the members of exactly these disks."""
    renames = [shlex.split(line) for line in re.findall(r"`(mv [^`]+)`", advice)]
    assert [words[1] for words in renames] == [f"{at(disk)}/metadata/member" for disk in disks], advice
    for words in renames:
        run(*words)


def recover_as_advised(ledger: Ledger) -> Server:
    server = Server(*f"a b c {ONE}".split()).says("see `dfsctl cluster recover`")
    dfsctl("cluster recover --lost", ",".join(dfsctl_json("cluster recover", code=6)["lost"]))
    server.says("Ready.")
    ledger.verify()
    return server


def outvoted_and_chosen() -> None:
    ledger, _, advice = outvote_added_disk()
    set_aside("bc", advice.partition("To lose what only")[0])
    server = recover_as_advised(ledger)
    await_members("sbc")
    server.stop()


def lose_an_older_member(lose: Callable[[str], object] = pull) -> tuple[Ledger, list[str], str]:
    """The older group runs without s, so the log of c becomes the longer one. Then b is lost."""
    ledger, older_keys, _ = outvote_added_disk()
    pull("s")
    start(f"a b c {ONE}").stop()
    put_in_again("s")
    lose("b")
    server = Server(*f"a b c {ONE}".split()).says("`dfsctl cluster recover`")
    for line in ("cluster recover", "cluster recover --lost main-disk2-meta,main-meta"):
        assert "main-disk3-meta went back in time" in dfsctl(line, code=4).stderr
    server.says("To go on from").stop()
    return ledger, older_keys, next(line for line in server.log.read_text().splitlines() if "To go on from" in line)


def without_quorum_and_chosen() -> None:
    ledger, _, advice = lose_an_older_member()
    set_aside("c", advice.partition("To lose what only")[0])
    recover_as_advised(ledger).stop()


def without_quorum_and_given_up() -> None:
    ledger, older_keys, advice = lose_an_older_member()
    ledger.keys = older_keys
    set_aside("s", advice.partition("To lose what only")[2])
    recover_as_advised(ledger).stop()


def outvoted_and_half_set_aside() -> None:
    ledger, _, advice = lose_an_older_member(lambda disk: shutil.move(f"{disk}/metadata/member", f"{disk}/former"))
    set_aside("c", advice.partition("To lose what only")[0])
    recover_as_advised(ledger).stop()


def one_put_back_and_one_dead() -> None:
    """The member on b answers the one on s, but never votes for it."""
    ledger, _ = put_back_from_before_added_disk("b")
    pull("c")
    recover_as_advised(ledger).stop()


def outvoted_and_pulled() -> None:
    """The others still have the claim of s when its disk is pulled. They must not take s for another machine."""
    run("ip", "addr", "add", f"{HOST}/32", "dev", "lo")
    outvote_added_disk(f"--host {HOST}")
    server = Server(*f"a b c {ONE} --host {HOST}".split()).says("stop this server, run")
    pull("s")
    server.says("Ready.").stop()
    assert "other machines" not in server.log.read_text()


def outvoted_and_given_up() -> None:
    ledger, older_keys, advice = outvote_added_disk()
    ledger.keys = older_keys
    set_aside("s", advice.partition("To lose what only")[2])
    server = start(f"a b c {ONE}")
    for line in re.findall(r"`dfsctl ([^`]+ --discard-newer)`", dfsctl("cluster check", code=None).stdout):
        dfsctl(line)
    put(ledger)
    await_members("sbc")
    ledger.verify()
    server.stop()


def every_disk_lost() -> None:
    machine("axt")
    server, ledger = start(f"a {ONE}").says("these buckets keep only one copy").says("every 5 minutes"), Ledger("a")
    if Path("s").stat().st_dev == Path("/").stat().st_dev:
        server.says(f"the metadata disk {at('s')} is on the system's device")
    ledger.s3.put_object(Bucket="files", Key="small", Body=b"in the metadata")
    server.stop()
    shutil.copytree("a/metadata/recovery-kit", "kit")
    shutil.copytree("a/metadata/backup", "backup")
    (_, _, *folders), *_ = printed(dfsctl("serve x --metadata-disk t --restore backup --kit kit").stdout)
    server = serve(*folders)
    await_members("t")
    assert ledger.s3.get_object(Bucket="files", Key="small")["Body"].read() == b"in the metadata"
    server.stop()


run_cases(
    misnamed,
    lost,
    back_after_restore_elsewhere,
    backup_disk_fails,
    two_and_three,
    added_to_one_member,
    added_to_three_members,
    outvoted_and_chosen,
    outvoted_and_given_up,
    without_quorum_and_chosen,
    without_quorum_and_given_up,
    outvoted_and_half_set_aside,
    one_put_back_and_one_dead,
    outvoted_and_pulled,
    every_disk_lost,
)
