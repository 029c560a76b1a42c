"""Locks between mounts under load and faults. The cluster has three members.

The cases that wait for the end of a lease run at the same time, and the change of leader falls into their wait.
"""

import errno
import fcntl
import itertools
import os
import signal
import time
from pathlib import Path

import databases
from helpers import dfsctl_json
from locking import SHARED, UNLOCK, Program, add_one, count, count_on_all, is_free, until_free
from mount_cases import PATIENCE, ROUNDS, error_of, find_leader, main, until, without_member
from objects import Objects

LEASE = 60
LAPSE = LEASE + PATIENCE


def two_mounts(case):
    return case.mount("a", "--config", case.writer()), case.mount("b")


def sqlite_on_two_mounts(case):
    mounts, objects = two_mounts(case), Objects(case)
    databases.create(mounts[0].path / "db")
    names = databases.insert_on_all(case, [mount.path / "db" for mount in mounts], 50)
    assert len(names) == 200 and objects.keys() == ["db"], objects.keys()
    Path("db").write_bytes(objects.get("db"))
    assert databases.names_in(Path("db")) == names


def counters_on_two_mounts(case):
    dfsctl_json("bucket set", case.bucket, "--versioning", "on")
    mounts, objects = two_mounts(case), Objects(case)
    for lock in [fcntl.flock, fcntl.lockf]:
        objects.put(lock.__name__, b"0")
        total = count_on_all(case, [mount.path / lock.__name__ for mount in mounts], 10 * ROUNDS, lock)
        assert objects.get(lock.__name__) == b"%d" % total
    assert objects.keys() == ["flock", "lockf"], objects.keys()


def lock_outlives_leader(case):
    (ours, theirs), objects, holder = two_mounts(case), Objects(case), Program(case)
    objects.put("counter", b"0")
    file = holder.hold(ours.path / "counter")
    holder(add_one, file)
    waiter = Program(case).begin(count, theirs.path / "counter", 1)
    with without_member(*find_leader()):
        assert not is_free(theirs.path / "counter") and not waiter.is_done()
        holder(os.close, file)
        waiter.result()
    assert objects.get("counter") == b"2" and objects.keys() == ["counter"]


def lease_is_renewed(case):
    (ours, theirs), objects, holder = two_mounts(case), Objects(case), Program(case)
    objects.put("counter", b"0")
    file = holder.hold(ours.path / "counter")
    waiter = Program(case).begin(count, theirs.path / "counter", 1)
    assert not waiter.is_done(LEASE + 20), "the lock of a running mount was taken away"
    holder(add_one, file)
    holder(os.close, file)
    waiter.result()
    assert objects.get("counter") == b"2"


def unwanted_lock_outlives_lease(case):
    (ours, theirs), objects, holder = two_mounts(case), Objects(case), Program(case)
    objects.put("counter", b"0")
    file = holder.hold(ours.path / "counter")
    holder(add_one, file)
    ours.process.send_signal(signal.SIGSTOP)
    time.sleep(LEASE + 20)
    ours.process.send_signal(signal.SIGCONT)
    holder(os.fsync, file)
    holder(os.close, file)
    count(theirs.path / "counter", 1)
    assert objects.get("counter") == b"2" and objects.keys() == ["counter"]


def killed_mount_loses_locks(case):
    """Its next start finds a write in the spool that was made under a lock."""
    (ours, theirs), objects, holder = two_mounts(case), Objects(case), Program(case)
    for name in ["shared", "log"]:
        objects.put(name, b"first")
    holder.hold(ours.path / "shared", SHARED)
    holder(os.write, holder.hold(ours.path / "log", flags=os.O_WRONLY | os.O_APPEND), b", late")
    assert not is_free(theirs.path / "shared") and not is_free(theirs.path / "log")
    ours.kill()
    holder.process.kill()
    until_free(theirs.path / "shared", LAPSE)
    successor = Program(case)
    file = successor.hold(theirs.path / "log", flags=os.O_WRONLY | os.O_APPEND)
    ours.start()
    until("an empty spool", lambda: not ours.pending())
    assert objects.get("log") == b"first", "the spool was committed under the lock of another mount"
    successor(os.write, file, b", second")
    successor(os.close, file)
    assert objects.get("log") == b"first, second"
    until_free(ours.path / "log")


def frozen_mount_is_fenced(case):
    """The successor has changed nothing when the mount wakes up, so no comparison of versions can stop the writes."""
    (ours, theirs), objects = two_mounts(case), Objects(case)
    names = ["written-before", "written-meanwhile", "written-after"]
    holders, successor, guarded = {name: Program(case) for name in names}, Program(case), Program(case)
    for name in [*names, "guarded"]:
        objects.put(name, b"0")
    files = {name: holder.hold(ours.path / name) for name, holder in holders.items()}
    holders["written-before"](add_one, files["written-before"])
    # This file has no lock of its own.
    guarded(add_one, draft := guarded.open(ours.path / "guarded"))
    ours.process.send_signal(signal.SIGSTOP)
    holders["written-meanwhile"].begin(add_one, files["written-meanwhile"])
    until_free(theirs.path / names[0], LAPSE)
    taken = [successor.hold(theirs.path / name) for name in names]
    ours.process.send_signal(signal.SIGCONT)

    assert error_of(holders["written-meanwhile"].result) in (0, errno.EIO)
    assert error_of(holders["written-before"], os.fsync, files["written-before"]) == errno.EIO
    assert error_of(holders["written-after"], add_one, files["written-after"]) == errno.EIO
    # As in `flock FILE sh -c 'echo 9 > FILE'`.
    assert error_of(Program(case), Path.write_bytes, ours.path / "written-after", b"9") == errno.EIO
    assert error_of(guarded, os.close, draft) in (errno.EIO, errno.ESTALE)
    for name, holder in holders.items():
        assert error_of(holder, os.close, files[name]) == errno.EIO, name
    until("an empty spool", lambda: not ours.pending())
    assert [objects.get(name) for name in [*names, "guarded"]] == [b"0"] * 4
    for name in ["written-before", "guarded"]:
        assert [objects.get(key) for key in objects.keys() if key.startswith(f"{name}.conflict-")] == [b"1"], name

    for name, file in zip(names, taken, strict=True):
        assert not is_free(ours.path / name), "the mount that woke up has taken its lock back"
        successor(add_one, file)
        successor(fcntl.flock, file, UNLOCK)
        count(ours.path / name, 1)
        assert objects.get(name) == b"2"


def stop_at(case, path, name, moment):
    """A program that stands still before this call of a commit."""
    program = Program(case).begin(databases.insert_with_stop, path, name, moment)
    state = Path(f"/proc/{program.process.pid}/stat")
    until(f"{moment} of {path.name}", lambda: ") T " in state.read_text() or program.is_done())
    assert not program.is_done(), f"{path.name}: the commit of {program.result()} has not come to {moment}"
    return program


def frozen_sqlite_loses_nothing(case):
    """One database for each moment of a commit. Its program goes on with the mount (`early`), or once that has a new
    lease (`late`). By then the other mount has committed, and is `idle` or `busy` with a further commit.
    """
    (ours, theirs), successor = two_mounts(case), Program(case)
    variants = ["_".join(words) for words in itertools.product(databases.MOMENTS, ["early", "late"], ["idle", "busy"])]
    databases.create(Path("empty"))
    for name in [*variants, "lock", "unused"]:
        Objects(case).put(name, Path("empty").read_bytes())
    frozen = {name: stop_at(case, ours.path / name, "frozen", name.split("_")[0]) for name in variants}
    Program(case).hold(ours.path / "lock")
    ours.process.send_signal(signal.SIGSTOP)
    early, late = ([name for name in variants if word in name.split("_")] for word in ["early", "late"])
    for name in early:
        frozen[name].process.send_signal(signal.SIGCONT)

    until_free(theirs.path / "lock", LAPSE)
    committed = {name: successor(databases.insert, theirs.path / name, ["first", "second"]) for name in variants}
    busy = {name: stop_at(case, theirs.path / name, "busy", "write-more") for name in variants if "busy" in name}
    ours.process.send_signal(signal.SIGCONT)
    for name in early:
        committed[name] += frozen[name].result()
    until("a new lease", lambda: is_free(ours.path / "unused"))
    for name in late:
        frozen[name].process.send_signal(signal.SIGCONT)
        committed[name] += frozen[name].result()
    faults = [f"{name}: the journal of the other mount is gone" for name in busy if not has_journal(case, name)]
    for name, program in busy.items():
        program.process.send_signal(signal.SIGCONT)
        committed[name] += program.result()
        if "busy" not in committed[name]:
            faults.append(f"{name}: the commit of the other mount has failed")
    for name in variants:
        try:
            committed[name] += successor(databases.insert, ours.path / name, ["last"])
            if lost := set(committed[name]) - successor(databases.names_in, theirs.path / name):
                faults.append(f"{name}: lost {lost}")
        except Exception as error:
            faults.append(f"{name}: {error!r}")
    assert not faults, "\n".join(faults)


def has_journal(case, name):
    return bool(Objects(case).get(f"{name}-journal"))


if __name__ == "__main__":
    waiting = [lease_is_renewed, unwanted_lock_outlives_lease, killed_mount_loses_locks, frozen_mount_is_fenced]
    main(
        *[counters_on_two_mounts, lock_outlives_leader, sqlite_on_two_mounts],
        beside=[*waiting, frozen_sqlite_loses_nothing],
    )
