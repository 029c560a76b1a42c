"""The folders of a `dfsctl serve` with two disks, as a release left them.

    served.py PROGRAMS CLUSTER ARCHIVE    serves them at another path, and then restores from their backup

It uses nothing of CLUSTER. The folders have their own keys, and their own CA, which is valid for ten years.
"""

import contextlib
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from contents import CURL, content
from programs import TIMEOUT_SECONDS, Programs, write_archive

ARCHIVE = "serve.tar.xz"
DISKS = ["a", "b"]
FILE = "dfs://served/chunk"
FILES = {FILE: content(FILE, 20_000), "dfs://served/inline": b"inline"}
ROOT_USER, ROOT_PASSWORD = "root-user", "a-password-for-tests-only"


def free_ports() -> dict[str, int]:
    with socket.socket() as s3, socket.socket() as console, socket.socket() as web:
        sockets = {"s3": s3, "console": console, "web": web}
        for one in sockets.values():
            one.bind(("127.0.0.1", 0))
        return {name: one.getsockname()[1] for name, one in sockets.items()}


def serve_command(ports: dict[str, int], work: Path) -> list[str]:
    options = [f"--{name}-port={port}" for name, port in ports.items()]
    return ["serve", "--listen=127.0.0.1", *options, *(str(work / disk) for disk in DISKS)]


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
            yield Programs(folder, work / DISKS[0] / "metadata"), f"https://127.0.0.1:{ports['s3']}"
        finally:
            serve.terminate()
    assert serve.returncode == 0, log.read_text()[-3000:]


def check_files(programs: Programs, s3: str) -> None:
    signed = [*CURL, "--aws-sigv4", "aws:amz:us-east-1:s3", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    for address, data in FILES.items():
        assert programs.output("dfsctl", "cat", address) == data, address
        url = address.replace("dfs:/", s3)
        assert programs.output(*signed, "--user", f"{ROOT_USER}:{ROOT_PASSWORD}", url) == data, url


@contextlib.contextmanager
def recording(release: Programs, archive: Path) -> Iterator[Path]:
    """Yields the s3.env of the running server, and writes the archive when it has stopped."""
    with tempfile.TemporaryDirectory() as name:
        work = Path(name)
        first = {"DFS_ROOT_USER": ROOT_USER, "DFS_ROOT_PASSWORD": ROOT_PASSWORD, "DFS_BUCKETS": "served"}
        with serving(release.folder, work, **first) as (programs, s3):
            for address, data in FILES.items():
                programs.dfsctl("put", "-", address, stdin=data)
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
    """The first disk had the metadata, and the second has its backup."""
    shutil.rmtree(work / DISKS[0])
    (work / DISKS[0]).mkdir()
    restore = f"--restore={work / DISKS[1]}/metadata/backup"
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
