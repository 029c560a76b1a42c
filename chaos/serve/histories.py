"""Two histories of one cluster: no chunk of the newer one is deleted, and the printed remedies bring its files back."""

import os
import re
import shlex
import shutil
import signal
import time
from contextlib import contextmanager
from pathlib import Path

from helpers import DFSCTL, dfsctl, dfsctl_json, run, until
from lifetime.peers import Peer, make_network
from lifetime.server import HOST
from served import BUCKET, S3_ERRORS, Ledger, Server, run_cases, serve, servers, voters

os.environ |= {"DFS_NODE_HEARTBEAT_MS": "300", "DFS_BACKGROUND_MS": "200", "DFS_TICK_MS": "200"}
os.environ |= {"DFS_NODE_SUSPECT_MS": "3000", "DFS_NODE_DOWN_MS": "5000", "DFS_REPAIR_DELAY_MS": "500"}
os.environ |= {"DFS_INVENTORY_INTERVAL_MS": "500", "DFS_FLOOR_LAG_MS": "1000", "DFS_BALLAST_BYTES": str(4 << 20)}
os.environ["PATH"] = f"{Path(DFSCTL).parent}:{os.environ['PATH']}"
# Garbage collection has deleted an orphan by then.
COLLECTION_SECONDS = 5


def copy(source, target):
    shutil.rmtree(target, ignore_errors=True)
    run("cp", "-a", source, target)


def fresh(*names):
    for name in names:
        shutil.rmtree(name, ignore_errors=True)


def put(ledger, count=6):
    goal = len(ledger.keys) + count
    until("puts", lambda: ledger.put() or len(ledger.keys) >= goal, tolerated=S3_ERRORS, pause=0)


def findings(**options):
    report = dfsctl_json("--timeout 10 cluster check", code=None, **options)
    return {problem["code"]: problem for problem in report["problems"]} if "problems" in report else None


def healthy():
    until("a healthy server", lambda: findings() == {})


def kept_copies():
    """Once every chunk server is counted."""
    status = dfsctl_json("cluster status")
    return status["recovery"]["nodes_counted"] == len(status["nodes"]) and status["recovery"]["kept_copies"]


def refusal(*folders):
    """The commands that a refused start prints."""
    server = Server(*folders)
    until("the start to end", lambda: server.process.poll() is not None or "Ready." in server.log.read_text())
    said = server.log.read_text()
    assert server.process.poll() == 4 and "lacks changes that the backup" in said, said
    return re.findall(r"^ +((?:mv|dfsctl) .*)$", said, re.MULTILINE)


def follow(*commands):
    for command in commands:
        run(*shlex.split(command))


def older_and_newer(*folders, copied):
    """Leaves copies of some disks as NAME.old, which lack the files of the ledger's second half."""
    fresh(*folders)
    server, ledger = serve(*folders), Ledger(folders[0])
    put(ledger, 2)
    server.stop()
    for folder in copied:
        copy(folder, f"{folder}.old")
    server = serve(*folders)
    put(ledger)
    server.stop()
    return ledger


def first_of_two_put_back():
    ledger = older_and_newer("a", "b", copied="a")
    copy("a.old", "a")
    *to_backup, keep_older, _ = refusal("a", "b")
    for folder in "ab":
        copy(folder, f"{folder}.refused")

    follow(keep_older)
    server = serve("a", "b").says("a recovery is open")
    time.sleep(COLLECTION_SECONDS)
    assert until("the count", kept_copies) == 3
    assert dfsctl_json("cluster end-recovery")["kept_copies"] == 3
    healthy()
    server.stop()

    for folder in "ab":
        copy(f"{folder}.refused", folder)
    follow(*to_backup)
    server = serve("a", "b")
    assert dfsctl_json("cluster end-recovery")["kept_copies"] == 0
    healthy()
    ledger.verify()
    server.stop()


def old_disk_returns_after_a_restore():
    fresh("a", "b", "a.old")
    server, ledger = serve("a", "b"), Ledger("a")
    put(ledger, 2)
    server.stop()
    Path("a").rename("a.old")
    Path("a").mkdir()
    dfsctl("serve a b --restore b/metadata/backup")
    server = serve("a", "b")
    assert "machine remove" not in dfsctl("cluster end-recovery").stdout
    healthy()
    put(ledger)
    server.stop()

    copy("a", "a.new")
    copy("a.old", "a")
    refusal("a", "b")
    copy("a.new", "a")
    server = serve("a", "b")
    healthy()
    ledger.verify()
    server.stop()

    copy("a.old", "a")
    follow(*refusal("a", "b")[:2])
    server = serve("a", "b")
    until("the files", lambda: ledger.verify() is None, tolerated=S3_ERRORS)
    dfsctl("cluster end-recovery")
    # The restored metadata has chunks on the disk that was in use last.
    assert "node replace main-disk1" in until("a finding", lambda: (findings() or {}).get("node_waits"))["remedy"]
    dfsctl("node replace main-disk1")
    healthy()
    ledger.verify()
    server.stop()


def lost_disk_turns_up_while_the_recovery_is_open():
    ledger = older_and_newer("a", "b", copied="b")
    copy("b.old/metadata/backup", "b/metadata/backup")
    copy("a", "a.old")
    fresh("a")
    Path("a").mkdir()
    dfsctl("serve a b --restore b/metadata/backup")
    serve("a", "b").stop()

    copy("a.old", "a")
    follow(refusal("a", "b")[0])
    server = serve("a", "b")
    dfsctl("cluster end-recovery")
    healthy()
    ledger.verify()
    server.stop()


def only_one_of_four_disks_is_newer():
    older_and_newer("a", "b", "c", "d", copied="abc")
    for folder in "abc":
        copy(f"{folder}.old", folder)
    for backup in Path().glob("[abcd]/metadata/backup"):
        shutil.rmtree(backup)
    server = serve("a", "b", "c", "d").says("a recovery is open")
    until("three members", lambda: len(voters()) == 3)
    dfsctl("cluster end-recovery")
    healthy()
    server.stop()


def are_three():
    """A member that has set its data aside waits for the operator."""
    if "members add main-meta" in str((findings() or {}).get("member_waits")):
        dfsctl("cluster members add main-meta", code=None)
    return len(voters()) == 3


@contextmanager
def grown_and_put_back(*folders):
    fresh(*folders)
    server, ledger = serve("a"), Ledger("a")
    put(ledger, 2)
    server.stop()
    copy("a", "a.old")
    server = serve(*folders)
    until("three members", lambda: len(voters()) == 3)
    put(ledger)
    healthy()
    server.stop()
    copy("a.old", "a")
    yield ledger
    server = serve(*folders)
    until("three members", are_three)
    dfsctl("cluster end-recovery")
    time.sleep(COLLECTION_SECONDS)
    ledger.verify()
    server.stop()


def first_member_back_to_when_it_was_alone():
    with grown_and_put_back("a", "b", "c"):
        pass


def and_the_other_members_are_away():
    with grown_and_put_back("a", "b", "c", "d"):
        server = serve("a", "d")
        until("a finding", lambda: (findings() or {}).keys() & {"node_ahead", "rollback_suspected"})
        found = findings()
        assert "main-disk3-meta" in str(found) and "recovery_open" not in found, found
        time.sleep(COLLECTION_SECONDS)
        server.stop()


def restored_grown_and_put_back():
    ledger = older_and_newer("a", "b", copied="a")
    fresh("c", "a/metadata/member")
    dfsctl("serve a b --restore b/metadata/backup")
    server = serve("a", "b", "c")
    dfsctl("cluster end-recovery")
    until("three members", lambda: len(voters()) == 3)
    healthy()
    server.stop()
    copy("a.old", "a")
    return ledger


def first_disk_from_before_a_restore_and_the_growth():
    ledger = restored_grown_and_put_back()
    server = serve("a", "b", "c")
    until("the files", lambda: ledger.verify() is None, tolerated=S3_ERRORS)
    rename = until("the way out", lambda: re.search(r"`(mv [^`]*)`", server.log.read_text()))[1]
    server.stop()
    follow(rename)
    server = serve("a", "b", "c")
    until("three members", are_three)
    until("the files", lambda: ledger.verify() is None, tolerated=S3_ERRORS)
    server.stop()


def and_its_member_is_removed_just_before_a_stop():
    ledger = restored_grown_and_put_back()
    server = serve("a", "b", "c")
    until("the files", lambda: ledger.verify() is None, tolerated=S3_ERRORS)
    # So that `serve` does not hear of the removal, and starts that member again.
    server.process.send_signal(signal.SIGSTOP)
    dfsctl("cluster members remove main-meta")
    server.process.kill()
    until("the end of its servers", lambda: not servers())
    server = serve("a", "b", "c")
    until("the files", lambda: ledger.verify() is None, tolerated=S3_ERRORS)
    until("the end of that member", lambda: "main-meta" not in servers())
    healthy()
    server.stop()


def put_back_or_restored_beside_healthy_machines():
    fresh("a", "b", "c")
    host = ("--host", f"main={HOST}")
    server, ledger = serve("a", *host), Ledger("a")
    put(ledger, 2)
    dfsctl("cluster backup before-growth")
    copy("a/metadata/recovery-kit", "kit")
    server.stop()
    copy("a", "a.old")
    server = serve("a", *host)
    peers = [Peer("second", 2), Peer("third", 3)]
    dfsctl("cluster approve", *[peer.begin_join() for peer in peers])
    for peer in peers:
        peer.end_join()
    until("three members", lambda: len(voters()) == 3)
    until("three copies", lambda: dfsctl_json("bucket set files --copies 3 --wait", code=None))
    put(ledger)
    copy("a/metadata", "admin")
    peer_list = 'metadata = ["10.82.0.2:8080", "10.82.0.3:8080"]'
    config = Path("admin/dfsctl.toml").read_text()
    Path("admin/peers.toml").write_text(re.sub(r"(?m)^metadata = .*$", peer_list, config))
    server.process.terminate()
    server.process.wait(60)

    def peers_work():
        Path("file").write_bytes(os.urandom(60_000))
        dfsctl(f"--config admin/peers.toml put file dfs://{BUCKET}/more")
        time.sleep(COLLECTION_SECONDS)
        for key in ledger.keys:
            dfsctl(f"--config admin/peers.toml cat dfs://{BUCKET}/{key}", errors="replace")
        assert not dfsctl_json("--config admin/peers.toml cluster status")["recovery"]

    def rejoins(server):
        pattern = r"`dfsctl (cluster members add \S+ \S+)`"
        command = until("the way back", lambda: re.search(pattern, server.log.read_text()))[1]
        until("the addition", lambda: not dfsctl(f"--config admin/peers.toml {command}", code=None).returncode)
        is_member_again(server)

    def is_member_again(server):
        until("three members", lambda: len(voters()) == 3)
        peers_work()
        server.process.terminate()
        server.process.wait(60)

    copy("a.old", "a")
    server = Server("a", *host)
    # Its member elects itself. If the peers' leader calls before it has applied an entry of its own, there is no fork,
    # and it catches up like any follower.
    until("a fork or a follower", lambda: re.search("went back in time|Other machines have", server.log.read_text()))
    (rejoins if "went back in time" in server.log.read_text() else is_member_again)(server)

    restore = "--restore before-growth --kit kit"
    assert "still runs on other machines" in dfsctl(f"serve x {restore}", *host, code=4, timeout=90).stderr
    peers_work()

    # Without --host, the restore meets none of the others. The start does.
    dfsctl(f"serve y {restore}", code=7, timeout=90)
    server = Server("y", *host)
    until("the others' call", lambda: "with other metadata" in server.log.read_text())
    for peer in peers:
        peer.renew()
        assert "10.82.0.3" in run(*peer.enter, "cat", "/etc/dfs/gateway.toml", text=True)
    refused = dfsctl("--config y/metadata/dfsctl.toml --timeout 3 cluster end-recovery", code=None)
    assert refused.returncode and "went on from older metadata than" in refused.stderr, refused
    peers_work()
    rename = until("the way out", lambda: re.search(r"`(mv [^`]*)`", server.log.read_text()))[1]
    server.process.terminate()
    server.process.wait(60)
    follow(rename)
    rejoins(Server("y", *host))


def stopped_before_it_heard_of_the_growth():
    fresh("a", "b", "c")
    words = ("a", "b", "c", "--host", f"main={HOST}")
    server, ledger = serve(*words), Ledger("a")
    put(ledger)
    server.process.send_signal(signal.SIGSTOP)
    peers = [Peer("fourth", 4), Peer("fifth", 5)]
    dfsctl("cluster approve", *[peer.begin_join() for peer in peers])
    for peer in peers:
        peer.end_join()
    until("a member on each machine", lambda: voters().keys() == {"main-meta", "fourth-meta", "fifth-meta"})
    server.process.kill()
    until("the end of its servers", lambda: not servers())
    # No member here can get ready: this one is blank, and the other two were removed.
    shutil.rmtree("a/metadata/member")
    server = serve(*words)
    until("three members", are_three)
    until("the files", lambda: ledger.verify() is None, tolerated=S3_ERRORS)
    server.stop()


make_network()
run_cases(
    first_of_two_put_back,
    old_disk_returns_after_a_restore,
    lost_disk_turns_up_while_the_recovery_is_open,
    only_one_of_four_disks_is_newer,
    first_member_back_to_when_it_was_alone,
    and_the_other_members_are_away,
    first_disk_from_before_a_restore_and_the_growth,
    and_its_member_is_removed_just_before_a_stop,
    put_back_or_restored_beside_healthy_machines,
    stopped_before_it_heard_of_the_growth,
)
