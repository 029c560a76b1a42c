"""When a file is committed, and that half of one never replaces a whole one."""

import errno
import fnmatch
import mmap
import os
import signal
import subprocess
from pathlib import Path

from helpers import dfsctl_json, run
from mount_cases import MIB, PATIENCE, error_of, fails_with, until
from objects import Objects

OLD = b"the whole old file"


def begin_rewrite(case, path, fragment):
    """As `slow | cat > path`. Returns the writer when the mount has the fragment."""
    writer = case.start("sh", "-c", 'exec cat > "$0"', path, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL)
    case.callback(error_of, writer.stdin.close)
    writer.stdin.write(fragment)
    writer.stdin.flush()
    until("the fragment in the mount", lambda: path.exists() and path.stat().st_size == len(fragment))
    return writer


def stop_during_rewrite(case, stop, size=100_000, flags=()):
    objects, fragment = Objects(case), case.draw.randbytes(size)
    objects.put("part-0.parquet", OLD)
    mount = case.mount("mount", *flags)
    writer = begin_rewrite(case, mount.path / "part-0.parquet", fragment)
    stop(mount)
    mount.process.wait(PATIENCE)
    writer.kill()
    writer.wait(PATIENCE)
    run("umount", "--lazy", "--no-canonicalize", mount.path, code=None)
    mount.start()
    until("an empty spool", lambda: not mount.pending())
    assert objects.get("part-0.parquet") == OLD, "a fragment has replaced the file"
    [saved] = set(objects.keys()) - {"part-0.parquet"}
    assert saved.endswith(".partial") and not fnmatch.fnmatch(saved, "*.parquet"), saved
    assert objects.get(saved) == fragment, "the fragment is lost"
    assert saved in mount.log.read_text(), "the log does not name the fragment"


def sigterm_keeps_old_file(case):
    stop_during_rewrite(case, lambda mount: mount.process.terminate())


def forced_unmount_keeps_old_file(case):
    # It aborts the connection, and then fails because the file is still open.
    stop_during_rewrite(case, lambda mount: run("umount", "--force", mount.path, code=None))


def fragment_matches_no_extension(case):
    stop_during_rewrite(case, lambda mount: mount.process.send_signal(signal.SIGKILL))


def stop_beyond_spool_keeps_old_file(case):
    stop_during_rewrite(case, lambda mount: mount.process.terminate(), 9 * MIB, ["--spool-size", "4M"])


def stop_commits_appends(case):
    objects = Objects(case)
    objects.put("log", OLD)
    mount = case.mount("mount")
    case.open(mount.path / "log", os.O_WRONLY | os.O_APPEND).write(b", and a line")
    mount.process.terminate()
    assert mount.process.wait(PATIENCE) == 0
    assert objects.keys() == ["log"] and objects.get("log") == OLD + b", and a line"


def kill_and_rename_count_as_close(case):
    objects, top = Objects(case), case.mount("mount").path
    begin_rewrite(case, top / "killed", b"so far").kill()
    until("the file of the killed writer", lambda: objects.get("killed") == b"so far")
    begin_rewrite(case, top / "new", b"whole")
    (top / "new").rename(top / "renamed")
    assert objects.keys() == ["killed", "renamed"] and objects.get("renamed") == b"whole"


def rewrite_beyond_spool(case):
    objects, content = Objects(case), case.draw.randbytes(9 * MIB)
    objects.put("dump", OLD, ContentType="a/b", Tagging="k=v")
    writer = begin_rewrite(case, case.mount("mount", "--spool-size", "4M").path / "dump", content)
    assert objects.get("dump") == OLD, "the beginning of a rewrite has replaced the file"
    writer.stdin.close()
    assert writer.wait(PATIENCE) == 0
    assert objects.get("dump") == content and objects.keys() == ["dump"], objects.keys()
    assert objects.labels("dump") == ("a/b", {"k": "v"}, None)


def children_do_not_commit(case):
    dfsctl_json("bucket set", case.bucket, "--versioning", "on")
    Path("piece").write_bytes(case.draw.randbytes(100_000))
    run("sh", "-ec", 'for i in $(seq 40); do head -c 100000 piece; done > "$0"', case.mount("mount").path / "out")
    objects = Objects(case)
    assert objects.versions() == [("out", 4_000_000)], objects.versions()
    assert objects.get("out") == Path("piece").read_bytes() * 40


def child_cannot_swallow_conflict(case):
    objects = Objects(case)
    objects.put("out.txt", OLD)
    file = case.open(case.mount("mount").path / "out.txt", os.O_WRONLY | os.O_TRUNC)
    file.write(b"ours")
    objects.put("out.txt", b"theirs")
    run("true")
    with fails_with(errno.ESTALE):
        os.fsync(file)
    run("true")
    with fails_with(errno.ESTALE):
        file.close()
    [copy] = fnmatch.filter(objects.keys(), "out.conflict-*.txt")
    assert (objects.get("out.txt"), objects.get(copy)) == (b"theirs", b"ours")


def close_and_fsync_commit(case):
    objects, content = Objects(case), case.draw.randbytes(100_000)
    dfsctl_json("quota set --bytes 250000 --bucket", case.bucket)
    top = case.mount("mount").path
    file = case.open(top / "file", os.O_WRONLY | os.O_CREAT)
    file.write(content)
    os.fsync(file)
    assert objects.get("file") == content
    file.write(b"end")
    file.close()
    assert objects.get("file") == content + b"end"
    file = case.open(top / "large", os.O_WRONLY | os.O_CREAT)
    file.write(content * 2)
    assert [error_of(os.fsync, file), error_of(file.close)] == [errno.EDQUOT] * 2
    assert objects.keys() == ["file"]


def release_commits(case):
    objects = Objects(case)
    objects.put("truncated", OLD)
    objects.put("mapped", bytes(8192))
    top = case.mount("mount").path
    case.open(top / "created", os.O_WRONLY | os.O_CREAT).close()
    file = case.open(top / "truncated", os.O_WRONLY | os.O_TRUNC)
    os.close(os.dup(file.fileno()))
    assert objects.get("truncated") == OLD, "a shell's redirection alone has emptied the file"
    file.close()
    until("two empty files", lambda: objects.get("created") == objects.get("truncated") == b"")

    with open(top / "mapped", "r+b") as file:
        mapping = mmap.mmap(file.fileno(), 0)
    with mapping:
        mapping[:6] = b"synced"
        mapping.flush()
        assert objects.get("mapped") == b"synced" + bytes(8186)
        mapping[-4:] = b"last"
    until("the last mapped page", lambda: objects.get("mapped") == b"synced" + bytes(8182) + b"last")


def read_key_is_refused_at_open(case):
    objects = Objects(case)
    objects.put("conf", OLD)
    mount = case.mount("mount", "--config", case.key("reader", "--read"))
    for name, flags in [("conf", os.O_TRUNC), ("conf", os.O_APPEND), ("new", os.O_CREAT)]:
        with fails_with(errno.EACCES):
            case.open(mount.path / name, os.O_WRONLY | flags)
    assert (mount.path / "conf").read_bytes() == OLD and not mount.pending()
    mount.stop()


CASES = [
    *[sigterm_keeps_old_file, forced_unmount_keeps_old_file, fragment_matches_no_extension],
    *[stop_beyond_spool_keeps_old_file, rewrite_beyond_spool, children_do_not_commit, child_cannot_swallow_conflict],
    *[stop_commits_appends, kill_and_rename_count_as_close],
    *[close_and_fsync_commit, release_commits, read_key_is_refused_at_open],
]
