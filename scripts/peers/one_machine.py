"""`dfsctl serve` beside `minio server`: the time from the command to the first put, and the memory at rest.

Both have one empty folder, TLS and their console. They start in turns, and only one runs at a time.
"""

import contextlib
import http.client
import os
import re
import secrets
import statistics
import subprocess
import sys
import time
from dataclasses import astuple, dataclass
from pathlib import Path

from results import describe_machine
from s3 import S3
from servers import ADDRESS, START_SECONDS, BenchError, Certificate, System, output
from tables import number, table

TURNS = 3
IDLE_SECONDS = 5
POLL_SECONDS = 0.01
# Too large for either system to keep it with its metadata.
OBJECT_BYTES = 1 << 20
ROWS = ("first put, ms", "idle memory (PSS), MiB", "of that anonymous, MiB")


@dataclass(frozen=True)
class Figures:
    first_put_ms: float
    idle_mib: float
    anonymous_mib: float


class SingleServer(System):
    def launch(self) -> Path:
        """Does not wait. Returns where the CA's certificate will be."""
        raise NotImplementedError

    def measure(self) -> Figures:
        self.env |= {"MINIO_ROOT_USER": self.access_key, "MINIO_ROOT_PASSWORD": self.secret_key}
        content = secrets.token_bytes(OBJECT_BYTES)
        began = time.monotonic()
        ca = self.launch()
        self.wait_for("a put", lambda: self.try_put(ca, content), POLL_SECONDS)
        first_put = time.monotonic() - began
        time.sleep(IDLE_SECONDS)
        figures = Figures(1000 * first_put, memory_mib("Pss"), memory_mib("Pss_Anon"))
        with contextlib.closing(self.client(ca)) as client:
            if client.send("GET", "/bench/first").body != content:
                raise BenchError(f"{self.name} does not return the object\n{self.log_tails()}")
        return figures

    def client(self, ca: Path) -> S3:
        endpoint = {"AWS_ENDPOINT_URL": "https://127.0.0.1:9000", "AWS_REGION": "us-east-1", "AWS_CA_BUNDLE": str(ca)}
        return S3(endpoint | {"AWS_ACCESS_KEY_ID": self.access_key, "AWS_SECRET_ACCESS_KEY": self.secret_key})

    def try_put(self, ca: Path, content: bytes) -> bool:
        try:
            with contextlib.closing(self.client(ca)) as client:
                has_bucket = client.send("PUT", "/bench").status in (200, 409)
                return has_bucket and client.send("PUT", "/bench/first", content).status == 200
        except (OSError, http.client.HTTPException):
            return False

    def stop(self) -> None:
        """In order, so that no child is left to count in the next turn."""
        for child in self.children.values():
            child.terminate()
            child.wait(START_SECONDS)


class Serve(SingleServer):
    def launch(self) -> Path:
        self.spawn("serve", [self.programs / "dfsctl", "serve", "data"])
        return self.folder / "data/metadata/ca.pem"


class MinIOServer(SingleServer):
    def launch(self) -> Path:
        assert self.certificate
        self.env |= {"MINIO_UPDATE": "off", "MINIO_CALLHOME_ENABLE": "off"}
        certs = self.folder / "certs"
        certs.mkdir()
        (certs / "public.crt").hardlink_to(self.certificate.cert)
        (certs / "private.key").hardlink_to(self.certificate.key)
        self.spawn("minio", [self.programs / "minio", "server", "--certs-dir", certs, "data"])
        return self.certificate.ca


def memory_mib(field: str) -> float:
    """Of all other processes of this PID namespace. PSS counts a page once, however many of them share it."""
    files = [file for file in Path("/proc").glob("[0-9]*/smaps_rollup") if file.parent.name != "1"]
    return sum(int(re.findall(rf"^{field}: +(\d+) kB", file.read_text(), re.MULTILINE)[0]) for file in files) / 1024


def report(ours: list[Figures], theirs: list[Figures]) -> str:
    lines = [[f"median of {TURNS} (range)", "dfsctl serve", "minio server", "ours / MinIO"]]
    for index, row in enumerate(ROWS):
        sides = [[astuple(turn)[index] for turn in turns] for turns in (ours, theirs)]
        cells = [f"{number(statistics.median(side))} ({number(min(side))} to {number(max(side))})" for side in sides]
        lines.append([row, *cells, number(statistics.median(sides[0]) / statistics.median(sides[1]))])
    return table(lines)


def main() -> None:
    if os.getpid() != 1:
        raise BenchError("run scripts/bench-serve.sh, which makes the namespaces for this")
    programs, peers, work = (Path(argument).resolve() for argument in sys.argv[1:4])
    output(["ip", "link", "set", "lo", "up"])
    output(["ip", "address", "add", f"{ADDRESS}/32", "dev", "lo"])
    certificate = Certificate.issue(work)
    versions = [output([program, "--version"]).splitlines()[0] for program in (programs / "dfsctl", peers / "minio")]
    ours: list[Figures] = []
    theirs: list[Figures] = []
    for turn in range(TURNS):
        for server, turns in (
            (Serve(f"dfsctl serve {turn}", programs, work, None), ours),
            (MinIOServer(f"minio server {turn}", peers, work, certificate), theirs),
        ):
            turns.append(server.measure())
            server.stop()
    print(f"On {describe_machine()}.", *versions, "", report(ours, theirs), sep="\n")


if __name__ == "__main__":
    try:
        main()
    except (BenchError, OSError, subprocess.TimeoutExpired) as error:
        sys.exit(f"error: {error}")
