"""What the scripts on mounts share. They need root, the variables of helpers.py and an empty working directory.

Arguments name single cases. To run one on a dev cluster: unshare --mount python3 chaos/mount/SCRIPT CASE
"""

import contextlib
import ctypes
import errno
import functools
import json
import multiprocessing
import os
import random
import re
import signal
import stat
import subprocess
import sys
import time
import traceback
from pathlib import Path

import helpers
from helpers import dfsctl_json, run

SEED = int(os.environ.get("SEED", "1"))
FILES = int(os.environ.get("FILES", "30"))
ROUNDS = int(os.environ.get("ROUNDS", "1"))
PATIENCE = int(os.environ.get("CHAOS_MOUNT_PATIENCE", "120"))
MIB = 1 << 20
DIES_WITH_US = ["setpriv", "--pdeathsig", "KILL"]
# EX_UNAVAILABLE, as the project's scripts exit where the machine cannot run them.
LACKS = 69

until = functools.partial(helpers.until, seconds=PATIENCE, pause=0.05, tolerated=AssertionError)


class Lacks(Exception):
    """This machine cannot run a case."""


@contextlib.contextmanager
def fails_with(number):
    try:
        yield
    except OSError as error:
        assert error.errno == number, f"{error}, not {errno.errorcode[number]}"
    else:
        raise AssertionError(f"no error, not {errno.errorcode[number]}")


def error_of(action, *arguments):
    try:
        action(*arguments)
    except OSError as error:
        return error.errno
    return 0


def without_retry(name, file):
    """fsync or close as a program in C calls it. Python would hide EINTR."""
    if getattr(ctypes.CDLL(None, use_errno=True), name)(file) != 0:
        raise OSError(ctypes.get_errno(), f"{name}: {os.strerror(ctypes.get_errno())}")


def is_mounted(path):
    """Also if the mount is dead."""
    return f" {path} fuse.dfs " in Path("/proc/self/mounts").read_text()


def tree(root):
    """Types, modes, contents, and the mtimes of files, by path."""
    found = {}
    for path in Path(root).rglob("*"):
        meta = path.lstat()
        entry = (stat.filemode(meta.st_mode),)
        if stat.S_ISLNK(meta.st_mode):
            entry = (os.readlink(path),)
        elif stat.S_ISREG(meta.st_mode):
            entry += (meta.st_mtime_ns, hash(path.read_bytes()))
        found[str(path.relative_to(root))] = entry
    return found


def assert_equal(got, wanted):
    got, wanted = tree(got), tree(wanted)
    wrong = {key: (got.get(key), wanted.get(key)) for key in got | wanted if got.get(key) != wanted.get(key)}
    assert wanted and not wrong, f"(got, wanted): {dict(list(wrong.items())[:8])}"


def make_tree(root, draw, links=True):
    """Inline and chunked files, odd names, several modes, an empty folder and a symlink."""
    (root / "empty").mkdir(parents=True)
    for number in range(FILES):
        path = root / draw.choice([".", "a", "a/b c", "ü+%"]) / f"{number}.bin"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(draw.randbytes(5 * MIB if number == 0 else draw.choice([0, 100, 3000, 70_000])))
        path.chmod(draw.choice([0o644, 0o600, 0o755, 0o444]))
        os.utime(path, ns=(0, draw.randrange(10**18, 17 * 10**17)))
    if links:
        (root / "link").symlink_to("empty")
    return root


class Mount:
    """One `dfsctl mount --foreground`. Its log is in the case's directory."""

    def __init__(self, source, path, flags):
        self.source, self.path, self.flags = source, Path(path).absolute(), flags
        self.log = Path(f"{self.path.name}.log").absolute()
        self.process = None
        self.path.mkdir(exist_ok=True)

    def start(self):
        command = [*DIES_WITH_US, os.environ["DFSCTL"], "mount", "--foreground", "--output", "json"]
        command += [self.source, self.path, *self.flags]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log)
        with self.process.stdout as output:
            line = output.readline()
        assert line, f"the mount ended with {self.process.wait()}"
        assert set(json.loads(line)) == {"source", "mount_point", "spool", "log", "pid"}, line

    def stop(self, code=0):
        run("umount", self.path)
        assert self.process.wait(PATIENCE) == code, f"the mount ended with {self.process.returncode}, not {code}"

    def remount(self):
        """What is read after this comes from the cluster."""
        self.stop()
        self.start()

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def pending(self):
        """The errors of the files in its spool, by key."""
        mounts = dfsctl_json("spool", "ls", self.path)["mounts"]
        assert all(set(mount) == {"source", "mount_point", "spool", "running", "files"} for mount in mounts), mounts
        return {file["key"]: file["error"] for mount in mounts for file in mount["files"]}


class Case(contextlib.ExitStack):
    """A bucket, a random generator, and mounts that end with the case."""

    def __init__(self, name):
        super().__init__()
        self.bucket = name.replace("_", "-") + "-case"
        self.source = f"dfs://{self.bucket}/t"
        self.draw = random.Random(f"{SEED} {name}")

    def mount(self, path, *flags):
        mount = Mount(self.source, path, flags)
        self.detach_at_end(mount.path)
        self.callback(mount.kill)
        mount.start()
        return mount

    def detach_at_end(self, path):
        self.callback(subprocess.run, ["umount", "--lazy", "--no-canonicalize", path], capture_output=True)

    def open(self, path, flags):
        """A descriptor that is closed with the case, if not before."""
        opened = open(os.open(path, flags, 0o644), "r+b" if flags & os.O_RDWR else "wb", buffering=0)
        self.callback(error_of, opened.close)
        return opened

    def start(self, *command, **options):
        """A program that ends with the case."""
        process = subprocess.Popen([*DIES_WITH_US, *command], **options)
        self.callback(process.kill)
        return process

    def overlay(self, upper, folder):
        """Adds the files of `upper` to a folder of the machine, in this mount namespace alone."""
        folder = Path(folder).resolve()
        run("mount", "-n", "-t", "overlay", "-o", f"lowerdir={Path(upper).absolute()}:{folder}", "overlay", folder)
        self.detach_at_end(folder)

    def install_helper(self):
        """Lets mount(8) find dfsctl as mount.fuse.dfs."""
        Path("sbin").mkdir()
        Path("sbin/mount.fuse.dfs").symlink_to(os.environ["DFSCTL"])
        self.overlay("sbin", "/sbin")

    def key(self, label, level):
        """The dfsctl.toml of a new key for the bucket, which is in the file LABEL.key."""
        dfsctl_json(f"apikey create {self.bucket}-{label} --bucket {self.bucket} {level} --key-file {label}.key")
        return config_with(f"{label}.key")

    def stored(self, key):
        return run(os.environ["DFSCTL"], "cat", f"{self.source}/{key}")

    def writer(self):
        """The dfsctl.toml of a new user, named as the bucket, who has the level --write in it."""
        dfsctl_json("user", "add", self.bucket, "--key-file", "writer.key")
        dfsctl_json("bucket", "share", self.bucket, self.bucket, "--write")
        return config_with("writer.key")


def config_with(key_file):
    admin, key_file = Path(os.environ["DFSCTL_CONFIG"]), Path(key_file).absolute()
    text = re.sub(r"(?m)^api_key_file *=.*", f'api_key_file = "{key_file}"', admin.read_text())
    text = re.sub(r'(?m)^ca *= *"(.*)"', lambda found: f'ca = "{admin.parent / found[1]}"', text)
    key_file.with_suffix(".toml").write_text(text)
    return key_file.with_suffix(".toml")


def find_leader():
    """The name and the process id."""
    name = next(member["name"] for member in dfsctl_json("cluster status")["members"] if member["leader"])
    return name, next(server["pid"] for server in dfsctl_json("dev status")["servers"] if server["id"] == name)


@contextlib.contextmanager
def without_member(name, pid):
    """Kills it without the delay of a command, and starts it again after the block."""
    os.kill(pid, signal.SIGKILL)
    try:
        yield
    finally:
        dfsctl_json("dev start", name)


def run_case(action, folder):
    """Returns an exit code."""
    name, start = action.__name__, time.monotonic()
    folder.mkdir()
    os.chdir(folder)
    try:
        with Case(name) as case:
            dfsctl_json("bucket", "create", case.bucket)
            action(case)
    except Lacks as reason:
        print(f"  LACKS   {name}: {reason}")
        return LACKS
    except Exception:
        report = f"  FAILED  {name} with seed {SEED}\n{traceback.format_exc(limit=-4)}"
        logs = [f"--- {log.name}\n{log.read_text(errors='replace')[-3000:]}" for log in sorted(folder.glob("*.log"))]
        print("\n".join([report, *logs]))
        return 1
    print(f"  ok      {name} ({time.monotonic() - start:.0f} s)")
    return 0


def main(*cases, beside=()):
    """All cases run, even if one fails. Those of `beside` mostly wait, so each has a process of its own meanwhile."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    os.umask(0o022)
    top, known = Path.cwd(), {case.__name__: case for case in [*beside, *cases]}
    if unknown := set(sys.argv[1:]) - set(known):
        sys.exit(f"no case {' '.join(unknown)}: there are {' '.join(known)}")
    names = sys.argv[1:] or list(known)
    started = {name: start_process(run_case, known[name], top / name) for name in names if known[name] in beside}
    codes = {name: run_case(known[name], top / name) for name in names if name not in started}
    for name, process in started.items():
        process.join()
        codes[name] = process.exitcode
    failed = [name for name, code in codes.items() if code not in (0, LACKS)]
    sys.exit(f"failed: {' '.join(failed)}" if failed else max(codes.values()))


def start_process(action, *arguments):
    """A fork that ends with this process. What the action returns is its exit code."""
    process = multiprocessing.get_context("fork").Process(target=lambda: sys.exit(action(*arguments)), daemon=True)
    process.start()
    return process
