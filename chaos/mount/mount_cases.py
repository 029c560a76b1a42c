"""What the scripts on mounts share. They need root, the variables of helpers.py and an empty working directory.

Arguments name single cases. To run one on a dev cluster: unshare --mount python3 chaos/mount/SCRIPT CASE
"""

import contextlib
import errno
import functools
import json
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
PATIENCE = 120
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


def main(*cases):
    """All cases run, even if one fails."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    os.umask(0o022)
    top, failed, lacking = Path.cwd(), [], []
    known = {case.__name__: case for case in cases}
    if unknown := set(sys.argv[1:]) - set(known):
        sys.exit(f"no case {' '.join(unknown)}: there are {' '.join(known)}")
    for name in sys.argv[1:] or known:
        (top / name).mkdir()
        os.chdir(top / name)
        start = time.monotonic()
        try:
            with Case(name) as case:
                dfsctl_json("bucket", "create", case.bucket)
                known[name](case)
            print(f"  ok      {name} ({time.monotonic() - start:.0f} s)")
        except Lacks as reason:
            print(f"  LACKS   {name}: {reason}")
            lacking.append(name)
        except Exception:
            print(f"  FAILED  {name} with seed {SEED}\n{traceback.format_exc(limit=-4)}")
            for log in sorted((top / name).glob("*.log")):
                print(f"--- {log.name}\n{log.read_text(errors='replace')[-3000:]}")
            failed.append(name)
    sys.exit(f"failed: {' '.join(failed)}" if failed else LACKS if lacking else 0)
