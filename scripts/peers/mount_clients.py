"""The FUSE clients of `make bench-mount`. s3fs and rclone use our gateway, and weed mount uses SeaweedFS."""

import contextlib
import json
import os
import re
import socket
import subprocess
import tempfile
import threading
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

from s3 import read_env
from servers import ADDRESS, START_SECONDS, Argument, BenchError, SeaweedFS, System, output

BUCKET = "bench"


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def fetch(url: str, body: bytes | None = None) -> str:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, body, START_SECONDS) as response:
        return str(response.read().decode())


class CountingProxy:
    """Passes TCP on, and counts the bytes that clients send."""

    def __init__(self, endpoint: str) -> None:
        self.target, self.listener = urlsplit(endpoint), socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"{self.target.scheme}://127.0.0.1:{self.listener.getsockname()[1]}"
        self.sent: list[int] = []
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            client, _ = self.listener.accept()
            server = socket.create_connection((self.target.hostname, self.target.port or 443))
            for direction in [(client, server, self.sent), (server, client, [])]:
                threading.Thread(target=self.copy, args=direction, daemon=True).start()

    @staticmethod
    def copy(source: socket.socket, sink: socket.socket, counts: list[int]) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                counts.append(len(data))
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)


class Client:
    """One kind of mount. Each `mounted` is a new process with empty caches."""

    name = ""

    def __init__(self, system: System) -> None:
        self.system, self.env = system, dict(system.env)
        # Where the last mount that was started serves its figures.
        self.address = ""

    def command(self, point: Path, cache: Path, counted: bool) -> list[Argument]:
        raise NotImplementedError

    def settle(self) -> None:
        """Returns when the server has all closed files."""

    def sent_bytes(self) -> float:
        """Of the last mount, which must be `counted`."""
        raise NotImplementedError

    @contextlib.contextmanager
    def mounted(self, counted: bool = False) -> Iterator[Path]:
        with tempfile.TemporaryDirectory(dir=self.system.folder) as name:
            point, cache, log = Path(name, "mount"), Path(name, "cache"), Path(name, "log")
            point.mkdir()
            cache.mkdir()
            self.address = free_address()
            with log.open("wb") as file:
                command = self.command(point, cache, counted)
                process = subprocess.Popen(command, env=self.env, cwd=self.system.folder, stdout=file, stderr=file)
            try:
                deadline = time.monotonic() + START_SECONDS
                while not os.path.ismount(point):
                    if process.poll() is not None or time.monotonic() > deadline:
                        raise BenchError("it did not mount")
                    time.sleep(0.05)
                yield point
            except (BenchError, OSError) as error:
                raise BenchError(f"{self.name}: {error}\n{log.read_text(errors='replace')[-1500:]}") from error
            finally:
                process.kill()
                process.wait()
                subprocess.run(["umount", "--lazy", "--no-canonicalize", point], capture_output=True, check=False)


class Dfsctl(Client):
    name = "dfsctl mount"

    def __init__(self, system: System) -> None:
        super().__init__(system)
        # Otherwise root's mounts leave their records in /var/lib/dfs-mount.
        self.env["XDG_STATE_HOME"] = str(system.folder / "state")

    def command(self, point: Path, cache: Path, counted: bool) -> list[Argument]:
        options: list[Argument] = ["--foreground", "--spool", cache, "--metrics-listen", self.address]
        return [self.system.programs / "dfsctl", "mount", f"dfs://{BUCKET}", point, *options]

    def sent_bytes(self) -> float:
        found = re.search(r"^\w+_mount_uploaded_bytes_total\S* (\S+)", fetch(f"http://{self.address}/metrics"), re.M)
        if not found:
            raise BenchError("its metrics have no uploaded bytes")
        return float(found[1])


class S3Client(Client):
    def __init__(self, system: System, tools: Path, env_file: Path) -> None:
        super().__init__(system)
        variables = read_env(env_file)
        self.tools, self.ca, self.direct = tools, variables.pop("AWS_CA_BUNDLE"), variables["AWS_ENDPOINT_URL"]
        self.proxy = CountingProxy(self.direct)
        self.env |= {name: variables[name] for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")}
        self.env |= {"AWS_EC2_METADATA_DISABLED": "true", "CURL_CA_BUNDLE": self.ca}

    def endpoint(self, counted: bool) -> str:
        return self.proxy.endpoint if counted else self.direct

    def sent_bytes(self) -> float:
        return sum(self.proxy.sent)


class S3fs(S3Client):
    name = "s3fs"

    def command(self, point: Path, cache: Path, counted: bool) -> list[Argument]:
        options = f"url={self.endpoint(counted)},use_path_request_style,ensure_diskfree=100,tmpdir={cache}"
        return [self.tools / "s3fs", BUCKET, point, "-f", "-o", options]


class Rclone(S3Client):
    name = "rclone mount"

    def command(self, point: Path, cache: Path, counted: bool) -> list[Argument]:
        options: list[Argument] = ["--s3-provider=Other", "--s3-env-auth", f"--s3-endpoint={self.endpoint(counted)}"]
        options += ["--ca-cert", self.ca, "--cache-dir", cache, "--vfs-cache-mode=writes", "--vfs-write-back=1ms"]
        return [self.tools / "rclone", "mount", f":s3:{BUCKET}", point, *options, "--rc", f"--rc-addr={self.address}"]

    def settle(self) -> None:
        """rclone uploads after `close`. It queues a file only at `release`, so one look at its queue is not enough."""
        idle, deadline = 0, time.monotonic() + 10 * START_SECONDS
        while idle < 3:
            if time.monotonic() > deadline:
                raise BenchError("its uploads do not end")
            time.sleep(0.02)
            cache = json.loads(fetch(f"http://{self.address}/vfs/stats", b""))["diskCache"]
            idle = 0 if cache["uploadsQueued"] + cache["uploadsInProgress"] else idle + 1


class Weed(Client):
    name = "weed mount"

    def command(self, point: Path, cache: Path, counted: bool) -> list[Argument]:
        options = [f"-filer={ADDRESS}:{SeaweedFS.FILER}", f"-filer.path=/{BUCKET}", f"-cacheDir={cache}"]
        return [self.system.programs / "weed", "mount", f"-dir={point}", f"-localSocket={cache}/socket", *options]


def version_of(program: Path) -> str:
    found = re.search(r"\d+\.\d+(\.\d+)?", output([program, "--version"]))
    return found.group() if found else "of unknown version"
