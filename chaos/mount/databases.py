"""SQLite with a rollback journal, for the programs of locking.py. A transaction adds a row and counts it."""

import _sqlite3
import contextlib
import ctypes
import os
import signal
import sqlite3
from ctypes import CFUNCTYPE, c_char_p, c_int, c_int64, c_size_t, c_ssize_t, c_void_p

from locking import Program
from mount_cases import PATIENCE

# The calls of one commit, in their order. SQLite syncs the journal before and after it seals the header.
MOMENTS = ["create-journal", "write-journal", "seal-journal", "write-database", "write-more", "delete-journal"]
SEAL_BYTES = 12
# In struct sqlite3_vfs of a 64-bit machine, counted in pointers.
SET_SYSTEM_CALL = 18


def connect(path, seconds=PATIENCE):
    return contextlib.closing(sqlite3.connect(path, timeout=seconds, isolation_level=None))


def create(path):
    with connect(path) as database:
        database.executescript(
            "begin; create table rows (name text primary key, filler blob);"
            "create table total (rows integer); insert into total values (0); commit"
        )


def transact(database, name):
    database.execute("begin immediate")
    database.execute("insert into rows values (?, randomblob(3000))", [name])
    database.execute("update total set rows = rows + 1")
    database.execute("commit")


def insert(path, names):
    with connect(path) as database:
        for name in names:
            transact(database, name)
    return names


def insert_reconnecting(path, names):
    return [name for name in names if insert(path, [name])]


def insert_on_all(case, paths, times):
    """Two programs for each path commit at once. Returns the names of their rows."""
    programs = [
        Program(case).begin(way, path, [f"{path.parent.name} {way.__name__} {number}" for number in range(times)])
        for path in paths
        for way in [insert, insert_reconnecting]
    ]
    return {name for program in programs for name in program.result(PATIENCE + 10 * times)}


def names_in(path):
    """Fails unless the database is consistent."""
    with connect(path) as database:
        verdict = database.execute("pragma integrity_check").fetchall()
        assert verdict == [("ok",)], f"{path.name}: {verdict}"
        names = {name for (name,) in database.execute("select name from rows")}
        [(total,)] = database.execute("select rows from total")
    assert total == len(names), f"{path.name} has counted {total} rows, and has {names}"
    return names


def insert_with_stop(path, name, moment):
    """The process stops itself before that call. Returns the name if the commit has succeeded."""
    libc, written, pending = ctypes.CDLL(None), [], {moment}

    def reach(now):
        if now in pending:
            pending.clear()
            os.kill(os.getpid(), signal.SIGSTOP)

    def on_open(file_name, flags, mode):
        if file_name.endswith(b"-journal") and flags & os.O_CREAT:
            reach("create-journal")
        return libc.open(file_name, flags, mode)

    def on_write(file, content, length, offset):
        if os.readlink(f"/proc/self/fd/{file}").endswith("-journal"):
            reach("seal-journal" if length == SEAL_BYTES else "write-journal")
        else:
            reach("write-more" if written else "write-database")
            written.append(offset)
        return libc.pwrite64(file, c_void_p(content), c_size_t(length), c_int64(offset))

    def on_unlink(file_name):
        if written:
            reach("delete-journal")
        return libc.unlink(file_name)

    write = CFUNCTYPE(c_ssize_t, c_int, c_void_p, c_size_t, c_int64)(on_write)
    hooks = {b"open": CFUNCTYPE(c_int, c_char_p, c_int, c_int)(on_open), b"pwrite": write, b"pwrite64": write}
    with system_calls(hooks | {b"unlink": CFUNCTYPE(c_int, c_char_p)(on_unlink)}):
        try:
            return insert(path, [name])
        except sqlite3.Error:
            if pending:
                raise
            return []


@contextlib.contextmanager
def system_calls(hooks):
    """SQLite lets its tests replace them."""
    find = ctypes.CDLL(getattr(_sqlite3, "__file__", None)).sqlite3_vfs_find
    find.restype = ctypes.POINTER(c_void_p)
    vfs = find(None)
    replace = CFUNCTYPE(c_int, c_void_p, c_char_p, c_void_p)(vfs[SET_SYSTEM_CALL])
    for name, hook in hooks.items():
        assert replace(vfs, name, hook) == 0, name
    try:
        yield
    finally:
        replace(vfs, None, None)
