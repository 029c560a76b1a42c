"""Cases for `dfsctl sync --watch` on the cluster that DFSCTL_CONFIG names. Usage: watch.py [CASE or GROUP]..

The group `folders` needs git. The group `mounts` needs root, FUSE and a loop device. SEED chooses the random steps.
"""

import concurrent.futures
import contextlib
import json
import os
import pathlib
import random
import re
import shutil
import signal
import stat
import subprocess
import sys
import tempfile
import time
import traceback

import helpers
from helpers import DFSCTL
from s3_helpers import first_gateway

DATA_DIR = pathlib.Path(os.environ["DFSCTL_CONFIG"]).parent
SEED = int(os.environ.get("SEED", "1"))
PATIENCE = int(os.environ.get("PATIENCE", "90"))
S3 = first_gateway(DATA_DIR)
GROUPS = {"folders": [], "mounts": []}
GIT_SETTINGS = {"GIT_CONFIG_GLOBAL": "/dev/null", "GIT_CONFIG_SYSTEM": "/dev/null"}


def case(group):
    return lambda function: GROUPS[group].append(function) or function


def run(*command):
    return helpers.run(*command, text=True, env=os.environ | GIT_SETTINGS)


def until(read, wanted):
    """Waits until `read` gives `wanted`, which may be a function too."""
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            found, goal = read(), wanted() if callable(wanted) else wanted
        except OSError as error:
            found, goal = error, "no error"
        if found == goal:
            return
        if time.monotonic() > deadline:
            if isinstance(found, dict) and isinstance(goal, dict):
                found, goal = (dict(a.items() - b.items()) for a, b in [(found, goal), (goal, found)])
            raise AssertionError(f"{found!r:.600} is not {goal!r:.600}")
        time.sleep(0.1)


@contextlib.contextmanager
def paused(process):
    """What happens meanwhile reaches the process at once."""
    process.send_signal(signal.SIGSTOP)
    yield
    process.send_signal(signal.SIGCONT)


def write(path, text="text", mode=None):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    if mode:
        path.chmod(mode)


def mode_of(path):
    return stat.S_IMODE(path.stat().st_mode)


def tree(root):
    """The mode of each entry, and the content of each file."""
    return {str(p.relative_to(root)): (mode_of(p), p.read_bytes() if p.is_file() else None) for p in root.rglob("*")}


class Setting:
    """A bucket with versions, two folders, and the processes that watch them."""

    def __init__(self, name, stack):
        self.bucket, self.stack, self.barriers = f"watch-{name.replace('_', '-')}"[:63].rstrip("-"), stack, 0
        self.home = pathlib.Path(tempfile.mkdtemp(dir=".", prefix=name)).resolve()
        self.a, self.b = self.home / "a", self.home / "b"
        self.a.mkdir()
        self.b.mkdir()
        S3.create_bucket(Bucket=self.bucket)
        S3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})

    def start(self, folder, *flags, prefix=""):
        address = f"dfs://{self.bucket}/{prefix}"
        command = [DFSCTL, "sync", "--watch", "--delete", "--output", "json", *flags, folder, address]
        # Root is to obey modes, as other users do.
        command = (["setpriv", "--bounding-set=-dac_override"] if os.geteuid() == 0 else []) + command
        variables = os.environ | {"XDG_STATE_HOME": str(self.home / "state")}
        with open(f"{folder}.out", "a") as out, open(f"{folder}.err", "a") as err:
            process = subprocess.Popen(command, stdout=out, stderr=err, env=variables)
        self.stack.callback(lambda: (process.kill(), process.wait()))
        return process

    def settle(self, *folders):
        """Returns when each folder has merged what happened before: a new file has gone up, and its delete down."""
        for folder in folders:
            self.barriers += 1
            key = f"barrier-{self.barriers}"
            write(folder / key)
            until(lambda key=key: key in self.keys() and all((one / key).exists() for one in folders), True)
            self.delete(key)
            until(lambda key=key: any((one / key).exists() for one in folders), False)

    def keys(self):
        pages = S3.get_paginator("list_objects_v2").paginate(Bucket=self.bucket)
        return [item["Key"] for page in pages for item in page.get("Contents", [])]

    def markers(self):
        return [key for key in self.keys() if key.endswith("/")]

    def put(self, key, body=b"text", **more):
        S3.put_object(Bucket=self.bucket, Key=key, Body=body, **more)

    def delete(self, key):
        S3.delete_object(Bucket=self.bucket, Key=key)

    def read(self, key):
        return S3.get_object(Bucket=self.bucket, Key=key)["Body"].read()

    def head(self, key):
        return S3.head_object(Bucket=self.bucket, Key=key)

    def versions(self, key):
        return len(S3.list_object_versions(Bucket=self.bucket, Prefix=key).get("Versions", []))

    def said(self, folder):
        return pathlib.Path(f"{folder}.err").read_text()

    def mount(self, path, *command):
        run(*command, path)
        self.stack.callback(subprocess.run, ["umount", "--lazy", path], capture_output=True)


@case("folders")
def log(s):
    s.start(s.a)
    s.settle(s.a)
    started = time.monotonic()
    for line in range(15):
        with open(s.a / "log", "a") as file:
            print(line, file=file)
        time.sleep(1)
    seconds = time.monotonic() - started
    until(lambda: "log" in s.keys() and s.read("log"), (s.a / "log").read_bytes())
    # The first line, the last one, and one for each 30 s. A stall of this script can add one.
    assert s.versions("log") <= 3 + seconds // 30, s.versions("log")


@case("folders")
def hard_links(s):
    for key in ["small", "touched", "edited", *(f"other/{number}" for number in range(6))]:
        write(s.a / key)
    upload = {"Bucket": s.bucket, "Key": "parts"}
    upload["UploadId"] = S3.create_multipart_upload(**upload)["UploadId"]
    etag = S3.upload_part(**upload, PartNumber=1, Body=b"x" * 100_000)["ETag"]
    S3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
    process = s.start(s.a)
    s.settle(s.a)
    run("cp", "-al", s.a, s.home / "snapshot")
    process.send_signal(signal.SIGSTOP)
    (s.a / "touched").touch()
    before = (s.a / "edited").stat()
    write(s.a / "edited", "TEXT")
    os.utime(s.a / "edited", ns=(before.st_atime_ns, before.st_mtime_ns))
    for key in ["small", "parts", "touched", "edited"]:
        s.delete(key)
    process.send_signal(signal.SIGCONT)
    until(lambda: sorted(os.listdir(s.a)), ["edited", "other"])
    until(lambda: [key for key in s.keys() if "/" not in key], ["edited"])
    assert s.read("edited") == b"TEXT"


def watched_inodes(process):
    found = set()
    for info in pathlib.Path(f"/proc/{process.pid}/fdinfo").iterdir():
        with contextlib.suppress(OSError):
            found |= {int(word[4:], 16) for line in info.open() if "inotify" in line for word in line.split()[2:3]}
    return found


@case("folders")
def overflow(s):
    write(s.a / "old/file")
    process = s.start(s.a, "--exclude", "*.tmp")
    s.settle(s.a)
    process.send_signal(signal.SIGSTOP)
    limit = int(pathlib.Path("/proc/sys/fs/inotify/max_queued_events").read_text())
    for number in range(limit + 2000):
        # The kernel merges equal events that follow each other.
        (s.a / f"{number % 2}.tmp").touch()
    write(s.a / "new/first")
    (s.a / "old").rename(s.a / "renamed")
    process.send_signal(signal.SIGCONT)
    until(s.keys, ["new/first", "renamed/file"])
    for key in ["new/second", "renamed/second"]:
        write(s.a / key)
    until(s.keys, ["new/first", "new/second", "renamed/file", "renamed/second"])


@case("folders")
def excluded_watches(s):
    for key in ["src/file", "build/deep/file", "leaves/deep/file"]:
        write(s.a / key)
    process = s.start(s.a, "--exclude", "build/")
    s.settle(s.a)
    write(s.a / "src/build/deep/file")
    (s.a / "leaves").rename(s.home / "left")
    s.settle(s.a)
    until(lambda: watched_inodes(process), {path.stat().st_ino for path in [s.a, s.a / "src"]})


@case("folders")
def git_gc(s):
    git = ["git", "-c", "user.name=n", "-c", "user.email=n@example.com", "-C"]
    run(*git, s.a, "init", "--template=", "repo")
    write(s.a / "repo/src/file")
    run(*git, s.a / "repo", "add", ".")
    run(*git, s.a / "repo", "commit", "-m", "first")
    # A pack takes the place of most files.
    s.start(s.a, "--force")
    s.start(s.b, "--force")
    until(lambda: tree(s.b), tree(s.a))
    run(*git, s.a / "repo", "gc")
    wanted = tree(s.a)
    until(lambda: tree(s.b), wanted)
    s.settle(s.a, s.b)
    assert tree(s.a) == tree(s.b) == wanted
    run(*git, s.b / "repo", "fsck")
    empty = [f"{path.relative_to(s.a)}/" for path in s.a.rglob("*") if path.is_dir() and not os.listdir(path)]
    until(s.markers, sorted(empty))
    paths = [json.loads(line)["path"] for line in (s.home / "a.out").read_text().splitlines()]
    assert not any(path.endswith("/") for path in paths), paths


@case("folders")
def empty_directories(s):
    s.put("console/", b"")
    for key in ["e/1", "e/2", "e/3", "e/4", "filled"]:
        (s.a / key).mkdir(parents=True)
    s.start(s.a)
    s.start(s.b)
    until(s.markers, ["console/", "e/1/", "e/2/", "e/3/", "e/4/", "filled/"])
    s.settle(s.a, s.b)
    write(s.a / "filled/file")
    write(s.a / "console/file")
    shutil.rmtree(s.b / "e")
    until(s.keys, ["console/", "console/file", "filled/file"])
    until(lambda: tree(s.a), lambda: tree(s.b))
    (s.b / "filled/file").unlink()
    until(s.keys, ["console/", "console/file", "filled/"])
    s.settle(s.a, s.b)
    assert sorted(tree(s.a)) == sorted(tree(s.b)) == ["console", "console/file", "filled"]


@case("folders")
def emptied_as_its_marker_goes(s):
    """Nobody has removed these directories: the cluster lost only their markers, and the folder only their content."""
    for key in ["files/", "files/file", "nested/", "nested/inner/"]:
        s.put(key, b"")
    write(s.a / "stays")
    process = s.start(s.a)
    until(lambda: sorted(tree(s.a)), ["files", "files/file", "nested", "nested/inner", "stays"])
    s.settle(s.a)
    with paused(process):
        s.delete("files/")
        s.delete("nested/")
        (s.a / "files/file").unlink()
        (s.a / "nested/inner").rmdir()
    until(s.keys, ["files/", "nested/", "stays"])
    s.settle(s.a)
    assert sorted(tree(s.a)) == ["files", "nested", "stays"]


@case("folders")
def directory_modes(s):
    for name, mode in [("private", 0o700), ("read-only", 0o555), ("usual", 0o755)]:
        write(s.a / name / "file")
        (s.a / name).chmod(mode)
    s.start(s.a)
    s.start(s.b)
    until(lambda: (s.b / "private/file").exists(), True)
    assert mode_of(s.b / "private") == 0o700
    until(lambda: tree(s.b), tree(s.a))
    assert s.markers() == ["private/", "read-only/"], s.markers()
    s.delete("private/")
    s.put("read-only/more")
    until(s.markers, ["private/", "read-only/"])
    s.settle(s.a, s.b)
    assert [mode_of(s.b / name) for name in ["private", "read-only"]] == [0o700, 0o555]
    assert (s.b / "read-only/more").exists()
    for name, mode in [("private", 0o755), ("usual", 0o750), ("read-only", 0o755)]:
        (s.b / name).chmod(mode)
    until(lambda: tree(s.a), tree(s.b))


@case("folders")
def read_only_trees(s):
    """As Go keeps its modules."""
    for key in ["cache/old/deep/file", "cache/kept"]:
        write(s.a / key)
    (s.a / "cache/old/empty").mkdir()
    run("chmod", "-R", "a-w", s.a / "cache")
    process = s.start(s.a)
    s.start(s.b)
    until(lambda: tree(s.b), tree(s.a))
    s.settle(s.a, s.b)
    with paused(process):
        run("chmod", "-R", "u+w", s.a / "cache")
        shutil.rmtree(s.a / "cache/old")
        (s.a / "cache/new").mkdir()
        run("chmod", "-R", "a-w", s.a / "cache")
        wanted = tree(s.a)
    until(lambda: tree(s.b), wanted)
    s.settle(s.a, s.b)
    assert tree(s.a) == tree(s.b) == wanted, (tree(s.a), tree(s.b))


@case("folders")
def new_private_folder(s):
    write(s.a / "file")
    s.a.chmod(0o700)
    run(DFSCTL, "sync", s.a, f"dfs://{s.bucket}/keys")
    s.b.rmdir()
    s.start(s.b, prefix="keys")
    until((s.b / "file").exists, True)
    assert mode_of(s.b) == 0o700


@case("folders")
def baseline_without_hashes(s):
    """Release 0.9 stored none for multipart objects."""
    write(s.a / "file")
    process = s.start(s.a)
    s.settle(s.a)
    process.kill()
    process.wait()
    (baseline,) = s.home.glob("state/**/*.watch.jsonl")
    text, count = re.subn(r'"hash":\d+', '"hash":null', baseline.read_text())
    assert count > 0, text
    baseline.write_text(text)
    s.start(s.a)
    s.settle(s.a)
    run("cp", "-al", s.a, s.home / "snapshot")
    s.delete("file")
    until(lambda: os.listdir(s.a), [])


@case("folders")
def file_or_directory(s):
    s.put("item")
    (s.a / "item/inner").mkdir(parents=True)
    s.start(s.a)
    s.start(s.b)
    until(lambda: (s.a / "item").is_file() and (s.b / "item").is_file(), True)
    s.settle(s.a, s.b)
    assert s.keys() == ["item"], s.keys()
    (s.a / "item").unlink()
    (s.a / "item").mkdir()
    until(lambda: (s.keys(), (s.b / "item").is_dir()), (["item/"], True))
    (s.b / "item").rmdir()
    write(s.b / "item", "again")
    until(lambda: (s.keys(), (s.a / "item").read_text()), (["item"], "again"))
    s.settle(s.a, s.b)
    assert os.listdir(s.a) == os.listdir(s.b) == ["item"]


@case("folders")
def edit_keeps_metadata(s):
    s.put("page", Metadata={"owner": "ann"}, Tagging="team=web", CacheControl="max-age=60", ContentType="text/html")
    s.start(s.a)
    s.settle(s.a)
    write(s.a / "page", "edited")
    until(lambda: s.read("page"), b"edited")
    (s.a / "page").chmod(0o600)
    until(lambda: s.head("page")["Metadata"].get("mode"), "100600")
    head, tags = s.head("page"), S3.get_object_tagging(Bucket=s.bucket, Key="page")["TagSet"]
    kept = head["Metadata"].get("owner"), head.get("CacheControl"), head["ContentType"], tags
    assert kept == ("ann", "max-age=60", "text/html", [{"Key": "team", "Value": "web"}]), kept


@case("folders")
def mode_changes_in_place(s):
    s.start(s.a)
    other = s.start(s.b)
    write(s.a / "run")
    s.settle(s.a, s.b)
    (s.a / "run").chmod(0o750)
    until(lambda: mode_of(s.b / "run"), 0o750)
    other.kill()
    other.wait()
    (s.a / "run").chmod(0o700)
    until(lambda: s.head("run")["Metadata"].get("mode"), "100700")
    s.start(s.b)
    until(lambda: mode_of(s.b / "run"), 0o700)
    s.settle(s.a, s.b)
    assert (s.versions("run"), mode_of(s.a / "run")) == (1, 0o700)


@case("folders")
def random_trees(s):
    """One folder changes at a time. The other must become what it was then."""
    draw = random.Random(SEED)
    processes = {folder: s.start(folder, "--force") for folder in [s.a, s.b]}
    s.settle(s.a, s.b)
    for turn in range(4):
        ours, theirs = (s.a, s.b) if turn % 2 else (s.b, s.a)
        processes[ours].send_signal(signal.SIGSTOP)
        for step in range(10):
            path, other = (ours.joinpath(*draw.choices(["p", "q", "ü r"], k=draw.randint(1, 3))) for _ in range(2))
            kind, mode = draw.randrange(6), draw.choice([0o700, 0o750])
            # A step fails where a file stands for a directory, or the other way round.
            with contextlib.suppress(OSError):
                if kind in (0, 1) and path.exists():
                    shutil.rmtree(path) if path.is_dir() else path.unlink()
                if kind in (1, 2):
                    write(path, f"{turn} {step}")
                elif kind == 3:
                    path.mkdir(parents=True)
                elif kind == 4:
                    path.parent.chmod(mode if path.parent != ours else 0o755)
                elif kind == 5:
                    path.rename(other)
        wanted = tree(ours)
        processes[ours].send_signal(signal.SIGCONT)
        until(lambda theirs=theirs: tree(theirs), wanted)
        s.settle(ours, theirs)
        assert tree(ours) == tree(theirs) == wanted, (turn, tree(ours), tree(theirs), wanted)


def mount_exfat(s, folder):
    image = s.home / "image"
    run("truncate", "--size", "32M", image)
    run("mkfs.exfat", image)
    device = run("losetup", "--find", "--show", image).strip()
    s.stack.callback(run, "losetup", "--detach", device)
    s.mount(folder, "mount.exfat-fuse", device)


@case("mounts")
def exfat(s):
    mount_exfat(s, s.b)
    for key in ["readme.txt", "here.txt", "Docs/file", "private/key", *(f"other/{number}" for number in range(6))]:
        write(s.a / key, key, 0o640)
    (s.a / "private").chmod(0o700)
    s.start(s.a)
    s.start(s.b)
    s.settle(s.a, s.b)
    (s.a / "readme.txt").rename(s.a / "README.txt")
    (s.a / "Docs").rename(s.a / "docs")
    (s.b / "here.txt").rename(s.b / "between")
    (s.b / "between").rename(s.b / "HERE.txt")
    write(s.b / "private/key", "edited")
    names = ["HERE.txt", "README.txt", "docs", "other", "private"]
    until(lambda: [sorted(os.listdir(folder)) for folder in [s.a, s.b]], [names, names])
    until((s.a / "private/key").read_text, "edited")
    s.settle(s.a, s.b)
    modes = [mode_of(s.a / key) for key in ["README.txt", "private/key", "private", "other"]]
    assert modes == [0o640, 0o640, 0o700, 0o755] and mode_of(s.a / "HERE.txt") != 0o777, modes
    # Names that the file system takes for those of others.
    for key in ["readme.TXT", "DOCS/twin"]:
        write(s.a / key, "twin")
        until(lambda key=key: f"{key} is not synced" in s.said(s.b), True)
    s.settle(s.a, s.b)
    assert {"README.txt", "readme.TXT", "docs/file", "DOCS/twin"} <= set(s.keys()), s.keys()
    assert (s.b / "README.txt").read_text() == "readme.txt" and os.listdir(s.b / "docs") == ["file"]


@case("mounts")
def exfat_twins(s):
    """Keys that differ only in case arrive together, and a directory with most files is renamed by case."""
    mount_exfat(s, s.b)
    twins = sorted(f"{number}{letter}" for number in range(6) for letter in "Aa")
    for key in twins:
        s.put(key, key.encode())
    for number in range(12):
        s.put(f"Docs/{number}")
    process = s.start(s.b)
    s.settle(s.b)
    for number in range(12):
        s.put(f"docs/{number}")
    until(lambda: "docs/9 is not synced" in s.said(s.b), True)
    with paused(process):
        for number in range(12):
            s.delete(f"Docs/{number}")
    until(lambda: "docs" in os.listdir(s.b) and len(os.listdir(s.b / "docs")), 12)
    s.settle(s.b)
    assert [key for key in s.keys() if "/" not in key] == twins, s.keys()
    files = [path for path in s.b.iterdir() if path.is_file()]
    assert len(files) == 6 and all(path.read_text() == path.name for path in files), files


def stops_for_the_mount(s, process, keys):
    until(process.poll, 4)
    assert "mount_missing" in s.said(s.a) and s.keys() == keys, (s.said(s.a), s.keys())


@case("mounts")
def missing_bind_mount(s):
    write(s.home / "disk/file")
    write(s.a / "other")
    (s.a / "mnt").mkdir()
    s.mount(s.a / "mnt", "mount", "--bind", s.home / "disk")
    process = s.start(s.a)
    until(s.keys, ["mnt/file", "other"])
    s.settle(s.a)
    run("umount", s.a / "mnt")
    os.utime(s.a / "mnt")
    stops_for_the_mount(s, process, ["mnt/file", "other"])
    stops_for_the_mount(s, s.start(s.a, "--force"), ["mnt/file", "other"])
    s.start(s.a, "--forget-mounts")
    until(s.keys, ["mnt/", "other"])


@case("mounts")
def directory_moved_to_a_disk(s):
    for key in ["mnt/file", "other"]:
        write(s.a / key)
    process = s.start(s.a)
    s.settle(s.a)
    process.kill()
    process.wait()
    (s.a / "mnt/file").unlink()
    s.mount(s.a / "mnt", "mount", "-t", "tmpfs", "tmpfs")
    write(s.a / "mnt/file")
    process = s.start(s.a)
    s.settle(s.a)
    process.kill()
    process.wait()
    run("umount", s.a / "mnt")
    stops_for_the_mount(s, s.start(s.a), ["mnt/file", "other"])


def attempt(function):
    """Returns whether the case passed."""
    name, setting = function.__name__, None
    try:
        with contextlib.ExitStack() as stack:
            setting = Setting(name, stack)
            function(setting)
    except Exception:
        said = [file.read_text()[-1500:] for file in setting.home.glob("*.err")] if setting else []
        print(f"FAILED {name} (seed {SEED})\n{traceback.format_exc()}{''.join(said)}", file=sys.stderr, flush=True)
        return False
    print(f"ok {name}", flush=True)
    return True


def main():
    os.umask(0o022)
    known = GROUPS | {function.__name__: [function] for group in GROUPS.values() for function in group}
    chosen = [function for name in sys.argv[1:] or ["folders"] for function in known[name]]
    with concurrent.futures.ThreadPoolExecutor(5) as pool:
        sys.exit(0 if all(list(pool.map(attempt, chosen))) else 1)


if __name__ == "__main__":
    main()
