"""A file is the same file after a rename, and another after it is replaced. Each case once lost or exposed data."""

import contextlib
import errno
import fcntl
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import tarfile
from pathlib import Path

from helpers import dfsctl_json, run
from locking import EXCLUSIVE, SHARED, Program, is_granted
from mount_cases import MIB, PATIENCE, ROUNDS, error_of, main, until
from own_cluster import own_cluster
from twins import calls
from twins.clients import evict_inodes, files_below

# Three pauses outlast the garbage collection of a deleted file's chunks.
PAUSE_SECONDS = float(os.environ.get("CHAOS_PAUSE_SECONDS", "25"))
FAST_GC = dict(DFS_BACKGROUND_MS="200", DFS_TICK_MS="200", DFS_FLOOR_LAG_MS="2000", DFS_TRASH_PERIOD_MS="1000")
WAL_WRITER = """
import sqlite3, sys
database = sqlite3.connect(sys.argv[1], isolation_level=None)
database.executescript(f"pragma journal_mode=wal; {sys.argv[2]}")
for row in range(200):
    database.execute("insert into prices values (?)", [row])
print(flush=True)
sys.stdin.read()
"""
# Each leaves a job to write the rest: a child, an orphan, the slower of two, one on descriptor 4, one of a block.
DUMPS = [
    'exec >"$0"; echo header; cat <&3 & exit',
    'exec >"$0"; (cat <&3 &); echo header',
    'exec >"$0"; cat <&3 & /bin/echo header & wait $!',
    'exec 4>"$0"; echo header >&4; (rows=$(cat <&3); printf %s "$rows" >&4) & exit',
    '{ echo header; cat <&3 & } >"$0"',
]


def restart(mount, number, end_writer):
    mount.process.send_signal(number)
    mount.process.wait(PATIENCE)
    end_writer()
    mount.start()
    until("an empty spool", lambda: not mount.pending())


def keys(case):
    return files_below(f"{case.source}/")


@contextlib.contextmanager
def frozen(mount):
    """So the change feed is no earlier than the mount's next call."""
    mount.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        mount.process.send_signal(signal.SIGCONT)


def make_database(path, rows):
    with contextlib.closing(sqlite3.connect(path)) as database, database:
        database.execute("create table prices (price)")
        database.executemany("insert into prices values (?)", [[row] for row in rows])


def prices_in(path):
    with contextlib.closing(sqlite3.connect(path)) as database:
        assert database.execute("pragma integrity_check").fetchall() == [("ok",)]
        return [price for (price,) in database.execute("select price from prices")]


def joined_parts_outlive_their_files(case):
    """cat begins with copy_file_range. The pauses can only hide a fault."""
    dfsctl_json("bucket set", case.bucket, "--keep", "0")
    top, parts = case.mount("mount").path, [case.draw.randbytes(300_000) for _ in range(3)]
    for number, part in enumerate(parts):
        (top / f"p{number}").write_bytes(part)
    run("sh", "-ec", f"for f in p?; do cat $f; rm $f; sleep {PAUSE_SECONDS}; done > joined", cwd=top)
    assert keys(case) == ["joined"], keys(case)
    assert case.stored("joined") == b"".join(parts), "joined has other bytes"


def check_copy_in_draft(case, drop_trash, rest=b"next"):
    mount, part = case.mount("mount"), case.draw.randbytes(600_000)
    (mount.path / "part").write_bytes(part)
    joined = case.open(mount.path / "joined", os.O_WRONLY | os.O_CREAT)
    with (mount.path / "part").open("rb") as source:
        os.copy_file_range(source.fileno(), joined.fileno(), len(part))
    joined.write(rest)
    (mount.path / "part").unlink()
    drop_trash(mount.path)
    restart(mount, signal.SIGKILL, lambda: error_of(joined.close))
    found = {path.name: path.read_bytes() == part + rest for path in mount.path.glob("joined*")}
    assert any(found.values()), f"no file has the copied bytes: {list(found)}"


def copy_needs_no_trash(case):
    dfsctl_json("bucket set", case.bucket, "--keep", "0")
    check_copy_in_draft(case, lambda _: None)


def copy_alone_outlives_kill(case):
    check_copy_in_draft(case, lambda _: None, rest=b"")


def copy_outlives_evicted_trash(case):
    def versions():
        return dfsctl_json("stat --versions", f"{case.source}/part", code=None).get("versions", [])

    def evict(top):
        (top / "filler").write_bytes(case.draw.randbytes(600_000))
        (top / "filler").unlink()
        until("the eviction", lambda: not any(version.get("size") for version in versions()))

    dfsctl_json("quota set --bytes 1M --bucket", case.bucket)
    check_copy_in_draft(case, evict)


def replaced_database_gets_no_old_pages(case):
    ours, theirs = case.mount("a").path, case.mount("b").path
    make_database(ours / "prices.db", ["old"])
    with contextlib.closing(sqlite3.connect(theirs / "prices.db", isolation_level=None)) as database:
        assert database.execute("select price from prices").fetchall() == [("old",)]
        make_database(ours / "next.db", ["new"])
        (ours / "next.db").rename(ours / "prices.db")
        # On a disk SQLite refuses, because its file has lost the name.
        with contextlib.suppress(sqlite3.Error):
            database.execute("insert into prices values ('late')")
    Path("stored.db").write_bytes(case.stored("prices.db"))
    assert prices_in("stored.db") == ["new"], prices_in("stored.db")


def lock_opens_no_private_file(case):
    """The kernel checks modes only at an open, so whoever holds the old descriptor would read it."""
    ours, theirs = case.mount("a").path, case.mount("b").path
    (ours / "file").write_bytes(b"public")
    with (theirs / "file").open("rb", buffering=0) as reader:
        with open(os.open(ours / "next", os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
            file.write(b"secret")
        (ours / "next").rename(ours / "file")
        try:
            fcntl.flock(reader, SHARED)
            assert (content := reader.read()) == b"public", content
        except OSError as error:
            assert error.errno == errno.ESTALE, error


def job_in_replaced_folder(case, command):
    """For a folder that is renamed and one that is removed, with a marker and without. Yields what the job prints."""
    ours, theirs = case.mount("a").path, case.mount("b").path
    Path("old").write_bytes(b"old")
    for name in ["renamed-marked", "renamed-bare", "removed-marked", "removed-bare"]:
        if name.endswith("marked"):
            (ours / name).mkdir()
        dfsctl_json("put old", f"{case.source}/{name}/old")
        calls.miss((None, ours))
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
        job = case.start("sh", "-c", f"ls; read go; {command}", cwd=theirs / name, **pipes)
        assert job.stdout.readline() == b"old\n"
        if name.startswith("renamed"):
            (ours / name).rename(ours / f"{name}-before")
        else:
            shutil.rmtree(ours / name)
        (ours / name).mkdir(0o700)
        (ours / name / "new").write_bytes(b"secret")
        calls.miss((None, theirs))
        yield name, job.communicate(b"\n", PATIENCE)[0]


def job_spares_new_folder(case):
    names = [name for name, _ in job_in_replaced_folder(case, "rm -rf ./*")]
    emptied = [name for name in names if f"{name}/new" not in keys(case)]
    assert not emptied, f"the job has emptied {emptied}"


def job_reads_no_new_folder(case):
    exposed = [name for name, said in job_in_replaced_folder(case, "grep -r secret .; cat new") if b"secret" in said]
    assert not exposed, f"the job has read {exposed}"


def tar_stores_both_files(case):
    top = case.mount("mount").path
    for name in ["archive", "current"]:
        (top / name).mkdir()
    (top / "current/report").write_bytes(b"first")
    run("mv", top / "current/report", top / "archive")
    (top / "current/report").write_bytes(b"second")
    # tar waits in this file until the pipe is read.
    Path("pause").write_bytes(bytes(MIB))
    parts = ["-C", top, "archive", "-C", Path.cwd(), "pause", "-C", top, "current"]
    tar, stored = case.start("tar", "-cf", "-", *parts, stdout=subprocess.PIPE), {}
    with tarfile.open(fileobj=tar.stdout, mode="r|") as archive:
        for member in archive:
            if member.name == "pause":
                evict_inodes(top)
                calls.miss((None, top))
            elif not member.isdir():
                stored[member.name] = member.linkname or archive.extractfile(member).read()
    assert stored == {"archive/report": b"first", "current/report": b"second"}, stored


def number_stays_with_its_file(case):
    mount = case.mount("mount")
    first, second = mount.path / "first", mount.path / "second"
    first.write_bytes(b"old")
    number = first.stat().st_ino
    first.write_bytes(b"edited")
    first.rename(second)
    mount.remount()
    assert second.stat().st_ino == number
    first.write_bytes(b"another")
    first.rename(second)
    mount.remount()
    assert second.stat().st_ino != number


def begin_wal(case, path, pragmas):
    """Returns what ends the writer, after its 200 commits."""
    make_database(path, [])
    writer = case.start(sys.executable, "-c", WAL_WRITER, path, pragmas, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert writer.stdout.readline()
    return lambda: (writer.kill(), writer.wait())


def wal_survives_restart(case):
    """Without syncs, a checkpoint leaves the database in the spool too."""
    mount, counts = case.mount("mount"), {}
    for mode, pages in [("normal", 1000), ("normal", 70), ("off", 70)]:
        for number in [signal.SIGTERM, signal.SIGKILL]:
            path = mount.path / f"{mode}-{pages}-{number.name}.db"
            pragmas = f"pragma synchronous={mode}; pragma wal_autocheckpoint={pages}"
            restart(mount, number, begin_wal(case, path, pragmas))
            counts[path.name] = len(prices_in(path))
    assert set(counts.values()) == {200}, f"of 200 commits are left: {counts}"
    assert sorted(keys(case)) == sorted(counts), keys(case)


def wal_spares_restored_database(case):
    """Whoever puts a backup there cannot see the log in the spool, and SQLite would apply it to any database."""
    mount = case.mount("mount")
    make_database("backup.db", ["restored"])
    for number in [signal.SIGTERM, signal.SIGKILL]:
        end_writer = begin_wal(case, path := mount.path / f"{number.name}.db", "pragma synchronous=normal")
        dfsctl_json("put backup.db", f"{case.source}/{path.name}")
        restart(mount, number, end_writer)
        assert prices_in(path) == ["restored"], number.name
        assert list(mount.path.glob(f"{path.name}-wal.*.partial")), keys(case)


def fragment_has_the_new_mode(case):
    mount, modes = case.mount("mount", "--spool-size", "16M"), {}
    for name in ["SIGTERM", "SIGKILL", "full-spool"]:
        (mount.path / name).write_bytes(b"old")
        file = case.open(mount.path / name, os.O_WRONLY | os.O_TRUNC)
        file.write(b"begun")
        os.fchmod(file.fileno(), 0o600)
        file.write(b"secret" * (4 * MIB if name == "full-spool" else 1))
        if name != "full-spool":
            restart(mount, signal.Signals[name], lambda file=file: error_of(file.close))
        [fragment] = until("the fragment", lambda name=name: list(mount.path.glob(f"{name}.*.partial")))
        modes[name] = f"{fragment.stat().st_mode & 0o777:o}"
    assert set(modes.values()) == {"600"}, modes


def child_of_crowded_parent_commits(case):
    ours, theirs, parent = case.mount("a").path / "file", case.mount("b").path / "file", Program(case)
    ours.write_bytes(b"old")
    for token in range(1, 1 + 5 * ROUNDS):
        content = (token,) * 500
        parent(calls.write_in_child, parent.open(ours, os.O_WRONLY | os.O_TRUNC), content)
        is_new = theirs.read_bytes() == calls.encode(content)
        assert is_new, f"the other mount has the old content after the exit of child {token}"


def begin_dump(case, path, script):
    """Returns the input of the background job, which holds the file and has not written yet."""
    path.write_bytes(b"the old dump")
    shell = case.start("sh", "-c", f"exec 3<&0; {script}", path, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL)
    assert shell.wait(PATIENCE) == 0
    return shell.stdin


def header_replaces_no_file(case):
    mount = case.mount("mount")
    jobs = [begin_dump(case, mount.path / f"dump{index}", script) for index, script in enumerate(DUMPS)]
    restart(mount, signal.SIGTERM, lambda: [job.close() for job in jobs])
    replaced = [script for index, script in enumerate(DUMPS) if case.stored(f"dump{index}") != b"the old dump"]
    assert not replaced, replaced


def background_job_commits(case):
    path = case.mount("mount").path / "dump"
    for script in DUMPS:
        with begin_dump(case, path, script) as job:
            job.write(b"rows")
        until("the whole dump", lambda: case.stored("dump") == b"header\nrows")
    assert keys(case) == ["dump"], keys(case)


def forked_worker_delays_no_close(case):
    file = case.open(case.mount("mount").path / "file", os.O_WRONLY | os.O_CREAT)
    case.start("sleep", "infinity", pass_fds=[file.fileno()])
    file.write(b"whole")
    file.close()
    assert case.stored("file") == b"whole"


def two_appenders_keep_their_lines(case):
    """A limit: the lines of the second do not reach the log."""
    ours, theirs = case.mount("a").path / "log", case.mount("b").path / "log"
    ours.write_bytes(b"first\n")
    winner, loser = (case.open(path, os.O_WRONLY | os.O_APPEND) for path in [ours, theirs])
    winner.write(b"ours\n")
    loser.write(b"theirs\n")
    assert [error_of(winner.close), error_of(loser.close)] == [0, errno.ESTALE]
    assert sorted(case.stored(key) for key in keys(case)) == [b"first\nours\n", b"first\ntheirs\n"]


def lock_ends_with_its_mount(case):
    """A limit: the holder runs on, and hears of it only when it uses that descriptor."""
    mount, holder = case.mount("mount"), Program(case)
    (mount.path / "lock").touch(exist_ok=False)
    file = holder.hold(mount.path / "lock")
    restart(mount, signal.SIGTERM, lambda: None)
    with (mount.path / "lock").open("rb") as other:
        assert is_granted(fcntl.flock, other, EXCLUSIVE | fcntl.LOCK_NB)
    assert error_of(holder, os.fsync, file) == errno.ENOTCONN


def lock_file_made_again(case, old_mode):
    """A program on the second mount keeps its lock on the deleted file. Returns the new file's paths."""
    ours, theirs = case.mount("a").path / "lock", case.mount("b").path / "lock"
    ours.touch(exist_ok=False)
    Program(case).hold(theirs, old_mode)
    ours.unlink()
    ours.touch(exist_ok=False)
    calls.miss((None, theirs.parent))
    return ours, theirs


def new_lock_file_excludes(case):
    ours, theirs = lock_file_made_again(case, SHARED)
    Program(case).hold(ours, EXCLUSIVE | fcntl.LOCK_NB)
    with theirs.open("rb") as file:
        assert not is_granted(fcntl.flock, file, SHARED | fcntl.LOCK_NB), "a shared lock beside an exclusive one"


def deleted_lock_file_blocks_no_lock(case):
    with lock_file_made_again(case, EXCLUSIVE)[1].open("rb") as file:
        assert is_granted(fcntl.flock, file, EXCLUSIVE | fcntl.LOCK_NB), "the lock of the deleted file is in the way"


def pid_file_makes_no_conflict(case):
    tops = [case.mount(name).path for name in "ab"]
    loop = f"for turn in $(seq {25 * ROUNDS}); do sh -ec 'exec 9>pid; flock 9; echo $$ >&9' || exit; done"
    shells = [case.start("sh", "-c", loop, cwd=top) for top in tops * 2]
    codes = [shell.wait(PATIENCE) for shell in shells]
    assert not any(codes) and keys(case) == ["pid"], (codes, keys(case))


def swapped_symlink_opens_new_target(case):
    ours, theirs = case.mount("a").path, case.mount("b")
    for name in ["0", "1"]:
        (ours / name).mkdir()
        (ours / name / "file").write_text(name)
    (ours / "current").symlink_to("1")
    for name in "01" * 10 * ROUNDS:
        (theirs.path / "current/file").read_text()
        (ours / "next").symlink_to(name)
        with frozen(theirs):
            run("mv", "-T", ours / "next", ours / "current")
        assert (theirs.path / "current/file").read_text() == name, "the open has followed the old link"


def excl_succeeds_after_delete(case):
    ours, theirs = case.mount("a").path / "lock", case.mount("b")
    for _ in range(20 * ROUNDS):
        (theirs.path / "lock").touch(exist_ok=False)
        with frozen(theirs):
            ours.unlink()


if __name__ == "__main__":
    with own_cluster(**FAST_GC):
        main(
            *[copy_needs_no_trash, copy_alone_outlives_kill, copy_outlives_evicted_trash],
            *[replaced_database_gets_no_old_pages, lock_opens_no_private_file],
            *[job_spares_new_folder, job_reads_no_new_folder, tar_stores_both_files, number_stays_with_its_file],
            *[wal_survives_restart, wal_spares_restored_database, fragment_has_the_new_mode],
            *[child_of_crowded_parent_commits, header_replaces_no_file, background_job_commits],
            *[forked_worker_delays_no_close, two_appenders_keep_their_lines, lock_ends_with_its_mount],
            *[new_lock_file_excludes, deleted_lock_file_blocks_no_lock, pid_file_makes_no_conflict],
            *[swapped_symlink_opens_new_target, excl_succeeds_after_delete],
            beside=[joined_parts_outlive_their_files],
        )
