"""A new MinIO and new clusters for one script, on the loopback interface and with the same root key.

Scripts cannot share servers: `*` in a policy reaches every bucket, and `import --all` takes every user.
"""

import contextlib
import os
import shlex
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from accounts import name_of
from botocore.credentials import Credentials
from calls import ADMIN, Call
from helpers import DFSCTL, checked, result_of, run, until
from wire import ADDRESS, Request, Response, send

REPOSITORY = Path(__file__).resolve().parents[2]
ALIAS = "ALIAS"
QUIET = dict.fromkeys(["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER", "MC_UPDATE"], "off")
# With one thread, MinIO and mc need a third less CPU time.
QUIET |= {"GOMAXPROCS": "1"}


def secret(caller: str) -> str:
    """The caller `user-1` has its key's first secret, and `user-1:2` the second."""
    return f"secret-of-{caller.replace(':', '-')}"


@cache
def program(name: str, pinned_in: str) -> str:
    """A variable such as MINIO or MC may name the program."""
    if name.upper() in os.environ:
        return os.environ[name.upper()]
    return f"{run(REPOSITORY / 'scripts/programs.sh', REPOSITORY / pinned_in, text=True).strip()}/{name}"


class Server:
    """An S3 server, with the sessions and multipart uploads that a script has begun there."""

    def __init__(self, name: str, port: int) -> None:
        self.name, self.port, self.endpoint = name, port, f"{ADDRESS}:{port}"
        self.sessions: dict[str, Credentials] = {}
        self.uploads: dict[tuple[str, str], dict[str, str]] = {}
        self.stand_ins: dict[str, str] = {}
        """Access keys that have another name here."""

    def send(self, call: Call, version: str | None = None) -> Response:
        upload = self.uploads.get((call.bucket, call.key), {}) if call.operation.on == "upload" else {}
        return send(self.endpoint, call.request(version, **upload), self.credentials(call.caller))

    def credentials(self, caller: str) -> Credentials | None:
        access_key = self.stand_ins.get(name_of(caller), name_of(caller))
        return None if caller == "anonymous" else self.sessions.get(caller) or Credentials(access_key, secret(caller))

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

    def admin(self, route: str, body: str = "", **query: str) -> None:
        """A change by MinIO's own API, as root. It costs much less than a run of mc."""
        request = Request("PUT", f"{ADMIN}/{route}", query, body=body.encode())
        response = send(self.endpoint, request, self.credentials("root"))
        assert response.allowed, f"{route}: {response.body!r}"

    def mc(self, line: str) -> subprocess.CompletedProcess[str]:
        """Runs a line such as `mc admin user add ALIAS ...` as root, with this server as the alias."""
        variables = {f"MC_HOST_{ALIAS}": f"http://root:{secret('root')}@{self.endpoint}", "HOME": os.getcwd()}
        command = [program("mc", "chaos/s3/programs.txt"), "--config-dir", "mc", *shlex.split(line)[1:]]
        done: subprocess.CompletedProcess[str]
        done = checked(*command, code=None, text=True, env=QUIET | variables, stdin=subprocess.DEVNULL, timeout=120)
        return done


class Cluster(Server):
    """A `dfsctl serve`, whose folder has its name."""

    def __init__(self, name: str, ports: Iterator[int], variables: dict[str, str], stack: contextlib.ExitStack) -> None:
        """`stack` stops it."""
        super().__init__(name, next(ports))
        self.folder, self.log = Path(name, "metadata").resolve(), f"{name}.log"
        self.line = f"serve {name} --plain-http --listen {ADDRESS} --s3-port {self.port}"
        self.line += f" --console-port {next(ports)} --web-port {next(ports)}"
        self.variables, self.stack = variables, stack.enter_context(contextlib.ExitStack())
        self.program = DFSCTL
        self.live_keys: dict[str, str] = {}
        """The parent of each service account."""

    def start(self, program: str) -> tuple[subprocess.Popen[bytes], str, str]:
        """Returns what to wait for."""
        self.program = program
        return self.stack.enter_context(running(program, self.line, self.variables, self.log)), self.log, "Ready."

    def restart(self, program: str) -> None:
        self.stack.close()
        wait_for(*self.start(program))

    def dfsctl(self, line: str, user: str = "", code: int | None = 0) -> subprocess.CompletedProcess[str]:
        """As the administrator, or as a user who has an API key."""
        config = self.folder / f"{user or 'dfsctl'}.toml"
        variables = os.environ | {"DFSCTL_CONFIG": str(config), "XDG_STATE_HOME": f"{os.getcwd()}/{self.name}.state"}
        command = [self.program, "--output", "json", *shlex.split(line)]
        done: subprocess.CompletedProcess[str]
        done = checked(*command, code=code, text=True, env=variables, stdin=subprocess.DEVNULL, timeout=300)
        return done

    def mc(self, line: str) -> subprocess.CompletedProcess[str]:
        """dfsctl stands in for the lines of `mc admin` that a cluster does not take."""
        match line.split()[1:]:
            case ["admin", "group", "add", _, group, *users]:
                # If the group is missing and cannot be made, the next command says so.
                self.dfsctl(f"group add {group}", code=None)
                return self.dfsctl(f"group join {group} {' '.join(users)}", code=None)
            case ["admin", "group", "remove", _, group, *users]:
                return self.dfsctl(f"group leave {group} {' '.join(users)}", code=None)
            case ["admin", "user", "svcacct", "add", _, parent, "--access-key", key, *_]:
                self.live_keys[key] = parent
            case ["admin", "user", "svcacct", "disable", _, key]:
                return self.revoke(key, self.live_keys.pop(key))
            case ["admin", "user", "svcacct", "edit", _, key, "--secret-key", renewed]:
                return self.renew(key, renewed) if key in self.live_keys else subprocess.CompletedProcess(line, 0)
        return super().mc(line)

    def renew(self, key: str, renewed: str) -> subprocess.CompletedProcess[str]:
        """Only an import can replace the secret of a service account. So another key takes its place.

        MinIO removes the key's policy in an edit that names none.
        """
        parent = self.live_keys[key]
        self.revoke(key, parent).check_returncode()
        self.stand_ins[key] = renewed.removeprefix("secret-of-")
        pair = f"--access-key {self.stand_ins[key]} --secret-key {renewed}"
        return super().mc(f"mc admin user svcacct add {ALIAS} {parent} {pair}")

    def revoke(self, key: str, parent: str) -> subprocess.CompletedProcess[str]:
        user = "admin" if parent == "root" else parent
        keys = result_of(self.dfsctl(f"s3key ls --user {user}"))["s3_keys"]
        found = next(one for one in keys if one["access_key"] == self.stand_ins.get(key, key))
        return self.dfsctl(f"s3key revoke {found['credential_id']} --user {user}", code=None)


@contextlib.contextmanager
def own_servers(names: list[str], dfsctl: str = DFSCTL) -> Iterator[tuple[Server, list[Cluster]]]:
    """Starts MinIO and these clusters, and enters an empty folder, in which minio.env has MinIO's root key."""
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="chaos-", ignore_cleanup_errors=True))
        stack.enter_context(contextlib.chdir(folder))
        ports = iter(free_ports(1 + 3 * len(names)))
        root = {"MINIO_ROOT_USER": "root", "MINIO_ROOT_PASSWORD": secret("root"), "HOME": folder}
        minio = Server("MinIO", next(ports))
        clusters = [Cluster(name, ports, os.environ | root, stack) for name in names]
        # MINIO_CI_CD lets it use the root disk, and reserve less memory.
        variables = root | QUIET | {"MINIO_CI_CD": "on"}
        line = f"server --address {minio.endpoint} data"
        process = stack.enter_context(running(program("minio", "chaos/s3/minio.txt"), line, variables, "minio.log"))
        starts = [(process, "minio.log", f"API: http://{minio.endpoint}")]
        starts += [cluster.start(dfsctl) for cluster in clusters]
        for start in starts:
            wait_for(*start)
        until("MinIO's first response", lambda: minio.send(Call("root", "ListBuckets")).allowed)
        write_credentials("minio.env", "root", f"AWS_ENDPOINT_URL=http://{minio.endpoint}\n")
        yield minio, clusters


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
