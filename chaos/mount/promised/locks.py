"""flock and fcntl on one mount and between two. What needs the end of a lease is in leases.py."""

import errno
import fcntl
import mmap
import os
from contextlib import ExitStack

import databases
from helpers import dfsctl_json, run
from locking import (
    EXCLUSIVE,
    RANGE,
    SHARED,
    UNLOCK,
    Program,
    add_one,
    count_on_all,
    is_free,
    obstacle,
    try_range,
    until_free,
)
from mount_cases import PATIENCE, ROUNDS, error_of, fails_with, until
from objects import Objects


def two_mounts(case, *names):
    """Their folders, with these files. One of them has no more than the right to write."""
    for name in names:
        Objects(case).put(name, b"0")
    return case.mount("a", "--config", case.writer()).path, case.mount("b").path


def flock_excludes(case):
    (ours, theirs), holder = two_mounts(case, "old"), Program(case)
    for name in ["old", "new"]:
        # As flock(1) opens it.
        file = holder.hold(ours / name, flags=os.O_RDONLY | os.O_CREAT)
        for top in [ours, theirs]:
            run("flock", "--nonblock", "--conflict-exit-code=9", top / name, "true", code=9, timeout=PATIENCE)
            run("flock", "--wait=0.1", "--conflict-exit-code=9", top / name, "true", code=9, timeout=PATIENCE)
        waiter = case.start("flock", theirs / name, "true")
        holder(os.close, file)
        assert waiter.wait(PATIENCE) == 0
        until_free(ours / name)
    assert Objects(case).keys() == ["new", "old"]


def shared_locks_admit_readers(case):
    tops, holders = two_mounts(case, "f"), [Program(case), Program(case)]
    files = [holder.hold(top / "f", SHARED) for holder, top in zip(holders, tops, strict=True)]
    assert [(is_free(top / "f", SHARED), is_free(top / "f")) for top in tops] == [(True, False)] * 2
    holders[0](fcntl.flock, files[0], UNLOCK)
    assert not is_free(tops[0] / "f")
    holders[1](fcntl.flock, files[1], EXCLUSIVE)
    assert not is_free(tops[0] / "f", SHARED)
    holders[1](fcntl.flock, files[1], SHARED)
    assert is_free(tops[0] / "f", SHARED) and not is_free(tops[0] / "f")


def ranges_are_local(case):
    """Between mounts each of them stands for the whole file."""
    ours, theirs = two_mounts(case, "f")
    first, second, remote = (Program(case) for _ in range(3))
    one, two, far = first.open(ours / "f"), second.open(ours / "f"), remote.open(theirs / "f")
    assert first(try_range, one, EXCLUSIVE, 0, 30) and second(try_range, two, SHARED, 30, 10)
    first(fcntl.lockf, one, UNLOCK, 10, 10)
    assert [second(try_range, two, SHARED, start, 10) for start in (0, 10, 11)] == [False, True, False]
    assert second(obstacle, two, fcntl.F_RDLCK, 15, 10) == (fcntl.F_WRLCK, 20, 10, first.process.pid)
    assert first(obstacle, one, fcntl.F_WRLCK, 0, 10) is None
    assert not remote(try_range, far, SHARED, 100, 1), "the other mount got a range beside an exclusive one"
    assert remote(obstacle, far, fcntl.F_RDLCK, 100, 1)[:3] == (fcntl.F_WRLCK, 0, 0)

    # The close of any descriptor ends all ranges of the process.
    first(os.close, first.open(ours / "f"))
    assert remote(obstacle, far, fcntl.F_RDLCK, 0, 0) is None
    assert remote(obstacle, far, fcntl.F_WRLCK, 100, 1)[0] == fcntl.F_RDLCK
    assert remote(try_range, far, SHARED, 0, 1) and not remote(try_range, far, EXCLUSIVE, 0, 1)
    assert not second(try_range, two, EXCLUSIVE, 30, 10), "a refused upgrade has ended the shared lock"
    second(os.close, two)
    assert remote(try_range, far, EXCLUSIVE, 0, 0)


def owners_are_as_on_a_disk(case):
    top, (first, second) = case.mount("mount").path, (Program(case) for _ in range(2))
    (top / "f").write_bytes(b"0")
    one, two = first.open(top / "f"), second.open(top / "f")
    assert first(try_range, one, EXCLUSIVE, 0, 1) and second(try_range, two, EXCLUSIVE, 1, 1)
    first.begin(fcntl.lockf, one, EXCLUSIVE, 1, 1)
    second.begin(fcntl.lockf, two, EXCLUSIVE, 1, 0)
    [loser] = until("an error", lambda: [program for program in [first, second] if program.is_done()], seconds=30)
    with fails_with(errno.EDEADLK):
        loser.result()
    winner, kept, lost = (second, two, one) if loser is first else (first, one, two)
    loser(os.close, lost)
    winner.result()
    winner(os.close, kept)

    # The lock of an open file description outlives the close of another.
    one, two = (first.open(top / "f") for _ in range(2))
    request = [fcntl.F_OFD_SETLK, RANGE.pack(fcntl.F_WRLCK, os.SEEK_SET, 0, 1, 0)]
    first(fcntl.fcntl, one, *request)
    first(os.close, first.open(top / "f"))
    with fails_with(errno.EAGAIN):
        first(fcntl.fcntl, two, *request)
    first(os.close, one)
    until("the release", lambda: not error_of(first, fcntl.fcntl, two, *request), seconds=30)


def unlock_returns_error_of_commit(case):
    dfsctl_json("quota set --bytes 1000 --bucket", case.bucket)
    Objects(case).put("f", b"0")
    holder = Program(case)
    holder(os.write, file := holder.hold(case.mount("mount").path / "f"), bytes(2000))
    with fails_with(errno.EDQUOT):
        holder(fcntl.flock, file, UNLOCK)


def appends_under_lock(case):
    """Shells open the log before they lock it. `echo >` beside a lock file truncates first."""
    tops, objects = two_mounts(case, "log", "counter"), Objects(case)
    script = """for i in $(seq $1); do
        (flock 9; echo " $i" >&9) 9>>"$0/log"
        (flock 9; n=$(cat "$0/counter"); echo $((n + 1)) >"$0/counter") 9>"$0/lock"
    done"""
    times = 4 * ROUNDS
    shells = [case.start("sh", "-ec", script, top, str(times)) for top in tops * 2]
    assert [shell.wait(PATIENCE) for shell in shells] == [0] * 4
    until("the last release", lambda: len(objects.get("log").split()) == 1 + 4 * times, seconds=30)
    assert sorted(map(int, objects.get("log").split())) == sorted([0, *[*range(1, times + 1)] * 4])
    assert int(objects.get("counter")) == 4 * times and objects.keys() == ["counter", "lock", "log"], objects.keys()


def lock_refreshes_and_unlock_commits(case):
    tops, objects, holder = two_mounts(case, "counter"), Objects(case), Program(case)
    files, total = [(top / "counter", holder.open(top / "counter")) for top in tops], 0
    for lock in [fcntl.flock, fcntl.lockf]:
        for path, file in files * 3:
            assert path.read_bytes() == b"%d" % total
            holder(lock, file, EXCLUSIVE | fcntl.LOCK_NB)
            holder(add_one, file)
            # Otherwise SQLite takes the file for moved.
            assert holder(os.fstat, file).st_ino == path.stat().st_ino
            holder(lock, file, UNLOCK)
            total += 1
            assert objects.get("counter") == b"%d" % total
    total += count_on_all(case, [top / "counter" for top in tops], 3 * ROUNDS)
    assert objects.get("counter") == b"%d" % total and objects.keys() == ["counter"]


def unlock_commits_mapped_pages(case):
    """Dirty pages stayed in the kernel, and the next lock wrote them over the other holder's version."""
    objects, total = Objects(case), 0
    objects.put("page", bytes(mmap.PAGESIZE))
    with ExitStack() as stack:
        files = [stack.enter_context((top / "page").open("r+b")) for top in two_mounts(case)]
        pages = [stack.enter_context(mmap.mmap(file.fileno(), mmap.PAGESIZE)) for file in files]
        for lock in [fcntl.flock, fcntl.lockf]:
            for file, page in list(zip(files, pages, strict=True)) * 2:
                lock(file, EXCLUSIVE)
                page[0] += 1
                lock(file, UNLOCK)
                total += 1
                assert objects.get("page")[0] == total


def sqlite_is_shared(case):
    paths = [top / "db" for top in two_mounts(case)]
    databases.create(paths[0])
    assert databases.insert_on_all(case, paths, 2 * ROUNDS) == databases.names_in(paths[1])
    assert Objects(case).keys() == ["db"]


def lock_outlives_changes(case):
    (ours, theirs), objects, holder = two_mounts(case, "counter"), Objects(case), Program(case)
    objects.put("empty.lock", b"")
    for name in ["empty.lock", "counter"]:
        holder.hold(ours / name, flags=os.O_RDONLY)
        run("touch", "--date=@1000000000", theirs / name)
        until("the new time", lambda name=name: (ours / name).stat().st_mtime == 1_000_000_000)
        assert not is_free(ours / name) and not is_free(theirs / name), "a touch has ended the lock"
        (theirs / name).write_bytes(b"by a mount")
        assert not is_free(ours / name) and not is_free(theirs / name), "a rewrite has ended the lock"
        objects.put(name, b"by S3")
        assert not is_free(ours / name) and not is_free(theirs / name), "a put has ended the lock"


def lock_follows_its_file(case):
    (ours, theirs), objects, holder = two_mounts(case, "old/f"), Objects(case), Program(case)
    file = holder.hold(ours / "old/f")
    for top, old, new, now in [(ours, "old/f", "old/g", "old/g"), (theirs, "old", "new", "new/g")]:
        (top / old).rename(top / new)
        assert not is_free(ours / now) and not is_free(theirs / now), f"{now} has no lock"
        objects.put("old/f", b"another file")
        assert is_free(ours / "old/f") and is_free(theirs / "old/f"), "the old name has kept the lock"
    holder(add_one, file)
    holder(fcntl.flock, file, UNLOCK)
    assert is_free(theirs / "new/g") and objects.get("new/g") == b"1"


def lock_ends_with_its_file(case):
    (ours, theirs), objects, holder = two_mounts(case), Objects(case), Program(case)
    for top in [ours, theirs]:
        deleted, replaced = f"deleted-by-{top.name}", f"replaced-by-{top.name}"
        for name in [deleted, replaced, "other"]:
            objects.put(name, b"0")
        files = {name: holder.hold(ours / name) for name in [deleted, replaced]}
        assert not is_free(theirs / deleted) and not is_free(theirs / replaced)
        (top / deleted).unlink()
        objects.put(deleted, b"another file")
        (top / "other").rename(top / replaced)
        for name, file in files.items():
            assert is_free(theirs / name) and is_free(ours / name), f"{name} has kept the lock"
            holder.hold(ours / name)
            holder(fcntl.flock, file, UNLOCK)
            assert not is_free(theirs / name), f"the unlock of the old file has ended the lock of the new {name}"


def lock_ends_with_its_holder(case):
    mount, theirs, objects = case.mount("a"), case.mount("b").path, Objects(case)
    holder, waiter = Program(case), Program(case)
    for name in ["flock", "lockf"]:
        objects.put(name, b"0")
        holder(getattr(fcntl, name), file := holder.open(mount.path / name), EXCLUSIVE)
        holder(add_one, file)
        assert not is_free(theirs / name)
    waiter.begin(fcntl.flock, waiter.open(theirs / "flock"), EXCLUSIVE)
    assert not waiter.is_done(0.1)
    for program in [waiter, holder]:
        program.process.kill()
        program.process.wait(PATIENCE)
    for name in ["flock", "lockf"]:
        until_free(theirs / name)
        assert objects.get(name) == b"1"

    Program(case).hold(mount.path / "flock")
    mount.process.terminate()
    assert mount.process.wait(PATIENCE) == 0
    assert is_free(theirs / "flock"), "a mount that has ended keeps its lock"

    mount.start()
    Program(case).hold(mount.path / "flock")
    mount.kill()
    assert not is_free(theirs / "flock")
    mount.start()
    until_free(theirs / "flock")


def some_locks_are_local(case):
    """Those of folders, and those of readers, who could otherwise stop the writers."""
    Objects(case).put("folder/f", b"0")
    reader, holder = case.mount("reader", "--config", case.key("reader", "--read")).path, Program(case)
    read_only, writer = case.mount("read-only", "--read-only").path, case.mount("writer").path
    for top in [reader, read_only]:
        holder.hold(top / "folder/f", flags=os.O_RDONLY)
        assert not is_free(top / "folder/f") and is_free(writer / "folder/f")
    holder.hold(writer / "folder", flags=os.O_RDONLY)
    for top, code in [(writer, 1), (reader, 0)]:
        run("flock", "--nonblock", top / "folder", "true", code=code)


CASES = [
    *[flock_excludes, shared_locks_admit_readers, ranges_are_local, lock_refreshes_and_unlock_commits],
    *[sqlite_is_shared, lock_outlives_changes, lock_follows_its_file, lock_ends_with_its_file],
    *[lock_ends_with_its_holder, some_locks_are_local, owners_are_as_on_a_disk],
    *[unlock_returns_error_of_commit, appends_under_lock, unlock_commits_mapped_pages],
]
