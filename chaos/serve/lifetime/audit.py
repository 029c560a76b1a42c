"""Compares what the server has with what it owes."""

from .journal import BrokenPromise, within
from .model import File, Files, names
from .operator import lost_versions
from .world import World

PATIENCE = 15


def listing(world: World) -> Files:
    found: list[Files | None] = []
    if not within(PATIENCE * 2, lambda: found.append(world.client.listing()) or found[-1] is not None, pause=0.5):
        raise BrokenPromise(f"the check passes, but S3 does not work: {world.client.last_error}")
    return found[-1] or frozenset()


def unreadable(world: World, files: set[File]) -> set[File]:
    files = set(files)
    within(PATIENCE, lambda: files.intersection_update(world.client.unreadable(files)) or not files, pause=0.5)
    return files


def whereabouts(world: World, file: File) -> str:
    holders = world.bays.disks | {peer.name: peer for peer in world.peers}
    parts = ("member", "backup", "chunks")
    found = [f"{part} of {name}" for name in holders for part in parts if file in getattr(holders[name].has, part)]
    for name, holder in holders.items():
        found += [f"shard {one.number} of {one.code} on {name}" for one in holder.has.shards if one.file == file]
    return ", ".join(found)


def must_have(world: World, files: set[File], state: str) -> None:
    if missing := files - listing(world):
        where = whereabouts(world, min(missing))
        raise BrokenPromise(f"{state}, and lacks {names(missing)}. After the slip {min(missing).key} was in: {where}")
    if lost := unreadable(world, files):
        where = whereabouts(world, min(lost))
        raise BrokenPromise(f"{state}, and cannot read {names(lost)}. After the slip {min(lost).key} was in: {where}")


def must_name_exactly_the_lost(world: World) -> None:
    """The operator has tried those that fsck names."""
    listed = listing(world)
    named = {key for key, _ in lost_versions(world)}
    if hidden := unreadable(world, {file for file in listed if file.key not in named}) & listing(world):
        if hidden := {file for file in hidden if file.key not in {key for key, _ in lost_versions(world)}}:
            raise BrokenPromise(f"{names(hidden)} cannot be read, and fsck does not name them")


def must_not_revive(world: World) -> None:
    if revived := world.ledger.gone & listing(world):
        raise BrokenPromise(f"{names(revived)} came back, although no metadata went back in time")
