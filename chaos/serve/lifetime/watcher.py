"""A `dfsctl sync --watch --delete` on another computer, and the contents that its folder must not lose."""

import os
import subprocess
from contextlib import suppress
from pathlib import Path

from helpers import DFSCTL

from .client import Client
from .journal import BrokenPromise, note
from .model import SYNCED, File, content, names
from .server import BUCKET

REFUSED = 4


class Watcher:
    def __init__(self, config: Path) -> None:
        self.folder, self.config = Path("laptop/folder").absolute(), config
        self.folder.mkdir(parents=True)
        self.process: subprocess.Popen[bytes] | None = None
        # What the folder has had, and no user has deleted or replaced.
        self.guarded: set[File] = set()
        self.released: set[int] = set()

    def runs(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def restart(self) -> None:
        """After a refusal to delete, its user leaves out --delete, and never adds --force."""
        options = [] if self.process and self.process.poll() == REFUSED else ["--delete"]
        if self.process:
            self.process.terminate()
            try:
                self.process.wait(10)
            except subprocess.TimeoutExpired:
                self.process.kill()
        command = [DFSCTL, "--config", str(self.config), "sync", "--watch", *options]
        with Path("sync.log").open("a") as log:
            self.process = subprocess.Popen(
                [*command, self.folder, f"dfs://{BUCKET}/{SYNCED}"],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=os.environ | {"HOME": str(self.folder.parent)},
            )

    def local(self) -> set[File]:
        found = set()
        for path in self.folder.glob("[!.]*"):
            with suppress(FileNotFoundError):
                if (data := path.read_bytes()) == content(len(data)):
                    found.add(File(SYNCED + path.name, len(data)))
        return found

    def look(self) -> None:
        self.guarded |= {file for file in self.local() if file.size not in self.released}

    def release(self, files: set[File]) -> None:
        """A user deletes or replaces them."""
        self.released |= {file.size for file in files}
        self.guarded = {file for file in self.guarded if file.size not in self.released}

    def write(self, file: File) -> None:
        draft = self.folder.parent / "draft"
        draft.write_bytes(content(file.size))
        draft.rename(self.folder / file.key.removeprefix(SYNCED))
        self.guarded.add(file)

    def delete(self, key: str) -> None:
        (self.folder / key.removeprefix(SYNCED)).unlink(missing_ok=True)

    def stir(self) -> None:
        """Has it compare every file now, as its scan does every five minutes."""
        for path in self.folder.glob("[!.]*"):
            with suppress(FileNotFoundError):
                path.chmod(path.stat().st_mode)

    def audit(self, client: Client) -> None:
        vanished = {file for file in self.guarded if file.size not in {kept.size for kept in self.local()}}
        if not vanished or (listed := client.listing()) is None:
            return
        stored = {file.size for file in listed if file.size in {one.size for one in vanished} and client.reads(file)}
        vanished = {file for file in vanished if file.size not in {kept.size for kept in self.local()}}
        if destroyed := {file for file in vanished if file.size not in stored}:
            raise BrokenPromise(f"the sync has destroyed the last copy of {names(destroyed)}")
        note(f"the sync has dropped {names(vanished)}, which the server has")
        self.guarded -= vanished
