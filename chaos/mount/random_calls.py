"""Seeded calls of several processes on two mounts and on a local folder, which must all end equal.

Each worker has a folder of its own and draws a mount for each call, so every step relies on close-to-open. The seed
gives the calls of each worker, but not their order between workers. A worker's log has its calls.
"""

import fcntl
import hashlib
import itertools
import os
import random
import resource
import signal
import stat
import time
from pathlib import Path

from helpers import dfsctl_json
from mount_cases import MIB, PATIENCE, ROUNDS, SEED, config_with, error_of, main, start_process, until, without_retry
from objects import Objects

WORKERS = 3
CALLS = 15 * ROUNDS
HANDLED = [signal.SIGHUP, signal.SIGALRM, signal.SIGUSR1]
STOPS = [signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT, signal.SIGKILL]
LOCAL, WHOLE = Path("local"), Path("whole")
LOCKS = {"flock": fcntl.flock, "lockf": fcntl.lockf}
OPEN_FLAGS = {"rewrite": os.O_TRUNC, "append": os.O_APPEND, "edit": 0}


def mark_of(content):
    """This file exists if readers may see the content. It is made before the call that may commit it."""
    return WHOLE / hashlib.sha256(content).hexdigest()


class Worker:
    """Each call is made in the local folder first."""

    def __init__(self, name, turn, mounts):
        self.draw, self.mounts, self.home = random.Random(f"{SEED} {name} {turn}"), mounts, Path(name)
        self.names = (f"{turn}-{number}" for number in itertools.count())

    def run(self):
        with open(f"{self.home}.log", "a", buffering=1) as self.log:
            calls = [self.write] * 5 + [self.read] * 2 + [self.rename_file, self.rename_folder]
            calls += [self.unlink, self.mkdir, self.chmod, self.truncate, self.count, self.look]
            # The workers begin together, so here they contend.
            for call in self.draw.choices([self.count, self.count, self.look], k=6):
                call(self.draw.choice(self.mounts))
            for _ in range(CALLS):
                call = self.draw.choice(calls) if self.files() else self.write
                call(self.draw.choice(self.mounts))

    def say(self, top, *words):
        print(top.name, *words, file=self.log)

    def found(self, is_wanted):
        return sorted(path.relative_to(LOCAL) for path in (LOCAL / self.home).rglob("*") if is_wanted(path))

    def files(self):
        return self.found(Path.is_file)

    def new_name(self):
        return self.draw.choice([self.home, *self.found(Path.is_dir)]) / next(self.names)

    def both(self, top, action, *paths, arguments=()):
        self.say(top, action.__name__, *paths, *arguments)
        for root in [LOCAL, top]:
            action(*[root / path for path in paths], *arguments)

    def read(self, top):
        path = self.draw.choice(self.files())
        self.say(top, "read", path)
        assert (top / path).read_bytes() == (LOCAL / path).read_bytes(), f"{top.name} has other content in {path}"

    def mkdir(self, top):
        self.both(top, os.mkdir, self.new_name())

    def unlink(self, top):
        self.both(top, os.unlink, self.draw.choice(self.files()))

    def chmod(self, top):
        path = self.draw.choice(self.files())
        # Only an open is sure to see the other mount's last change.
        os.close(os.open(top / path, os.O_RDONLY))
        self.both(top, os.chmod, path, arguments=[self.draw.choice([0o600, 0o644, 0o755])])

    def truncate(self, top):
        path = self.draw.choice(self.files())
        content = (LOCAL / path).read_bytes()
        size = self.draw.randint(1, len(content) + 100)
        mark_of(content[:size].ljust(size, b"\0")).touch()
        self.both(top, os.truncate, path, arguments=[size])

    def rename_file(self, top, path=None):
        path = path or self.draw.choice(self.files())
        target = self.draw.choice([self.new_name(), self.draw.choice(self.files())])
        self.both(top, os.rename, path, target)
        return target

    def rename_folder(self, top, path=None):
        """Returns the new path of this file, whose folder it is."""
        folder = (path or self.draw.choice(self.files())).parent
        if folder == self.home:
            return path
        target = self.home / next(self.names)
        self.both(top, os.rename, folder, target)
        return path and target / path.name

    def count(self, top):
        """All workers share the counters. On one mount the two kinds of locks do not exclude each other."""
        name, unlocks = self.draw.choice(list(LOCKS)), self.draw.random() < 0.5
        for root in [LOCAL, top]:
            self.say(root, "count", name)
            with (root / name).open("r+b", buffering=0) as file:
                LOCKS[name](file, fcntl.LOCK_EX)
                content = b"%d" % (int(file.read()) + 1)
                mark_of(content).touch()
                os.pwrite(file.fileno(), content, 0)
                if unlocks:
                    LOCKS[name](file, fcntl.LOCK_UN)

    def look(self, top):
        """A counter stands still under a shared lock, whichever mount reads it."""
        name = self.draw.choice(list(LOCKS))
        self.say(top, "look", name)
        with (top / name).open("rb", buffering=0) as file:
            LOCKS[name](file, fcntl.LOCK_SH)
            seen, [other] = file.read(), set(self.mounts) - {top}
            assert (other / name).read_bytes() == seen, f"{name} has changed under a shared lock"

    def write(self, top):
        """One open, with writes by this process and by its children, syncs and renames."""
        path = self.draw.choice([self.new_name(), *self.files()[:4]])
        mode, is_stored = self.draw.choice(list(OPEN_FLAGS)), (LOCAL / path).exists()
        self.say(top, "open", path, mode)
        files = [os.open(root / path, os.O_WRONLY | os.O_CREAT | OPEN_FLAGS[mode], 0o644) for root in [LOCAL, top]]
        for step in ["write", *self.draw.choices(["write", "child", "fsync", "rename"], k=self.draw.randint(0, 4))]:
            if step == "rename":
                # Another mount knows only what is committed.
                mover = self.draw.choice(self.mounts) if is_stored else top
                rename = self.draw.choice([self.rename_file, self.rename_folder])
                if rename == self.rename_file and mover == top:
                    # The guide counts it as a close.
                    mark_of((LOCAL / path).read_bytes()).touch()
                path = rename(mover, path)
            elif step == "fsync":
                self.commit(top, "fsync", path, files[1])
                is_stored = True
            else:
                content = self.draw.randbytes(self.draw.choice([1, 100, 5000, 5000, 70_000, 70_000, 3 * MIB // 2]))
                offset = self.draw.randint(0, os.fstat(files[0]).st_size) if mode == "edit" else None
                self.say(top, step, len(content), "at", offset)
                put = put_in_child if step == "child" else put_here
                put(files[0], content, offset)
                if mode == "append":
                    mark_of((LOCAL / path).read_bytes()).touch()
                put(files[1], content, offset)
        os.close(files[0])
        self.commit(top, "close", path, files[1])

    def commit(self, top, call, path, file):
        self.say(top, call, path)
        mark_of((LOCAL / path).read_bytes()).touch()
        without_retry(call, file)


def put_here(file, content, offset):
    assert (os.write(file, content) if offset is None else os.pwrite(file, content, offset)) == len(content)


def put_in_child(*arguments):
    if (child := os.fork()) == 0:
        try:
            put_here(*arguments)
            os._exit(0)
        finally:
            os._exit(1)
    assert os.waitpid(child, 0)[1] == 0, "the write of a child has failed"


def watch(case, end):
    """The S3 reader. It makes a last pass after `end` exists."""
    objects, is_last = Objects(case), False
    while not is_last:
        is_last = end.exists()
        for key in objects.keys():
            if not key.endswith(("/", ".partial")) and (content := objects.get(key)) is not None:
                assert mark_of(content).exists(), f"S3 gives {len(content)} bytes of {key} that were never whole"


def run_workers(case, turn, mounts):
    tops = [mount.path for mount in mounts]
    workers = [start_process(Worker(f"w{number}", turn, tops).run) for number in range(WORKERS)]
    for worker in workers:
        case.callback(worker.kill)
    deadline, draw = time.monotonic() + PATIENCE * ROUNDS, random.Random(f"{SEED} signals")
    while running := [worker for worker in workers if worker.is_alive()]:
        assert time.monotonic() < deadline, "a worker hangs"
        os.kill(draw.choice(running).pid, draw.choice(HANDLED))
        running[0].join(0.02)
    assert not any(worker.exitcode for worker in workers), "a worker has failed"


def stop_during_rewrite(case, mount, number):
    """The local folder gets no fragment, so the comparison after this shows whether the old file has stayed."""
    objects, fragment = Objects(case), case.draw.randbytes(70_000)
    file = case.open(mount.path / "held", os.O_WRONLY | os.O_TRUNC)
    file.write(fragment)
    mount.process.send_signal(number)
    mount.process.wait(PATIENCE)
    error_of(file.close)
    mount.start()
    until("an empty spool", lambda: not mount.pending())
    saved = [key for key in objects.keys() if key.endswith(".partial")]
    assert [objects.get(key) for key in saved] == [fragment], f"after {number.name} the fragments are {saved}"
    (mount.path / saved[0]).unlink()


def state_of(root):
    """Times differ, and are left out."""
    return {
        str(path.relative_to(root)): (stat.filemode(path.stat().st_mode), path.is_file() and hash(path.read_bytes()))
        for path in root.rglob("*")
    }


def is_equal(mount):
    got, wanted = state_of(mount.path), state_of(LOCAL)
    wrong = {key: (got.get(key), wanted.get(key)) for key in got | wanted if got.get(key) != wanted.get(key)}
    assert not wrong, f"{mount.path.name} has (got, wanted): {dict(list(wrong.items())[:8])}"
    return True


def draw_bucket(case):
    """Returns the flags of the mounts."""
    drawn = [name for name in ["versioning", "code", "quota", "grant"] if case.draw.random() < 0.5]
    print(f"          seed {SEED}, with: {', '.join(drawn) or 'a plain bucket'}")
    if "versioning" in drawn:
        dfsctl_json("bucket set", case.bucket, "--versioning", "on")
    if "code" in drawn:
        dfsctl_json("bucket set", case.bucket, "--erasure", "2+1")
    if "quota" in drawn:
        dfsctl_json("quota set --bucket", case.bucket, "--bytes", f"{2 * ROUNDS}G")
    if "grant" not in drawn:
        return []
    dfsctl_json("user add", case.bucket, "--key-file", "grantee.key")
    dfsctl_json("share grant --write", f"{case.source}/", case.bucket)
    return ["--config", config_with("grantee.key")]


def random_calls(case):
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    # Workers inherit the handlers. A mount gets the defaults, also of signals that this script was started to ignore.
    for number in [*HANDLED, *STOPS[1:-1]]:
        signal.signal(number, (lambda *_: None) if number in HANDLED else signal.default_int_handler)
    flags = [*draw_bucket(case), "--timeout", str(PATIENCE)]
    mounts = [case.mount(name, *flags) for name in "ab"]
    WHOLE.mkdir()
    for root in [LOCAL, mounts[0].path]:
        for number in range(WORKERS):
            (root / f"w{number}").mkdir(parents=True)
        for name, content in [*[(name, b"0") for name in LOCKS], ("held", b"the whole file")]:
            mark_of(content).touch()
            (root / name).write_bytes(content)
    reader = start_process(watch, case, Path("end"))
    case.callback(reader.kill)
    for turn, number in enumerate(case.draw.sample(STOPS, len(STOPS))):
        run_workers(case, turn, mounts)
        stop_during_rewrite(case, case.draw.choice(mounts), number)
        for mount in mounts:
            until("equal folders", lambda mount=mount: is_equal(mount), tolerated=(AssertionError, FileNotFoundError))
        assert reader.is_alive(), "the S3 reader has failed"
    Path("end").touch()
    reader.join(PATIENCE)
    assert reader.exitcode == 0, "the S3 reader has failed"
    mounts[0].remount()
    is_equal(mounts[0])


if __name__ == "__main__":
    main(random_calls)
