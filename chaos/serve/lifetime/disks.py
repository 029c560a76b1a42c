"""Disks, and the bays in which they are mounted. Each is a tmpfs, which is a device and ends with the namespace."""

import dataclasses
import hashlib
import itertools
import json
import os
import random
import string
from contextlib import suppress
from pathlib import Path

from helpers import run

from .model import Holdings, Ledger

NUMBERS = itertools.count(1)
FILLER = "filler"


class Disk:
    def __init__(self) -> None:
        self.root = Path(f"disks/{next(NUMBERS)}").absolute()
        self.root.mkdir(parents=True)
        run("mount", "-t", "tmpfs", "-o", "size=400M,mode=755", "none", self.root)
        self.has = Holdings()
        self.known_backup = ""
        self.is_member_damaged = False

    @property
    def backup_dir(self) -> Path:
        return self.root / "metadata/backup"

    def clone(self) -> "Disk":
        copy = Disk()
        run("cp", "-a", "--sparse=always", f"{self.root}/.", copy.root)
        copy.has, copy.known_backup = dataclasses.replace(self.has), self.known_backup
        copy.is_member_damaged = self.is_member_damaged
        return copy

    def destroy(self) -> None:
        run("umount", "-l", self.root)

    def look_at_backup(self, ledger: Ledger) -> None:
        file = self.backup_dir / "backup.json"
        text = file.read_text(errors="replace") if file.exists() else ""
        if text != self.known_backup:
            self.known_backup, self.has.backup = text, frozenset()
            with suppress(ValueError, KeyError):
                self.has.backup = ledger.as_of(json.loads(text)["position"])

    def servers(self) -> list[str]:
        """The names of its chunk server and its member."""
        try:
            label = json.loads((self.root / "metadata/serve.json").read_text())
            member = label["manifest"]["disks"][str(label["disk"])]["member"]
        except (OSError, ValueError, KeyError):
            return []
        return [f"main-disk{label['disk']}"] + ([member["name"]] if member else [])

    def has_member(self) -> bool:
        return (self.root / "metadata/member").exists()

    def fill(self) -> None:
        run("dd", "if=/dev/zero", f"of={self.root / FILLER}", "bs=1M", code=1)

    def free(self) -> bool:
        """Whether it was full."""
        was_full = (self.root / FILLER).exists()
        (self.root / FILLER).unlink(missing_ok=True)
        return was_full

    def files(self) -> list[Path]:
        return sorted(path for path in self.root.rglob("*") if path.is_file() and not path.is_symlink())

    def fingerprints(self) -> set[tuple[str, str]]:
        return {(str(p.relative_to(self.root)), hashlib.sha256(p.read_bytes()).hexdigest()) for p in self.files()}

    def flip_byte(self, part: str, draw: random.Random) -> str | None:
        """In a file of this part, among its bytes that are in use. The part no longer counts as a copy of anything."""
        chosen = [path for path in self.files() if part_of(path.relative_to(self.root)) == part]
        chosen = [path for path in chosen if path.read_bytes().strip(b"\0")]
        if not chosen:
            return None
        path = draw.choice(chosen)
        data = path.read_bytes().rstrip(b"\0")
        offset = draw.randrange(len(data))
        with path.open("r+b") as file:
            os.pwrite(file.fileno(), bytes([data[offset] ^ 1 << draw.randrange(8)]), offset)
        if part != "settings":
            setattr(self.has, part, frozenset())
        if part == "chunks":
            self.has.shards = frozenset()
        self.is_member_damaged |= part == "member"
        return f"byte {offset} of {path.relative_to(self.root)}"


def part_of(path: Path) -> str:
    if path.parts[0] != "metadata":
        return "chunks"
    return path.parts[1] if path.parts[1] in ("member", "backup") else "settings"


class Bays:
    """The folders that the operator names to `serve`, in their order."""

    def __init__(self) -> None:
        self.disks: dict[str, Disk] = {}
        self.pulled: set[str] = set()
        # Those that are named with --metadata-disk, and those of them that the operator leaves out by mistake.
        self.for_metadata: set[str] = set()
        self.forgotten: set[str] = set()
        self.letters = ("z" * turn + letter for turn in itertools.count() for letter in string.ascii_lowercase)

    @staticmethod
    def path(bay: str) -> Path:
        return Path("mnt", bay).absolute()

    def paths(self) -> list[Path]:
        return [self.path(bay) for bay in self.disks]

    def for_data(self) -> list[str]:
        return [bay for bay in self.disks if bay not in self.for_metadata]

    def arguments(self) -> list[str]:
        options = [f"--metadata-disk={self.path(bay)}" for bay in sorted(self.for_metadata - self.forgotten)]
        return [str(self.path(bay)) for bay in self.for_data()] + options

    def add_all(self, data_disks: int, metadata_disks: int) -> None:
        """Metadata disks get the first letters, because slips prefer the first disk."""
        for is_for_metadata in [True] * metadata_disks + [False] * data_disks:
            self.add(is_for_metadata)

    def add(self, is_for_metadata: bool = False) -> str:
        bay = next(self.letters)
        if is_for_metadata:
            self.for_metadata.add(bay)
        self.path(bay).mkdir(parents=True)
        self.disks[bay] = Disk()
        self.mount(bay)
        return bay

    def mount(self, bay: str) -> None:
        run("mount", "--bind", self.disks[bay].root, self.path(bay))
        self.pulled.discard(bay)

    def pull(self, bay: str) -> None:
        if bay not in self.pulled:
            run("umount", "-l", self.path(bay))
        self.pulled.add(bay)

    def free(self) -> bool:
        """Whether a disk was full."""
        return any([disk.free() for disk in self.disks.values()])

    def exchange(self, bay: str, disk: Disk) -> Disk:
        """Returns the former disk."""
        self.pull(bay)
        former, self.disks[bay] = self.disks[bay], disk
        self.mount(bay)
        return former

    def remove(self, bay: str) -> Disk:
        self.pull(bay)
        self.pulled.remove(bay)
        self.for_metadata.discard(bay)
        return self.disks.pop(bay)
