"""The systems of the mode `one-disk`: `dfsctl serve`, `minio server` and `weed server`, each with one folder.

Clients reach all of them over TLS, and all encrypt at rest.
"""

import contextlib
import http.client
import subprocess
from pathlib import Path

from results import MINIO, MINIO_MD5, SEAWEEDFS
from s3 import S3, read_env
from servers import ADDRESS, Argument, Certificate, MinIO, MinIOWithMD5, SeaweedFS, System, Target, output, settings


class Serve(System):
    # The names that the table of CPU times has for the servers of a cluster.
    ROLES = (("gateway", "gateway"), ("metadata-server", "leader"), ("chunk-server", "n1"))

    def __init__(self, name: str, programs: Path, folder: Path, certificate: Certificate | None, current: bool) -> None:
        """Only the `current` programs get the settings of the environment."""
        super().__init__(name, programs, folder, certificate)
        self.port = 9100 if current else 9200
        self.env |= {"MINIO_ROOT_USER": self.access_key, "MINIO_ROOT_PASSWORD": self.secret_key}
        if current:
            self.env |= settings()

    def start(self) -> list[Target]:
        ports = ["--s3-port", str(self.port), "--web-port", str(self.port + 1), "--console-port", str(self.port + 2)]
        self.spawn("serve", [self.programs / "dfsctl", "serve", *ports, *self.folders()])
        lines = {
            "AWS_ENDPOINT_URL": f"https://127.0.0.1:{self.port}",
            "AWS_REGION": "us-east-1",
            "AWS_ACCESS_KEY_ID": self.access_key,
            "AWS_SECRET_ACCESS_KEY": self.secret_key,
            "AWS_CA_BUNDLE": str(self.home() / "ca.pem"),
            "BENCH_OVERHEAD": "1",
            "BENCH_LOCAL_SHARE": "1",
        }
        file = self.folder / f"{self.name}.env"
        file.write_text("".join(f"export {name}={value}\n" for name, value in lines.items()))
        self.wait_for("the bucket", lambda: makes_bucket(file))
        return [Target(file, self.pids())]

    def folders(self) -> list[Argument]:
        return ["data"]

    def home(self) -> Path:
        """Where ca.pem and dfsctl.toml will be."""
        return self.folder / "data/metadata"

    def servers(self) -> dict[int, str]:
        """The children of `dfsctl serve`: their programs by process id."""
        found = {}
        for file in Path("/proc").glob("[0-9]*/status"):
            with contextlib.suppress(OSError):
                status = dict(line.split(":\t", 1) for line in file.read_text().splitlines() if ":\t" in line)
                if int(status["PPid"]) in super().pids():
                    found[int(file.parent.name)] = status["Name"]
        return found

    def pids(self) -> list[int]:
        return super().pids() + list(self.servers())

    def process_names(self) -> dict[int, str]:
        return {pid: dict(self.ROLES)[program] for pid, program in self.servers().items()}

    def stop(self) -> None:
        servers = self.servers()
        super().stop()
        self.reap(servers)

    def version(self) -> str:
        return output([self.programs / "dfsctl", "--version"], self.env).split()[1]


def can_serve(programs: Path) -> bool:
    return subprocess.run([programs / "dfsctl", "serve", "--help"], capture_output=True, check=False).returncode == 0


def makes_bucket(env_file: Path) -> bool:
    try:
        with contextlib.closing(S3(read_env(env_file))) as client:
            return client.send("PUT", "/bench").status in (200, 409)
    except (OSError, http.client.HTTPException):
        return False


class MinIOServer(MinIO):
    PORTS: tuple[int, ...] = (9001,)

    def drives(self) -> list[str]:
        return [str(self.folder / "drive")]

    def has_all_drives(self, port: int) -> bool:
        return self.fetch(port, "/minio/health/cluster") is not None


class MinIOServerWithMD5(MinIOServer, MinIOWithMD5):
    PORTS: tuple[int, ...] = (9011,)


class WeedServer(SeaweedFS):
    """Master, volume server, filer and S3 in one process. They speak to each other without TLS."""

    VOLUMES: tuple[int, ...] = (8081,)

    def launch(self, s3: list[str]) -> None:
        (self.folder / "data").mkdir()
        master = [f"-master.port={self.MASTER}", "-master.peers=none", "-master.telemetry=false"]
        volume = [f"-volume.port={self.VOLUMES[0]}", "-volume.max=32"]
        filer = ["-filer", f"-filer.port={self.FILER}", f"-filer.localSocket={self.folder}/filer.sock"]
        weed = self.programs / "weed"
        self.spawn("server", [weed, "server", f"-ip={ADDRESS}", "-dir=data", *master, *volume, *filer, *s3])

    def url(self, port: int) -> str:
        return f"{'https' if port == self.S3 else 'http'}://{ADDRESS}:{port}"


PEERS: dict[str, type[System]] = {MINIO: MinIOServer, MINIO_MD5: MinIOServerWithMD5, SEAWEEDFS: WeedServer}
