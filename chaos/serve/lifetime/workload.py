"""What users do between the slips."""

from .journal import BrokenPromise, note, within
from .model import SYNCED, File, names
from .world import World

SYNC_SECONDS = 8


def new_file(world: World, folder: str = "", key: str = "") -> File:
    drawn = world.work.random()
    size = world.ledger.new_size(is_inline=drawn < 0.35, is_large=drawn > 0.6 and world.shape.is_full)
    return File(key or f"{folder}f{world.ledger.contents}", size)


def put_new(world: World, count: int) -> set[File]:
    """Returns those that are acknowledged. It ends at the first that is not."""
    acknowledged = set()
    for file in [new_file(world) for _ in range(count)]:
        if not world.client.put(file):
            break
        acknowledged.add(file)
    world.ledger.owed |= acknowledged
    return acknowledged


def work(world: World) -> None:
    """On a server that says it is healthy."""
    ledger, draw = world.ledger, world.work
    former = sorted(ledger.owed)
    if not within(40, lambda: len(put_new(world, 2)) == 2, pause=1):
        raise BrokenPromise(f"a healthy server takes no puts: {world.client.last_error}")
    put_new(world, draw.randint(0, 3))
    for file in draw.sample(former, min(len(former) // 4, 2)):
        if draw.random() < 0.5:
            ledger.ended(file.key, world.client.delete(file.key))
        else:
            replacement = new_file(world, key=file.key)
            ledger.ended(file.key, is_acknowledged := world.client.put(replacement))
            ledger.owed |= {replacement} if is_acknowledged else set()
    work_in_synced_folder(world)


def work_in_synced_folder(world: World) -> None:
    watcher, draw = world.watcher, world.work
    former = sorted(watcher.local())
    for _ in range(1 if former else 5):
        watcher.write(new_file(world, SYNCED))
    world.client.put(new_file(world, SYNCED))
    if former:
        key, action = draw.choice(former).key, draw.choice(["edit", "edit", "put", "rm", "delete"])
        watcher.release({file for file in {*former, *(world.client.listing() or ())} if file.key == key})
        match action:
            case "edit":
                watcher.write(new_file(world, key=key))
            case "put":
                world.client.put(new_file(world, key=key))
            case "rm":
                watcher.delete(key)
            case "delete":
                world.client.delete(key)

    def difference() -> set[File]:
        watcher.look()
        return watcher.local() ^ {file for file in world.client.listing() or () if file.key.startswith(SYNCED)}

    if not within(SYNC_SECONDS, lambda: not watcher.runs() or not difference(), pause=0.2) or not watcher.runs():
        note(f"the sync is behind with {names(difference())}")
