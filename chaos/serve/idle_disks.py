"""Idle disks sleep, time goes on meanwhile, and metadata that is put back is still found out.

CHAOS_SECONDS is the time for which the disks are watched. Ten minutes also cover the timers of RocksDB and of backups.
"""

import os
import shutil
import signal
import ssl
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from helpers import dfsctl, dfsctl_json, run, until
from served import BUCKET, Ledger, insert_new, run_cases, serve, servers, unmount, voters

SECONDS = int(os.environ.get("CHAOS_SECONDS", "600" if os.environ.get("CHAOS_FULL") == "1" else "60"))
# Three times those of MinIO.
FLUSHES_A_MINUTE = 24
# The ticks after a change, and the next round of serve.
SETTLE_SECONDS = 25
BACKUP_SECONDS = 300
# By which the time of a member that follows may be behind.
SLACK_MS = 5_000
os.environ["DFS_BALLAST_BYTES"] = str(4 << 20)


def counters(disk: str) -> tuple[int, int]:
    """The writes and flushes that its device has got."""
    device = Path(run("findmnt", "-no", "SOURCE", disk, text=True).strip()).name
    fields = Path(f"/sys/block/{device}/stat").read_text().split()
    return int(fields[4]), int(fields[15])


def watch(with_metadata: list[str], only_chunks: list[str]) -> None:
    disks = with_metadata + only_chunks
    run("sync", "-f", *disks)
    # ext4 closes its journal a moment later.
    time.sleep(6)
    before = {disk: counters(disk) for disk in disks}
    time.sleep(SECONDS)
    # Otherwise the kernel could still hold a write back.
    dirty = [
        str(path)
        for disk in only_chunks
        for path in Path(disk).rglob("*")
        if path.stat().st_mtime > time.time() - SECONDS
    ]
    got = {disk: [now - then for now, then in zip(counters(disk), before[disk], strict=True)] for disk in disks}
    print(f"writes and flushes in {SECONDS} s: {got}", flush=True)
    assert all(got[disk][1] <= FLUSHES_A_MINUTE * max(SECONDS, 60) / 60 for disk in with_metadata), got
    assert all(got[disk] == [0, 0] for disk in only_chunks) and not dirty, (got, dirty)


def members() -> list[Any]:
    return list(dfsctl_json("cluster members ls", code=None).get("members", []))


def status_code(url: str, key: str = "") -> int:
    request = urllib.request.Request(url, headers={"Authorization": f"Bearer {key}"} if key else {})
    tls = ssl.create_default_context(cafile="client-ca.pem")
    tls.check_hostname = False
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
    try:
        with opener.open(request, timeout=30) as response:
            return int(response.status)
    except urllib.error.HTTPError as error:
        return error.code


class Access:
    """A link and an API key. Each member checks a key for its metrics by itself, also one that follows."""

    def __init__(self, ledger: Ledger, seconds: int) -> None:
        self.members = list(voters().values())
        key_file = Path(dfsctl_json(f"apikey create for-{seconds} --expires {seconds}s")["key_file"])
        self.key = key_file.read_text().strip()
        key_file.unlink()
        self.link = dfsctl_json(f"share dfs://{BUCKET}/{ledger.keys[-1]} --expires {seconds}s")["url"]
        self.end = time.monotonic() + seconds
        self.must_hold()

    def codes(self) -> set[int]:
        return {status_code(f"https://{member}/metrics", self.key) for member in self.members}

    def must_hold(self) -> None:
        assert (self.codes(), status_code(self.link)) == ({200}, 200)

    def must_have_ended(self) -> None:
        assert time.monotonic() > self.end
        assert (self.codes(), status_code(self.link)) == ({401}, 404)


class Stopwatch:
    """Compares cluster time with real time."""

    def __init__(self) -> None:
        self.earliest = time.monotonic()
        self.cluster_ms = dfsctl_json("cluster status")["cluster_time_ms"]
        self.latest = time.monotonic()

    def must_have_counted(self, until_when: float) -> None:
        passed_ms = dfsctl_json("cluster status")["cluster_time_ms"] - self.cluster_ms
        least, most = (until_when - self.latest) * 1000, (time.monotonic() - self.earliest) * 1000
        # The first reading may be the last tick's.
        assert least - SLACK_MS <= passed_ms <= most + 1_500, (least, passed_ms, most)


def start(*words: str, voter_count: int = 3) -> tuple[Any, Ledger]:
    server, ledger = serve(*words), Ledger(words[0])
    until("all members", lambda: len(voters()) == voter_count)
    for _ in range(4):
        ledger.put()
    until("a backup", lambda: list(Path().glob("*/metadata/backup/*")))
    return server, ledger


def with_new_disks(*disks: str) -> None:
    for disk in disks:
        insert_new(disk)


def discard(*disks: str) -> None:
    for disk in disks:
        if os.path.ismount(disk):
            unmount(disk)
        shutil.rmtree(disk)


def crash(server: Any) -> None:
    """No server gets to write what it has only in memory."""
    pids = [server.process.pid, *servers().values()]
    for sent in (signal.SIGSTOP, signal.SIGKILL):
        for pid in pids:
            if Path(f"/proc/{pid}").exists():
                os.kill(pid, sent)
    server.process.wait()
    until("the servers to end", lambda: not servers())


def four_disks_sleep() -> None:
    with_new_disks(*"abcd")
    server, ledger = start(*"abcd")
    lasting, short = Access(ledger, 86_400), Access(ledger, SETTLE_SECONDS + 6 + SECONDS - 3)
    stopwatch = Stopwatch()
    time.sleep(SETTLE_SECONDS)
    watch(with_metadata=["a", "b", "c"], only_chunks=["d"])
    short.must_have_ended()
    stopwatch.must_have_counted(time.monotonic())
    # Its end would be over already if it were counted from the last tick.
    Access(ledger, 20)
    lasting.must_hold()
    ledger.put()
    ledger.verify()
    time.sleep(SETTLE_SECONDS)
    # No entry comes that could meet it.
    run("fsfreeze", "--freeze", "b")
    try:
        until("a stalled member", lambda: any(one["write_stalled_ms"] for one in members()), seconds=30)
    finally:
        run("fsfreeze", "--unfreeze", "b")
    server.stop()
    discard(*"abcd")


def data_disks_sleep_beside_a_metadata_disk() -> None:
    """The first one has the backups, which end with the second after a change. Only a long run waits for that."""
    with_new_disks("a", "b", "m")
    server, ledger = start("a", "b", "--metadata-disk", "m", voter_count=1)
    time.sleep(SETTLE_SECONDS + (2 * BACKUP_SECONDS + 30 if SECONDS > BACKUP_SECONDS / 2 else 0))
    watch(with_metadata=["m"], only_chunks=["a", "b"])
    assert dfsctl_json("cluster check")["problems"] == []
    ledger.verify()
    server.stop()
    discard("a", "b", "m")


def time_outlasts_the_leader_and_a_restart() -> None:
    server, ledger = start(*"abc")
    ends_idle, ends_stopped = Access(ledger, SETTLE_SECONDS), Access(ledger, 3 * SETTLE_SECONDS)
    stopwatch, leader = Stopwatch(), dfsctl_json("cluster status")["leader"]
    time.sleep(SETTLE_SECONDS + 1)
    killed, pid = time.monotonic(), servers()[leader]
    # Restarted at once, the leader would lead again, without the time that it had counted.
    server.process.send_signal(signal.SIGSTOP)
    os.kill(pid, signal.SIGKILL)
    until("another leader", lambda: dfsctl_json("cluster status", code=None).get("leader", leader) != leader)
    server.process.send_signal(signal.SIGCONT)
    until("the member's return", lambda: servers().get(leader, pid) != pid and len(voters()) == 3)
    ends_idle.must_have_ended()
    stopwatch.must_have_counted(killed)

    stopwatch = Stopwatch()
    time.sleep(SETTLE_SECONDS)
    stopped = time.monotonic()
    server.stop()
    time.sleep(max(0, ends_stopped.end + 1 - time.monotonic()))
    server = serve(*"abc")
    ends_stopped.must_have_ended()
    stopwatch.must_have_counted(stopped)
    server.stop()
    discard(*"abc")


def put_back_after_an_idle_time(disks: str) -> Any:
    """Their members lose one write, in which no chunk server had a part."""
    server, ledger = start(*"abcd")
    server.stop()
    for disk in disks:
        run("cp", "-a", f"{disk}/metadata/member", f"{disk}.old")
    server = serve(*"abcd")
    until("all members", lambda: len(voters()) == 3)
    ledger.s3.put_object(Bucket=BUCKET, Key="small", Body=b"newer")
    time.sleep(SETTLE_SECONDS)
    crash(server)
    for disk in disks:
        shutil.rmtree(f"{disk}/metadata/member")
        Path(f"{disk}.old").rename(f"{disk}/metadata/member")
    # It would show the rollback before the chunk servers do.
    for backup in Path().glob("[abcd]/metadata/backup"):
        shutil.rmtree(backup)
    return serve(*"abcd")


def all_members_are_put_back() -> None:
    server = put_back_after_an_idle_time("abc")
    until("a recovery", lambda: dfsctl_json("cluster status", code=None).get("recovery"))
    server.stop()
    discard(*"abcd")


def one_member_is_put_back() -> None:
    server = put_back_after_an_idle_time("b")
    until("the member to give its data up", Path("b/metadata/member/damaged").exists)
    until("the file", lambda: dfsctl(f"cat dfs://{BUCKET}/small", code=None).stdout == "newer")
    server.stop()
    discard(*"abcd")


run_cases(
    four_disks_sleep,
    data_disks_sleep_beside_a_metadata_disk,
    time_outlasts_the_leader_and_a_restart,
    all_members_are_put_back,
    one_member_is_put_back,
)
