"""The folders of a `dfsctl serve`, as a release left them: two disks, or five with a code and a metadata disk.

    served.py PROGRAMS CLUSTER ARCHIVE    serves them at another path, and then restores from their backup

It uses nothing of CLUSTER. The folders have their own keys, and their own CA, which is valid for ten years.
"""

import contextlib
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from contents import CURL, HTTP_ERROR, Contents, content
from programs import TIMEOUT_SECONDS, Programs, write_archive

ARCHIVE = "serve.tar.xz"
DISKS, METADATA_DISK = ["a", "b", "c", "d", "e"], "ssd"
FILE = "dfs://served/chunk"
FILES = {FILE: content(FILE, 20_000), "dfs://served/inline": b"inline"}
# Only a server with a metadata disk has these two: the smallest coded file, and a key whose policy allows only that.
CODED_FILE, CODED = "dfs://served/coded", content("coded", 1 << 20)
POLICY = {"Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::served/coded"}]}
ROOT_USER, ROOT_PASSWORD = "root-user", "a-password-for-tests-only"


def free_ports() -> dict[str, int]:
    with socket.socket() as s3, socket.socket() as console, socket.socket() as web:
        sockets = {"s3": s3, "console": console, "web": web}
        for one in sockets.values():
            one.bind(("127.0.0.1", 0))
        return {name: one.getsockname()[1] for name, one in sockets.items()}


def metadata_disk(work: Path) -> Path:
    return work / METADATA_DISK if (work / METADATA_DISK).is_dir() else work / DISKS[0]


def serve_command(ports: dict[str, int], work: Path) -> list[str]:
    options = [f"--{name}-port={port}" for name, port in ports.items()]
    if (work / METADATA_DISK).is_dir():
        options.append(f"--metadata-disk={work / METADATA_DISK}")
    return ["serve", "--listen=127.0.0.1", *options, *(str(work / disk) for disk in DISKS if (work / disk).is_dir())]


@contextlib.contextmanager
def serving(folder: Path, work: Path, **variables: str) -> Iterator[tuple[Programs, str]]:
    """Runs `serve` on the disks in `work`. Yields the programs as its administrator, and the URL of S3."""
    ports, log = free_ports(), work / "serve.log"
    command = [folder / "dfsctl", *serve_command(ports, work)]
    environment = os.environ | variables | {"XDG_STATE_HOME": str(work / "state.tmp")}
    with log.open("w") as file, subprocess.Popen(command, stdout=file, stderr=file, env=environment) as serve:
        try:
            deadline = time.monotonic() + TIMEOUT_SECONDS
            while "Ready." not in log.read_text():
                assert serve.poll() is None and time.monotonic() < deadline, log.read_text()[-3000:]
                time.sleep(0.1)
            yield Programs(folder, metadata_disk(work) / "metadata"), f"https://127.0.0.1:{ports['s3']}"
        finally:
            serve.terminate()
    assert serve.returncode == 0, log.read_text()[-3000:]


def check_files(programs: Programs, s3: str) -> None:
    signed = [*CURL, "--aws-sigv4", "aws:amz:us-east-1:s3", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    for address, data in FILES.items():
        assert programs.output("dfsctl", "cat", address) == data, address
        url = address.replace("dfs:/", s3)
        assert programs.output(*signed, "--user", f"{ROOT_USER}:{ROOT_PASSWORD}", url) == data, url
    work = programs.cluster.parents[1]
    if (work / METADATA_DISK).is_dir():
        app = Contents(programs).signed_curl(str(work / "app.env"))
        assert programs.output(*app, CODED_FILE.replace("dfs:/", s3)) == CODED
        assert programs.run(*app, FILE.replace("dfs:/", s3)).returncode == HTTP_ERROR
        assert programs.dfsctl("stat", CODED_FILE)["worst_chunk"]["erasure"]


def add_code_and_policy(programs: Programs, work: Path) -> None:
    programs.dfsctl("cluster", "default-redundancy", "--erasure=2+2")
    programs.dfsctl("bucket", "set", "served", "--erasure=2+2")
    programs.dfsctl("put", "-", CODED_FILE, stdin=CODED)
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (stored := programs.dfsctl("stat", CODED_FILE))["worst_chunk"]["erasure"]:
        assert time.monotonic() < deadline, stored
        time.sleep(1)
    (work / "policy.tmp").write_text(json.dumps(POLICY))
    programs.dfsctl("policy", "put", "coded", str(work / "policy.tmp"))
    programs.dfsctl("user", "add", "app", "--managed")
    programs.dfsctl("policy", "attach", "coded", "app")
    programs.dfsctl("s3key", "create", "app", "--user=app", f"--key-file={work / 'app.env'}")


@contextlib.contextmanager
def recording(release: Programs, archive: Path) -> Iterator[Path]:
    """Yields the s3.env of the running server, and writes the archive when it has stopped."""
    with tempfile.TemporaryDirectory() as name:
        work = Path(name)
        for disk in [*DISKS, METADATA_DISK]:
            (work / disk).mkdir()
        first = {"DFS_ROOT_USER": ROOT_USER, "DFS_ROOT_PASSWORD": ROOT_PASSWORD, "DFS_BUCKETS": "served"}
        with serving(release.folder, work, **first) as (programs, s3):
            for address, data in FILES.items():
                programs.dfsctl("put", "-", address, stdin=data)
            add_code_and_policy(programs, work)
            check_files(programs, s3)
            yield programs.cluster / "s3.env"
        write_archive(work, archive, ["serve.log", "*.tmp", "LOG", "LOG.old.*"])


def unpack(archive: str, work: Path) -> None:
    work.mkdir()
    subprocess.run(["tar", "--extract", "--xz", "--no-same-owner", f"--file={archive}"], cwd=work, check=True)


def check_start(folder: Path, work: Path) -> None:
    with serving(folder, work) as (programs, s3):
        check_files(programs, s3)
        levels = programs.dfsctl("cluster", "feature-level")
        for _ in range(levels["feature_level"], levels["feature_level_supported"]):
            programs.dfsctl("cluster", "feature-level", "raise")
        new = content("new", 20_000)
        programs.dfsctl("put", "-", "dfs://served/new", stdin=new)
        assert programs.output("dfsctl", "cat", "dfs://served/new") == new
        check_files(programs, s3)
        programs.dfsctl("cluster", "fsck")


def check_restore(folder: Path, work: Path) -> None:
    """One disk had the metadata, and another has its backup."""
    lost = metadata_disk(work)
    shutil.rmtree(lost)
    lost.mkdir()
    (backup,) = work.glob("*/metadata/backup")
    restore = f"--restore={backup}"
    Programs(folder, work).output("dfsctl", *serve_command(free_ports(), work), restore)
    with serving(folder, work) as (programs, s3):
        check_files(programs, s3)


def main(folder: str, _cluster: str, archive: str) -> None:
    with tempfile.TemporaryDirectory() as top:
        for check in (check_start, check_restore):
            work = Path(top, check.__name__)
            unpack(archive, work)
            check(Path(folder), work)
    print("  the folders of `serve` open, and their backup restores")


if __name__ == "__main__":
    main(*sys.argv[1:])
