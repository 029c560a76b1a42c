"""What was acknowledged, and which disk or backup has what of it.

Each content has a size of its own, from which its bytes follow. So a listing says which content a file has.
"""

import random
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

INLINE_BYTES = 16 << 10
# A smaller chunk gets replicas in a coded bucket too.
CODED_BYTES = 1 << 20
SYNCED = "synced/"


class File(NamedTuple):
    key: str
    size: int

    @property
    def is_inline(self) -> bool:
        return self.size <= INLINE_BYTES


Files = frozenset[File]


class Shard(NamedTuple):
    file: File
    # As in "4+2".
    code: str
    number: int


def content(size: int) -> bytes:
    return random.Random(size).randbytes(size)


def names(files: Iterable[File]) -> str:
    keys = sorted(file.key for file in files)
    return ", ".join(keys[:6]) + (f" and {len(keys) - 6} more" if len(keys) > 6 else "")


@dataclass
class Holdings:
    """What a disk or a backup has for certain. It may have more."""

    member: Files = frozenset()
    backup: Files = frozenset()
    chunks: Files = frozenset()
    shards: frozenset[Shard] = frozenset()


def decodable(media: list[Holdings]) -> set[File]:
    """Those of which these media have k different shards of one code. A disk and its clone may have the same one."""
    counts = Counter((shard.file, shard.code) for shard in {shard for one in media for shard in one.shards})
    return {file for (file, code), count in counts.items() if count >= int(code.partition("+")[0])}


def surviving(files: Iterable[File], media: list[Holdings]) -> set[File]:
    """Those of which these media have a record, and the bytes."""
    recorded = {file for file in files if any(file in one.member or file in one.backup for one in media)}
    stored = decodable(media).union(*(one.chunks for one in media))
    return {file for file in recorded if file.is_inline or file in stored}


@dataclass
class Ledger:
    # What must be readable.
    owed: set[File] = field(default_factory=set)
    # What was acknowledged after a slip, and before the operator had dealt with it.
    hasty: set[File] = field(default_factory=set)
    # What was deleted or replaced, and must stay so unless the metadata goes back in time.
    gone: set[File] = field(default_factory=set)
    # Positions of the present history, each with the files that it had.
    timeline: list[tuple[int, Files]] = field(default_factory=list)
    contents: int = 0

    def new_size(self, is_inline: bool, is_large: bool) -> int:
        self.contents += 1
        return self.contents + (100 if is_inline else CODED_BYTES if is_large else 40_000)

    def ended(self, key: str, is_acknowledged: bool) -> None:
        """A delete or an overwrite. One that has failed may have happened all the same."""
        former = {file for file in self.owed if file.key == key}
        self.owed -= former
        if is_acknowledged:
            self.gone |= former

    def as_of(self, position: int) -> Files:
        return next((files for seen, files in reversed(self.timeline) if seen <= position), frozenset())
