"""Starts Distribute, MinIO and SeaweedFS as the comparison needs them: three servers each, encrypting at rest.

Everything runs in the network namespace of scripts/bench-peers.sh, so ports are fixed and nothing can call out.
"""

import base64
import contextlib
import hashlib
import json
import os
import re
import secrets
import signal
import ssl
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from s3 import S3, read_env

# An address of the namespace's loopback interface. In a container MinIO refuses 127.0.0.1 for its peers.
ADDRESS = "192.0.2.1"
START_SECONDS = 120

Argument = str | Path


class BenchError(Exception):
    """The run cannot go on. The message is for the person who started it."""


@dataclass(frozen=True)
class Target:
    """A column of the table: a file for `dfsctl bench s3 --env`, and the processes whose CPU time counts."""

    env_file: Path
    pids: list[int]
    large_only: bool = False


@dataclass(frozen=True)
class Certificate:
    """What the peers show to clients and to each other."""

    ca: Path
    cert: Path
    key: Path

    @staticmethod
    def issue(folder: Path) -> "Certificate":
        made = Certificate(folder / "ca.pem", folder / "cert.pem", folder / "key.pem")
        request: list[Argument] = ["openssl", "req", "-x509", "-nodes", "-days", "2", "-newkey", "ec"]
        request += ["-pkeyopt", "ec_paramgen_curve:P-256"]
        ca_key = folder / "ca.key"
        output([*request, "-subj", "/CN=bench CA", "-keyout", ca_key, "-out", made.ca])
        request += ["-CA", made.ca, "-CAkey", ca_key, "-addext", "basicConstraints=critical,CA:FALSE"]
        request += ["-addext", f"subjectAltName=IP:{ADDRESS},IP:127.0.0.1,DNS:localhost"]
        output([*request, "-subj", "/CN=bench", "-keyout", made.key, "-out", made.cert])
        return made


def output(
    command: Sequence[Argument], env: dict[str, str] | None = None, stdin: str = "", cwd: Path | None = None
) -> str:
    """Runs a command that must succeed."""
    done = subprocess.run(command, env=env, cwd=cwd, input=stdin, capture_output=True, text=True, timeout=START_SECONDS)
    if done.returncode != 0:
        raise BenchError(f"{' '.join(map(str, command))} failed:\n{done.stdout}{done.stderr}")
    return done.stdout


def leader_of(programs: Path, cluster: Path) -> str:
    """The name of the member that leads a dev cluster."""
    status = output([programs / "dfsctl", "--config", cluster / "dfsctl.toml", "cluster", "status", "--output", "json"])
    return str(json.loads(status)["leader"])


class System:
    """The processes of one storage system, with their data and logs in one folder."""

    def __init__(self, name: str, programs: Path, folder: Path, certificate: Certificate | None) -> None:
        self.name, self.programs, self.certificate = name, programs, certificate
        # MinIO has the path in a URL.
        self.folder = folder / re.sub(r"\W+", "-", name)
        self.folder.mkdir()
        self.env = {"PATH": os.environ["PATH"], "HOME": str(self.folder), "TMPDIR": str(self.folder)}
        self.children: dict[Path, subprocess.Popen[bytes]] = {}
        self.scheme = "https" if certificate else "http"
        self.access_key, self.secret_key = "bench", secrets.token_hex(16)

    def start(self) -> list[Target]:
        """Returns when the system takes requests."""
        raise NotImplementedError

    def version(self) -> str:
        raise NotImplementedError

    def pids(self) -> list[int]:
        return [child.pid for child in self.children.values()]

    def process_names(self) -> dict[int, str]:
        """By process id, for the table of CPU times. Empty for a peer."""
        return {}

    def stop(self) -> None:
        """The data is thrown away, so nothing has to end in good order."""
        for child in self.children.values():
            child.kill()
            child.wait()

    @staticmethod
    def reap(orphans: Iterable[int]) -> None:
        """Orphans are children of this process, which is the first of its PID namespace."""
        for pid in orphans:
            with contextlib.suppress(ProcessLookupError, ChildProcessError):
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)

    def spawn(self, name: str, command: Sequence[Argument]) -> Path:
        log = self.folder / f"{name}.log"
        with log.open("wb") as file:
            self.children[log] = subprocess.Popen(
                command, env=self.env, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=file, stderr=file
            )
        return log

    def wait_for(self, what: str, is_ready: Callable[[], object], poll_seconds: float = 0.2) -> None:
        deadline = time.monotonic() + START_SECONDS
        while not is_ready():
            ended = any(child.poll() is not None for child in self.children.values())
            if ended or time.monotonic() > deadline:
                raise BenchError(f"{self.name} did not start: waited for {what}\n{self.log_tails()}")
            time.sleep(poll_seconds)

    def log_tails(self) -> str:
        return "\n".join(f"--- {log}\n{log.read_text(errors='replace')[-1500:]}" for log in self.children)

    def url(self, port: int) -> str:
        return f"{self.scheme}://{ADDRESS}:{port}"

    def fetch(self, port: int, path: str) -> str | None:
        """The body of a successful GET."""
        context = None
        if self.certificate:
            context = ssl.create_default_context(cafile=self.certificate.ca)
            context.load_cert_chain(self.certificate.cert, self.certificate.key)
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        )
        try:
            with opener.open(self.url(port) + path, timeout=5) as response:
                return str(response.read().decode())
        except OSError:
            return None

    def target(self, port: int) -> Target:
        lines = {
            "AWS_ENDPOINT_URL": self.url(port),
            "AWS_REGION": "us-east-1",
            "AWS_ACCESS_KEY_ID": self.access_key,
            "AWS_SECRET_ACCESS_KEY": self.secret_key,
        }
        if self.certificate:
            lines["AWS_CA_BUNDLE"] = str(self.certificate.ca)
        file = self.folder / f"{self.name}.env"
        file.write_text("".join(f"export {name}={value}\n" for name, value in lines.items()))
        return Target(file, self.pids())


class MinIO(System):
    """Three servers with one drive each, which makes 2+1."""

    PORTS: tuple[int, ...] = (9001, 9002, 9003)
    # With it MinIO encrypts every object, and computes no MD5.
    AUTO_ENCRYPTION = "on"

    def start(self) -> list[Target]:
        self.env |= {
            "MINIO_UPDATE": "off",
            "MINIO_CALLHOME_ENABLE": "off",
            "MINIO_BROWSER": "off",
            # Allows drives on the root file system.
            "MINIO_CI_CD": "on",
            "MINIO_ROOT_USER": self.access_key,
            "MINIO_ROOT_PASSWORD": self.secret_key,
            "MINIO_KMS_SECRET_KEY": "bench:" + base64.b64encode(secrets.token_bytes(32)).decode(),
            "MINIO_KMS_AUTO_ENCRYPTION": self.AUTO_ENCRYPTION,
        }
        certs = self.folder / "certs"
        (certs / "CAs").mkdir(parents=True)
        if self.certificate:
            (certs / "public.crt").write_bytes(self.certificate.cert.read_bytes())
            (certs / "private.key").write_bytes(self.certificate.key.read_bytes())
            (certs / "CAs/ca.crt").write_bytes(self.certificate.ca.read_bytes())
        for port in self.PORTS:
            options: list[Argument] = ["--certs-dir", certs, "--address", f"{ADDRESS}:{port}"]
            self.spawn(f"server{port}", [self.programs / "minio", "server", *options, *self.drives()])
        # With a drive still offline, a put would write less than 2+1.
        self.wait_for("its drives", lambda: all(map(self.has_all_drives, self.PORTS)))
        return [self.target(self.PORTS[0])]

    def drives(self) -> list[str]:
        return [f"{self.url(port)}{self.folder}/drive{port}" for port in self.PORTS]

    def has_all_drives(self, port: int) -> bool:
        """MinIO allows a server's maintenance only if the other two drives are online."""
        paths = ("/minio/health/cluster", "/minio/health/cluster?maintenance=true")
        return all(self.fetch(port, path) is not None for path in paths)

    def version(self) -> str:
        found = re.search(r"\d{4}-\d\d-\d\d", output([self.programs / "minio", "--version"], self.env))
        return found.group() if found else "of unknown version"


class MinIOWithMD5(MinIO):
    """It encrypts by a default of the bucket, and so its ETags are MD5 sums, as ours are."""

    PORTS: tuple[int, ...] = (9011, 9012, 9013)
    AUTO_ENCRYPTION = "off"
    ENCRYPTION = (
        b'<ServerSideEncryptionConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Rule>'
        b"<ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault>"
        b"</Rule></ServerSideEncryptionConfiguration>"
    )

    def start(self) -> list[Target]:
        targets = super().start()
        content = secrets.token_bytes(1 << 20)
        with contextlib.closing(S3(read_env(targets[0].env_file))) as client:
            self.wait_for("the bucket", lambda: client.send("PUT", "/bench").status in (200, 409))
            configured = client.send("PUT", "/bench", self.ENCRYPTION, "encryption")
            if configured.status != 200:
                raise BenchError(f"{self.name} did not take the default encryption: {configured.body!r}")
            headers = client.send("PUT", "/bench/probe", content).headers
        etag = f'"{hashlib.md5(content, usedforsecurity=False).hexdigest()}"'
        if (headers["etag"], headers["x-amz-server-side-encryption"]) != (etag, "AES256"):
            raise BenchError(f"{self.name} does not both encrypt and return the MD5 {etag}:\n{headers}")
        return targets


class SeaweedFS(System):
    """A master, three volume servers that each get a copy, and one filer that also serves S3."""

    MASTER, FILER, S3 = 9333, 8888, 8333
    VOLUMES: tuple[int, ...] = (8081, 8082, 8083)

    def start(self) -> list[Target]:
        weed, master = self.programs / "weed", f"{ADDRESS}:{self.MASTER}"
        credentials = [{"accessKey": self.access_key, "secretKey": self.secret_key}]
        identity = {"name": "bench", "credentials": credentials, "actions": ["Admin", "Read", "Write", "List"]}
        (self.folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        s3 = ["-s3", f"-s3.port={self.S3}", "-s3.config=s3.json", "-s3.encryptVolumeData", "-s3.port.iceberg=0"]
        s3.append(f"-s3.localSocket={self.folder}/s3.sock")
        if self.certificate:
            s3 += [f"-s3.cert.file={self.certificate.cert}", f"-s3.key.file={self.certificate.key}"]
        self.launch(s3)
        self.wait_for("the volume servers", self.has_all_volume_servers)
        self.wait_for("S3", lambda: self.fetch(self.S3, "/healthz") is not None)
        shell: list[Argument] = [weed, "shell", f"-master={master}", f"-filer={ADDRESS}:{self.FILER}"]
        said = output(shell, self.env, "fs.configure -locationPrefix=/buckets/ -fsync -apply\n", self.folder)
        if not re.search(r'"fsync":\s*true', said):
            raise BenchError(f"SeaweedFS did not take fs.configure -fsync: {said}")
        # It would make as many at the first put, but concurrent puts can fail with status 500 meanwhile.
        self.wait_for("volumes", lambda: self.fetch(self.MASTER, "/vol/grow?collection=bench&count=3"))
        return [self.target(self.S3)]

    def launch(self, s3: list[str]) -> None:
        """`s3` has the options of the S3 server."""
        weed, master = self.programs / "weed", f"{ADDRESS}:{self.MASTER}"
        if self.certificate:
            (self.folder / "security.toml").write_text(self.security(self.certificate))

        def serve(role: str, port: int, *options: str) -> None:
            (self.folder / str(port)).mkdir()
            self.spawn(f"{role}{port}", [weed, role, f"-ip={ADDRESS}", f"-port={port}", *options])

        replication = f"-defaultReplication=00{len(self.VOLUMES) - 1}"
        serve("master", self.MASTER, f"-mdir={self.MASTER}", "-peers=none", "-telemetry=false", replication)
        self.wait_for("the master", lambda: '"IsLeader":true' in (self.fetch(self.MASTER, "/cluster/status") or ""))
        for port in self.VOLUMES:
            serve("volume", port, f"-dir={port}", f"-master={master}", "-max=32")
        filer = [f"-defaultStoreDir={self.FILER}", f"-master={master}", f"-localSocket={self.folder}/filer.sock"]
        serve("filer", self.FILER, *filer, *s3)

    def has_all_volume_servers(self) -> bool:
        status = self.fetch(self.MASTER, "/dir/status") or ""
        return all(f"{ADDRESS}:{port}" in status for port in self.VOLUMES)

    @staticmethod
    def security(certificate: Certificate) -> str:
        """TLS for gRPC and for HTTP between all its servers."""
        pair = f'cert = "{certificate.cert}"\nkey = "{certificate.key}"\n'
        ca = f'ca = "{certificate.ca}"\n'
        sections = [f"[grpc]\n{ca}", f"[https.client]\nenabled = true\n{pair}{ca}"]
        sections += [f"[grpc.{role}]\n{pair}" for role in ("master", "volume", "filer", "s3", "client")]
        sections += [f"[https.{role}]\n{pair}" for role in ("master", "volume", "filer")]
        return "\n".join(sections)

    def version(self) -> str:
        found = re.search(r"\d+\.\d+", output([self.programs / "weed", "version"], self.env))
        return found.group() if found else "of unknown version"


def settings() -> dict[str, str]:
    """The variables of the environment that change how our servers work."""
    of_scripts = ("DFS_BIN_DIR", "DFS_DATA_DIR", "DFS_BUILD_CACHE", "DFS_BUILD_COMMIT")
    return {name: value for name, value in os.environ.items() if name.startswith("DFS_") and name not in of_scripts}


class Distribute(System):
    """Three metadata servers, three chunk servers and a gateway, as on three machines.

    The gateway shares a Unix socket with one chunk server. All other connections between them have TLS.
    """

    MEMBERS = 3

    def __init__(self, name: str, programs: Path, folder: Path, certificate: Certificate | None, current: bool) -> None:
        """Only the `current` programs get the settings of the environment."""
        super().__init__(name, programs, folder, certificate)
        self.cluster = self.folder / "cluster"
        self.env["DFSCTL_CONFIG"] = str(self.cluster / "dfsctl.toml")
        if current:
            self.env |= settings()

    def dfsctl(self, *arguments: Argument) -> str:
        return output([self.programs / "dfsctl", *arguments], self.env)

    def start(self) -> list[Target]:
        counts = ["--metadata", str(self.MEMBERS), "--gateways", "1"]
        self.dfsctl("dev", "up", "--detach", *counts, "--data-dir", self.cluster)
        lines = (self.cluster / "s3.env").read_text()
        sockets = self.socket_dir()
        lines += f"export BENCH_LOCAL_SHARE={len(list(sockets.glob('*.sock'))) / 3 if sockets else 0}\n"
        if not self.certificate:
            if sockets:
                self.env["DFS_SOCKET_DIR"] = str(sockets)
            lines = re.sub(r"https://[0-9.:]+", f"http://{self.start_plain_gateway()}", lines)
        self.dfsctl("bucket", "create", "bench", "--copies", "3")
        copies = self.folder / f"{self.name}.env"
        copies.write_text(lines)
        self.dfsctl("bucket", "create", "coded", "--erasure", "2+1")
        coded = self.folder / f"{self.name} 2+1.env"
        coded.write_text(f"{lines}export BENCH_BUCKET=coded\nexport BENCH_OVERHEAD=1.5\nexport BENCH_DATA_SHARDS=2\n")
        return [Target(copies, self.pids()), Target(coded, self.pids(), large_only=True)]

    def socket_dir(self) -> Path | None:
        """The folder that `dev up` gave to its gateway and the first chunk server. Programs of 0.9 have none."""
        if "DFS_SOCKET_DIR" in self.env:
            return Path(self.env["DFS_SOCKET_DIR"]) if self.env["DFS_SOCKET_DIR"] else None
        if "--socket-dir" not in output([self.programs / "gateway", "--help"], self.env):
            return None
        folder = self.cluster / "sockets/1"
        if len(list(folder.glob("*.sock"))) != 1:
            raise BenchError(f"{folder} should have one socket: set TMPDIR to a shorter path")
        return folder

    def start_plain_gateway(self) -> str:
        """Returns its address. The gateway of `dev up` has TLS, and stays idle."""
        config = (self.cluster / "dfsctl.toml").read_text()
        metadata = re.findall(r'"([^"]+)"', re.findall(r"^metadata = \[(.*)\]$", config, re.MULTILINE)[0])
        command: list[Argument] = [self.programs / "gateway", "--id", "g1", "--metadata", ",".join(metadata)]
        command += ["--plain-http", "--s3-listen", "127.0.0.1:0", "--web-listen", "127.0.0.1:0"]
        command += ["--ca", self.cluster / "ca.pem", "--cert", self.cluster / "g1/cert.pem"]
        log = self.spawn("gateway", [*command, "--key", self.cluster / "g1/key.pem"])
        serving = re.compile(r'"s3":"([^"]+)"')
        self.wait_for("the gateway", lambda: serving.search(log.read_text()))
        return str(serving.findall(log.read_text())[0])

    def detached(self) -> dict[int, str]:
        """The servers of `dev up`: their names by process id."""
        file = self.cluster / "cluster.json"
        processes = json.loads(file.read_text())["processes"] if file.exists() else []
        return {process["pid"]: process["id"] for process in processes}

    def pids(self) -> list[int]:
        return super().pids() + list(self.detached())

    def process_names(self) -> dict[int, str]:
        leader = leader_of(self.programs, self.cluster)
        followers = sorted({"m1", "m2", "m3"} - {leader})
        roles = {"g1": "gateway", leader: "leader"} | {name: f"follower {n}" for n, name in enumerate(followers, 1)}
        names = {pid: roles.get(name, name) for pid, name in self.detached().items()}
        return names | dict.fromkeys(super().pids(), "gateway")

    def stop(self) -> None:
        super().stop()
        self.reap(self.detached())

    def version(self) -> str:
        return self.dfsctl("--version").split()[1]
