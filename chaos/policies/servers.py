"""A new MinIO and a new `dfsctl serve` for one script, on the loopback interface and with the same root key."""

import contextlib
import os
import shlex
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from botocore.credentials import Credentials
from calls import Call
from helpers import DFSCTL, checked, run, until
from wire import ADDRESS, Response, send

REPOSITORY = Path(__file__).resolve().parents[2]
ALIAS = "ALIAS"
QUIET = dict.fromkeys(["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER", "MC_UPDATE"], "off")


def secret(caller: str) -> str:
    """The caller `user-1` has its key's first secret, and `user-1:2` the second."""
    return f"secret-of-{caller.replace(':', '-')}"


def key_pair(caller: str) -> Credentials:
    return Credentials(caller.partition(":")[0], secret(caller))


@cache
def program(name: str, pinned_in: str) -> str:
    """A variable such as MINIO or MC may name the program."""
    if name.upper() in os.environ:
        return os.environ[name.upper()]
    return f"{run(REPOSITORY / 'scripts/programs.sh', REPOSITORY / pinned_in, text=True).strip()}/{name}"


class Server:
    """An S3 server, with the sessions and multipart uploads that a script has begun there."""

    def __init__(self, name: str, port: int) -> None:
        self.name, self.endpoint = name, f"{ADDRESS}:{port}"
        self.sessions: dict[str, Credentials] = {}
        self.uploads: dict[tuple[str, str], dict[str, str]] = {}

    def send(self, call: Call, version: str | None = None) -> Response:
        upload = self.uploads.get((call.bucket, call.key), {}) if call.operation.on == "upload" else {}
        credentials = None if call.caller == "anonymous" else self.sessions.get(call.caller) or key_pair(call.caller)
        return send(self.endpoint, call.request(version, **upload), credentials)

    def remember(self, call: Call, response: Response) -> None:
        """Keeps the ids from the response to an allowed call."""
        target = (call.bucket, call.key)
        if call.name == "AssumeRole":
            parts = [response.texts(name)[0] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")]
            self.sessions[call.options["session"]] = Credentials(*parts)
        elif call.name == "CreateMultipartUpload":
            self.uploads[target] = {"upload": response.texts("UploadId")[0]}
        elif call.name == "UploadPart":
            self.uploads[target]["etag"] = response.headers["etag"]
        elif call.name in ("CompleteMultipartUpload", "AbortMultipartUpload"):
            del self.uploads[target]

    def mc(self, line: str) -> subprocess.CompletedProcess[str]:
        """Runs a line such as `mc admin user add ALIAS ...` as root, with this server as the alias."""
        variables = {f"MC_HOST_{ALIAS}": f"http://root:{secret('root')}@{self.endpoint}", "HOME": os.getcwd()}
        command = [program("mc", "chaos/s3/programs.txt"), "--config-dir", "mc", *shlex.split(line)[1:]]
        done: subprocess.CompletedProcess[str]
        done = checked(*command, code=None, text=True, env=QUIET | variables, stdin=subprocess.DEVNULL, timeout=120)
        return done


@contextlib.contextmanager
def own_servers() -> Iterator[tuple[Server, Server]]:
    """Enters an empty folder, in which minio.env has MinIO's root key. dfsctl then talks to the cluster."""
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="chaos-", ignore_cleanup_errors=True))
        stack.enter_context(contextlib.chdir(folder))
        os.environ.update(DFSCTL_CONFIG=f"{folder}/disk/metadata/dfsctl.toml", XDG_STATE_HOME=f"{folder}/state")
        old, s3, console, web = free_ports(4)
        minio, cluster = Server("MinIO", old), Server("cluster", s3)
        root = {"MINIO_ROOT_USER": "root", "MINIO_ROOT_PASSWORD": secret("root")}
        # MINIO_CI_CD lets it use the root disk, and reserve less memory.
        variables = root | QUIET | {"HOME": folder, "MINIO_CI_CD": "on"}
        line = f"server --address {minio.endpoint} data"
        first = stack.enter_context(running(program("minio", "chaos/s3/minio.txt"), line, variables, "minio.log"))
        line = f"serve disk --plain-http --listen {ADDRESS} --s3-port {s3} --console-port {console} --web-port {web}"
        second = stack.enter_context(running(DFSCTL, line, os.environ | root, "serve.log"))
        wait_for(first, "minio.log", f"API: http://{minio.endpoint}")
        wait_for(second, "serve.log", "Ready.")
        until("MinIO's first response", lambda: minio.send(Call("root", "ListBuckets")).allowed)
        write_credentials("minio.env", "root", f"AWS_ENDPOINT_URL=http://{minio.endpoint}\n")
        yield minio, cluster


def write_credentials(file: str, caller: str, more: str = "") -> None:
    Path(file).write_text(f"AWS_ACCESS_KEY_ID={caller}\nAWS_SECRET_ACCESS_KEY={secret(caller)}\n{more}")


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server((ADDRESS, 0))).getsockname()[1] for _ in range(count)]


@contextlib.contextmanager
def running(file: str, line: str, variables: dict[str, str], log: str) -> Iterator[subprocess.Popen[bytes]]:
    with open(log, "w") as output:
        command = [file, *line.split()]
        process = subprocess.Popen(command, env=variables, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        yield process
    finally:
        process.terminate()
        try:
            process.wait(60)
        finally:
            process.kill()


def wait_for(process: subprocess.Popen[bytes], log: str, text: str) -> None:
    def has_said() -> bool:
        said = Path(log).read_text()
        assert process.poll() is None, f"the server has ended:\n{said[-4000:]}"
        return text in said

    until(f"{text!r} in {log}", has_said, pause=0.02)
