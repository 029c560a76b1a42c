"""Real programs in a mount. Each result is checked after a remount, so that it comes from the cluster."""

import contextlib
import functools
import os
import sqlite3
import sys
from pathlib import Path

from helpers import dfsctl_json, run
from mount_cases import FILES, assert_equal, main, make_tree


def git(case, mount):
    environment = os.environ | {"GIT_CONFIG_GLOBAL": "/dev/null", "GIT_CONFIG_NOSYSTEM": "1"}

    def in_folder(folder, *arguments):
        identity = ["-c", "user.name=Test", "-c", "user.email=test@example.com", "-c", "gc.auto=0"]
        return run("git", "-C", folder, *identity, *arguments, env=environment)

    origin, clone = make_tree(Path("origin").absolute(), case.draw), mount.path / "clone"
    for line in ["init", "add .", "commit -m first"]:
        in_folder(origin, *line.split())
    in_folder(".", "clone", f"file://{origin}", clone)
    (clone / "new").write_text("second")
    for line in ["switch -c other", "mv a moved", "add .", "commit -m second", "switch -", "merge other", "gc"]:
        in_folder(clone, *line.split())
    mount.remount()
    in_folder(clone, "fsck", "--full", "--strict")
    assert in_folder(clone, "status", "--porcelain") == b""
    assert in_folder(clone, "log", "--format=%s").split() == [b"second", b"first"]


def rsync(case, mount):
    source = make_tree(Path("source"), case.draw)
    command = ["rsync", "-a", "--itemize-changes", "source/", mount.path / "copy"]
    run(*command)
    mount.remount()
    # A directory's mtime moves with changes in it, and is not kept.
    again = [line for line in run(*command).decode().splitlines() if not line.startswith(".d..t......")]
    assert not again, f"the second run changed {again[:8]}"
    assert_equal(mount.path / "copy", source)


def rsync_log_entries(case):
    """Other entries, such as those of the cluster's clock, are few beside so many files."""
    files, top = 200, case.mount("mount").path
    Path("source").mkdir()
    for number in range(files):
        Path("source", str(number)).write_bytes(case.draw.randbytes(3000))
        os.utime(Path("source", str(number)), (0, 10**9))

    def applied():
        return max(member["applied_index"] for member in dfsctl_json("cluster status")["members"])

    before = applied()
    run("rsync", "-a", "source", top)
    entries = (applied() - before) / files
    print(f"          {entries:.2f} log entries a file")
    assert entries <= 3.2


def tar(case, mount):
    source = make_tree(Path("source"), case.draw)
    run("tar", "--format=posix", "-czf", mount.path / "source.tgz", "source")
    run("tar", "-C", mount.path, "-xf", mount.path / "source.tgz")
    mount.remount()
    assert_equal(mount.path / "source", source)


def venv(case, mount):
    run(sys.executable, "-m", "venv", "--without-pip", mount.path / "venv")
    python = mount.path / "venv/bin/python"
    # pip alone has a thousand files, so a short run imports only modules of its own.
    if FILES > 1000:
        run(python, "-m", "ensurepip")
        run(python, "-m", "pip", "--version")
    packages = next((mount.path / "venv/lib").glob("python*/site-packages"))
    # An import finds a new module only if the mtime of its directory has moved.
    script = f"""
for number in range(5):
    with open(f"{packages}/module{{number}}.py", "w") as file:
        file.write(f"value = {{number}}")
    assert __import__(f"module{{number}}").value == number
"""
    run(python, "-I", "-c", script)
    mount.remount()
    assert len(list(packages.glob("__pycache__/module*.pyc"))) == 5
    printed = run(python, "-I", "-c", "import sys, module4; print(sys.prefix, module4.value)")
    assert printed.decode().split() == [str(mount.path / "venv"), "4"]


def sqlite(case, mount):
    rows = [(number, case.draw.randbytes(4000)) for number in range(10 * FILES)]
    # The write-ahead log has an index that is written through mmap.
    for journal in ["delete", "wal"]:
        with contextlib.closing(sqlite3.connect(mount.path / f"{journal}.db")) as database:
            assert database.execute(f"pragma journal_mode = {journal}").fetchone() == (journal,)
            database.execute("create table t (id integer primary key, content blob)")
            for part in range(5):
                with database:
                    database.executemany("insert into t values (?, ?)", rows[part::5])
            database.execute("delete from t")
            database.rollback()
            with database:
                database.execute("delete from t where id % 2 = 1")
            database.execute("vacuum")
    mount.remount()
    for journal in ["delete", "wal"]:
        with contextlib.closing(sqlite3.connect(mount.path / f"{journal}.db")) as database:
            assert database.execute("pragma integrity_check").fetchall() == [("ok",)]
            assert database.execute("select * from t order by id").fetchall() == rows[::2]


def ffmpeg(case, mount):
    """With faststart, ffmpeg reads its output through a second descriptor and moves all of it."""
    quiet = ["ffmpeg", "-nostdin", "-v", "error", "-xerror"]
    encode = [*quiet, "-f", "lavfi", "-i", "testsrc=duration=3:size=640x480", "-c:v", "rawvideo", "-pix_fmt", "uyvy422"]
    for folder in [Path.cwd(), mount.path]:
        run(*encode, "-frames:v", "20", "-bitexact", "-movflags", "+faststart", folder / "film.mov")
    mount.remount()
    assert (mount.path / "film.mov").read_bytes() == Path("film.mov").read_bytes()
    run(*quiet, "-ss", "0.4", "-i", mount.path / "film.mov", "-f", "null", "-")


def as_owner(program):
    return functools.wraps(program)(lambda case: program(case, case.mount("mount")))


def as_writer(program):
    def with_key(case):
        program(case, case.mount("mount", "--config", case.writer()))

    with_key.__name__ = f"{program.__name__}_as_writer"
    return with_key


PROGRAMS = [git, rsync, tar, venv, sqlite, ffmpeg]

if __name__ == "__main__":
    main(*map(as_owner, PROGRAMS), *map(as_writer, PROGRAMS), rsync_log_entries)
