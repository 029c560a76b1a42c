"""The systems of `make bench-disks`. Each has one folder on each of its disks, and clients reach it over TLS."""

import shutil
from pathlib import Path

from limited_disks import Disk
from one_disk import MinIOServer, Serve
from servers import Argument, Certificate, Distribute, Target, output


class ServeOnDisks(Serve):
    def __init__(
        self, name: str, programs: Path, folder: Path, current: bool, disks: list[Disk], metadata_disk: Disk | None
    ) -> None:
        super().__init__(name, programs, folder, None, current)
        self.data = [disk.path / "data" for disk in disks]
        self.metadata = metadata_disk.path / "data" if metadata_disk else None

    def folders(self) -> list[Argument]:
        return [*self.data, "--metadata-disk", self.metadata] if self.metadata else [*self.data]

    def home(self) -> Path:
        return self.data[0] / "metadata"

    def set_bucket(self, options: list[str]) -> None:
        config = self.home() / "dfsctl.toml"
        output([self.programs / "dfsctl", "--config", config, "bucket", "set", "bench", *options], self.env)


def has_metadata_disks(programs: Path) -> bool:
    return "--metadata-disk" in output([programs / "dfsctl", "serve", "--help"])


class MinIOOnDisks(MinIOServer):
    """One server, with the parity that it chooses for so many drives."""

    def __init__(self, name: str, programs: Path, folder: Path, certificate: Certificate, disks: list[Disk]) -> None:
        super().__init__(name, programs, folder, certificate)
        self.disks = disks

    def drives(self) -> list[str]:
        return [str(disk.path / "data") for disk in self.disks]


class ClusterOnDisks(Distribute):
    """A dev cluster with one chunk server for each disk. Its three members share `metadata_disk`."""

    def __init__(
        self, name: str, programs: Path, folder: Path, current: bool, disks: list[Disk], metadata_disk: Disk
    ) -> None:
        super().__init__(name, programs, folder, None, current)
        self.disks, self.metadata_disk = disks, metadata_disk

    def start(self) -> list[Target]:
        # `dev up` makes a cluster only in an empty folder, so the chunk servers move to their disks afterwards.
        self.bind(self.metadata_disk.path / "data", self.cluster)
        self.dfsctl("dev", "up", "--detach", "--chunk-servers", str(len(self.disks)), "--data-dir", self.cluster)
        self.dfsctl("bucket", "create", "bench", "--copies", "3")
        servers = self.detached()
        self.dfsctl("dev", "down")
        self.reap(servers)
        for number, disk in enumerate(self.disks, 1):
            data = self.cluster / f"n{number}/data"
            shutil.move(data, disk.path)
            self.bind(disk.path / "data", data)
        self.dfsctl("dev", "up", "--detach")
        return [Target(self.cluster / "s3.env", self.pids())]

    @staticmethod
    def bind(folder: Path, mount_point: Path) -> None:
        folder.mkdir(mode=0o700, exist_ok=True)
        mount_point.mkdir()
        output(["mount", "--bind", folder, mount_point])
