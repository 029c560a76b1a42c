"""Another `dfsctl serve`: the target of content backups, and the source of foreign disks."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .disks import Disk
from .journal import within
from .server import BUCKET, Server

PORTS = "--s3-port 9100 --console-port 9101 --web-port 9102".split()


class Offsite:
    def __init__(self) -> None:
        self.disk = Disk()
        variables = {"HOME": str(Path("offsite-home").absolute()), "DFS_BUCKETS": BUCKET}
        self.server = Server("offsite.log", variables | {"DFS_SERVE_HOST": "offsite=localhost"})

    @contextmanager
    def running(self) -> Iterator[None]:
        self.server.start(self.disk.root, *PORTS)
        assert within(90, self.server.is_ready), self.server.said()
        yield
        self.server.stop()

    def source(self, name: str) -> list[str]:
        return [f"s3://{BUCKET}/{name}", "--s3-credentials", str(self.disk.root / "metadata/s3.env")]

    def copy_of_disk(self) -> Disk:
        if not self.disk.files():
            with self.running():
                pass
        return self.disk.clone()
