"""One-way syncs against rsync and git."""

import gzip
import os
import shutil
import subprocess
from pathlib import Path

import boto3
from helpers import run
from sync_cases import ROUNDS, as_owner, assert_equal, does_nothing, main, names, sync, tree, write

NAMES = ["a", "A", "b", "a.b", "a b", " ", "-rf", "#x#", "é", "e\u0301", "%2F", "a\nb", "\\", "*", "x:", "dot."]
DIRECTORY_MODES = [0o755, 0o755, 0o755, 0o700, 0o750, 0o775, 0o1777] + [0o555] * (os.geteuid() == 0)
GIT = os.environ | {"GIT_CONFIG_GLOBAL": "/dev/null", "GIT_CONFIG_NOSYSTEM": "1"}


def objects(remote):
    """The keys below the prefix."""
    listed = boto3.client("s3").list_objects_v2(Bucket=remote.split("/")[2]).get("Contents", [])
    return sorted(entry["Key"].removeprefix("t/") for entry in listed)


def change(root, rng):
    """One random change. A name that is taken becomes a file or a directory, whatever it was."""
    directory = rng.choice([root, *sorted(path for path in root.rglob("*") if path.is_dir())])
    path, kind = directory / rng.choice(NAMES), rng.choice(["file", "file", "directory", "directory", "mode", "gone"])
    entries = sorted(directory.iterdir())
    if entries and (kind == "gone" or rng.random() < 0.3):
        path = rng.choice(entries)
    if kind == "mode":
        directory.chmod(rng.choice(DIRECTORY_MODES))
        return
    if path.is_dir():
        shutil.rmtree(path)
    path.unlink(missing_ok=True)
    if kind == "file":
        write(path, rng.randbytes(rng.randrange(8, 40)).hex(), rng.choice([0o644, 0o600, 0o755]))
    elif kind == "directory":
        path.mkdir()
        path.chmod(rng.choice(DIRECTORY_MODES))


def random_trees(remote, rng):
    source = Path("src")
    source.mkdir()
    for number in range(ROUNDS):
        for _ in range(rng.randrange(1, 40)):
            change(source, rng)
        run("rsync", "-a", "--delete", "--ignore-times", "src/", "rsync")
        sync("--delete", "--force", "src", remote)
        sync("--delete", "--force", remote, "copy")
        assert_equal("copy", "rsync", f"round {number}")
        directories = [source, *(path for path in source.rglob("*") if path.is_dir())]
        marked = [path for path in directories if not any(path.iterdir()) or path.stat().st_mode & 0o7777 != 0o755]
        wanted = names(source) + [f"{path}/".removeprefix("src/") for path in marked]
        assert objects(remote) == sorted(wanted), f"round {number}: {set(objects(remote)) ^ set(wanted)}"
    does_nothing("--delete", "src", remote)
    does_nothing("--delete", remote, "copy")
    sync(remote, "fresh")
    assert_equal("fresh", "rsync")


def git_repository(remote, _):
    write("src/a")
    for command in ["init -q", "add a", "-c user.name=n -c user.email=n@example.org commit -qm one", "gc -q"]:
        run("git", "-C", "src", *command.split(), env=GIT)
    os.chmod("src", 0o700)
    report = sync("src", remote)
    assert len(report["files"]) == len(names("src")), "markers count as files"
    sync(remote, "copy")
    assert_equal("copy", "src")
    run("git", "--git-dir", "copy/.git", "fsck", env=GIT)


def markers_and_the_guard(remote, _):
    write("src/file")
    for number in range(5):
        os.makedirs(f"src/empty/{number}")
    sync("src", remote)
    sync(remote, "copy")
    shutil.rmtree("src/empty")
    sync("--delete", "--dry-run", "src", remote)
    assert len(objects(remote)) == 6
    sync("--delete", "src", remote)
    sync(remote, "copy")
    assert os.path.isdir("copy/empty/0"), "a directory went without --delete"
    sync("--delete", remote, "copy")
    assert_equal("copy", "src")


def file_against_directory(remote, _):
    write("src/item")
    sync("src", remote)
    os.makedirs("copy/item/below")
    sync(remote, "copy", code=1)
    sync("--delete", remote, "copy")
    assert_equal("copy", "src")


def both_kinds_in_the_cluster(remote, _):
    write("src/item")
    sync("src", remote)
    os.makedirs("other/item")
    assert "both a file and a directory" in sync("other", remote)["said"]
    assert [failure["path"] for failure in sync(remote, "copy", code=1)["failed"]] == [f"{remote}/item/"]
    assert_equal("copy", "src")
    sync("src", remote)
    sync(remote, "copy")


def what_stays_is_private(remote, _):
    for name in ["logs/a.log", "edited/file", "x", "y", "z"]:
        write(f"src/{name}")
    for name in ["logs", "edited"]:
        os.chmod(f"src/{name}", 0o700)
    sync("src", remote)
    shutil.rmtree("src/logs")
    shutil.rmtree("src/edited")
    as_owner("put", "src/x", f"{remote}/edited/file")
    sync("--delete", "--exclude=*.log", "src", remote)
    sync(remote, "copy")
    assert [os.stat(f"copy/{name}").st_mode & 0o777 for name in ["logs", "edited"]] == [0o700, 0o700]


def objects_of_other_tools(remote, _):
    s3, bucket = boto3.client("s3"), remote.split("/")[2]
    s3.put_object(Bucket=bucket, Key="t/d/", Metadata={"mode": "16832", "uid": "7"})
    for name, mode in [("plain", 0o644), ("later", 0o644), ("secret", 0o600), ("run", 0o755)]:
        write(f"src/d/{name}", mode=mode)
        s3.put_object(Bucket=bucket, Key=f"t/d/{name}", Body=b"content")
    assert [file["path"] for file in sync("src", remote)["files"]] == [f"{remote}/d/run", f"{remote}/d/secret"]
    assert s3.head_object(Bucket=bucket, Key="t/d/")["Metadata"] == {"mode": "40755", "uid": "7"}
    os.chmod("src/d/later", 0o664)
    sync("src", remote)
    does_nothing("src", remote)
    sync(remote, "copy")
    modes = [{name: facts[0] for name, facts in tree(root).items()} for root in ["copy", "src"]]
    assert modes[0] == modes[1], modes


def link_in_the_destination(remote, _):
    write("src/file")
    sync("src", remote)
    sync(remote, "copy")
    os.symlink("file", "copy/link")
    sync(remote, "copy")
    assert "link" in sync("--delete", remote, "copy", code=1)["failed"][0]["path"]


def random_pattern(rng):
    pieces = ["a", "b", "*", "*", "?", ".tmp", "1", "[ab]", "[!a]", "[^a]", "[[:digit:]]", "[0-9]", "\\#", "{a,b}"]
    parts = ["".join(rng.choices(pieces, k=rng.choice([1, 1, 2]))) for _ in range(rng.choice([1, 1, 1, 2, 3]))]
    path = "/".join("**" if rng.random() < 0.15 else part for part in parts)
    return rng.choice(["", "", "!"]) + rng.choice(["", "", "/"]) + path + rng.choice(["", "", "/"])


def excludes_as_git(remote, rng):
    files = ["a.tmp", "b.tmp", "ab", "a1", "1", "#a", "{a,b}", ".tmp"]
    for directory in ["", "a/", "a/b/", "a/b/a/", "b/", "b/b1/"]:
        for name in files:
            write(f"src/{directory}{name}")
    run("git", "init", "-q", "--bare", "git", env=GIT)
    everything = names("src")
    sync("src", f"{remote}/full")
    for number in range(ROUNDS * 3):
        patterns = [random_pattern(rng) for _ in range(rng.randrange(1, 5))]
        write("git/info/exclude", "\n".join(patterns) + "\n")
        command = ["git", "--git-dir", "../git", "--work-tree", ".", "check-ignore", "--no-index", "--", *everything]
        ignored = subprocess.run(command, cwd="src", env=GIT, stdout=subprocess.PIPE, text=True)
        assert ignored.returncode in (0, 1)
        flags = ["--exclude-from=git/info/exclude"] if number % 3 == 2 else [f"--exclude={one}" for one in patterns]
        source, target = ("src", f"{remote}/none") if number % 2 else (f"{remote}/full", "none")
        copied = {file["path"].removeprefix(f"{target}/") for file in sync("-n", *flags, source, target)["files"]}
        wanted = set(everything) - set(ignored.stdout.splitlines())
        assert copied == wanted, f"{patterns} from {source}: {sorted(copied ^ wanted)}"


def line_ends_as_git(remote, _):
    """Every CR once ended a line, so `Icon` CR CR skipped all folders named Icon."""
    for name in ["Icon/logo", "Icon\r", "a/Icon", "a/Icon\r", "b/Icon\r/x", "x.tmp", "kept"]:
        write(f"src/{name}")
    run("git", "init", "-q", "--bare", "git", env=GIT)
    git = ["git", "--git-dir", "../git", "--work-tree", ".", "ls-files", "-z", "--others", "--exclude-standard"]
    lines = ["Icon\r\r", "Icon\r", "**/Icon\r\r", "Icon\r ", "Icon\r/", "Icon\r*", "Icon[\r]", "Icon[ \r]", "*\r\r"]
    forms = ["{}", "*.tmp\n{}\n", "\ufeff*.tmp\r\n{}\r\n", "# c\r\n{}\n*.tmp\r\n", "Icon*\n!{}\n"]
    for text in (form.format(line) for form in forms for line in lines):
        Path("git/info/exclude").write_bytes(text.encode())
        Path("utf-16").write_bytes(text.removeprefix("\ufeff").encode("utf-16"))
        listed = subprocess.run(git, cwd="src", env=GIT, stdout=subprocess.PIPE, check=True).stdout.decode()
        for file in ["git/info/exclude", "utf-16"]:
            copied = sync("-n", f"--exclude-from={file}", "src", remote)["files"]
            paths = {one["path"].removeprefix(f"{remote}/") for one in copied}
            differing = {path for path in paths ^ set(listed.split("\0")[:-1]) if not path.endswith("/")}
            assert not differing, f"{text!r} in {file}: {sorted(differing)}"


def excludes_protect(remote, _):
    write("src/file")
    sync("src", remote)
    kept = ["#a#", "#b", "log.1", "top", "x.tmp"]
    for name in [*kept, "keep.tmp"]:
        write(f"copy/{name}")
    flags = [f"--exclude={one}" for one in [r"\#*\#", "#b", "*.[[:digit:]]", "./top", "*.tmp", "!keep.tmp"]]
    assert "warning" not in sync("--delete", "--force", *flags, remote, "copy")["said"]
    assert names("copy") == sorted([*kept, "file"]), names("copy")
    assert "*.tmp,.env" in sync("--exclude=*.tmp,.env", "src", remote)["said"]
    sync("--exclude-from=missing", "src", remote, code=3)


def an_edit_keeps_metadata(remote, _):
    s3, where = boto3.client("s3"), {"Bucket": remote.split("/")[2], "Key": "t/page"}
    headers = {"CacheControl": "max-age=5", "ContentType": "text/x-own"}
    metadata = {"author": "me", "md5chksum": "old"}
    packed = {"Body": gzip.compress(b"1"), "ContentEncoding": "gzip"}
    s3.put_object(**where, **headers, **packed, Metadata=metadata, Tagging="a=b")
    sync(remote, "copy")
    for edit in [lambda: write("copy/page", "edited"), lambda: os.chmod("copy/page", 0o600)]:
        edit()
        assert len(sync("copy", remote)["files"]) == 1
        head = s3.head_object(**where)
        assert {name: head.get(name) for name in headers} == headers and head["Metadata"]["author"] == "me", head
        assert s3.get_object_tagging(**where)["TagSet"] == [{"Key": "a", "Value": "b"}]
    assert "ContentEncoding" not in head and "md5chksum" not in head["Metadata"], head
    assert as_owner("stat", f"{remote}/page")["size"] == len("edited")


main(
    random_trees,
    git_repository,
    markers_and_the_guard,
    file_against_directory,
    both_kinds_in_the_cluster,
    what_stays_is_private,
    objects_of_other_tools,
    link_in_the_destination,
    excludes_as_git,
    line_ends_as_git,
    excludes_protect,
    an_edit_keeps_metadata,
)
