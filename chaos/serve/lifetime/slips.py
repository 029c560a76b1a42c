"""What goes wrong, and what the owner of the machine does to it. Each slip says when it is possible, and how likely."""

import json
import os
import shutil
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from helpers import run

from . import redundancy
from .client import Client
from .disks import Disk
from .journal import BrokenPromise, attempt, note, within
from .model import Holdings
from .operator import Operator
from .peers import Peer, must_work
from .server import BUCKET
from .workload import put_new
from .world import Backup, World

DAY = 86_400


@dataclass
class Incident:
    world: World
    operator: Operator
    # The metadata may be older afterwards.
    goes_back: bool = False
    # The backup that the operator has chosen, although a newer one may be there.
    restored: Backup | None = None


Slip = Callable[[Incident], None]
SLIPS: list[tuple[Slip, Callable[[World], float]]] = []


def slip(weight: Callable[[World], float]) -> Callable[[Slip], Slip]:
    def register(function: Slip) -> Slip:
        SLIPS.append((function, weight))
        return function

    return register


def draw_slip(world: World) -> Slip:
    drawn = world.slips.choices([one for one, _ in SLIPS], [weight(world) for _, weight in SLIPS])[0]
    world.has_just_grown = drawn in (add_disks, add_metadata_disk, grow)
    return drawn


def disks(world: World) -> int:
    return len(world.bays.disks)


def data_disks(world: World) -> int:
    return len(world.bays.for_data())


def any_bay(world: World) -> str:
    return world.slips.choice(sorted(world.bays.disks))


def halt(world: World) -> None:
    if world.server.runs():
        is_killed = world.slips.random() < 0.3
        note("kill -9" if is_killed else "stop")
        world.server.kill() if is_killed else world.server.stop()
        world.look_at_backups()


def lose(incident: Incident, bay: str, successor: Disk) -> None:
    incident.world.bays.exchange(bay, successor).destroy()
    incident.operator.unsound_disks.append(successor)


def copy_disks(world: World) -> None:
    note(f"copy {len(world.copies) + 1} of all disks")
    with world.server.frozen():
        world.look_at_backups()
        world.copies.append({bay: disk.clone() for bay, disk in world.bays.disks.items()})


def back_up(world: World) -> None:
    name, listed = f"backup-{len(world.backups) + 1}", world.client.listing() or frozenset()
    kit = Path(shutil.copytree(kit_of(world), f"{name}-kit")).absolute()
    if world.slips.random() < 0.4:
        note(f"{name}, with content")
        backup = Backup(world.offsite.source(name), Holdings(backup=listed, chunks=listed), kit)
        with world.offsite.running():
            must_work("cluster", "backup", "--content", *backup.source)
    else:
        note(name)
        backup = Backup([str(Path(name).absolute())], Holdings(backup=listed), kit)
        must_work("cluster", "backup", *backup.source)
    world.backups.append(backup)


def kit_of(world: World) -> Path:
    return Path(world.options[1]) if world.options else world.settings() / "recovery-kit"


@slip(lambda world: bool(world.copies) * (20 if world.has_just_grown else 5))
def put_back(incident: Incident) -> None:
    world, draw = incident.world, incident.world.slips
    number = draw.randrange(len(world.copies))
    copy = world.copies[number]
    bays = [bay for bay in sorted(copy) if draw.random() < (0.8 if bay == min(copy) else 0.4)] or [max(copy)]
    halt(world)
    note(f"put back {' '.join(bays)} of copy {number + 1}")
    incident.goes_back = True
    for bay in bays:
        lose(incident, bay, copy[bay].clone())
    if disks(world) > 2 and draw.random() < 0.2:
        pull(incident)


@slip(lambda world: 1.5 * (disks(world) > 1))
def pull(incident: Incident) -> None:
    world = incident.world
    if world.slips.random() < 0.5:
        halt(world)
    note(f"pull {(bay := any_bay(world))}")
    world.bays.pull(bay)
    time.sleep(3 * world.server.runs())


@slip(lambda world: 2.5 * (disks(world) > 1 or bool(world.peers)))
def replace(incident: Incident) -> None:
    world, draw = incident.world, incident.world.slips
    count = 2 if disks(world) > 2 and draw.random() < 0.25 else 1
    if disks(world) > 4:
        # Up to one more than the default code survives.
        count = draw.choice([1, 2, 2, 3])
    bays = draw.sample(sorted(world.bays.disks), count)
    if draw.random() < 0.5 or disks(world) < 3:
        halt(world)
    if draw.random() < 0.5 and not world.server.runs():
        copy_disks(world)
    note(f"{' and '.join(bays)}: dead, and replaced")
    has_member = world.peers or any(disk.has_member() for bay, disk in world.bays.disks.items() if bay not in bays)
    incident.goes_back = disks(world) - len(bays) < 2 or not has_member
    for bay in bays:
        lose(incident, bay, Disk())
    if len(bays) == disks(world):
        return found_another_server(incident)
    time.sleep(3 * world.server.runs())


def found_another_server(incident: Incident) -> None:
    """No disk of the first machine is left, so `serve` can only say what it does."""
    world = incident.world
    incident.operator.start()
    if "new, empty server" not in world.server.said():
        raise BrokenPromise("serve has founded an empty server in place of the first machine, without a word")
    world.is_machine_lost = True
    world.client = Client(world.peers[0].host, Path("first-ca.pem").absolute())


def may_add_disks(world: World) -> bool:
    return not world.peers and data_disks(world) < world.shape.max_data_disks


@slip(lambda world: {1: 5, 2: 3}.get(data_disks(world), 1) * may_add_disks(world))
def add_disks(incident: Incident) -> None:
    world = incident.world
    halt(world)
    count = min(world.slips.choice([1, 2, 2]), world.shape.max_data_disks - data_disks(world))
    note(f"add {' '.join(world.bays.add() for _ in range(count))}")


@slip(lambda world: 0.7 * (disks(world) > 1))
def reorder(incident: Incident) -> None:
    bays, draw = incident.world.bays, incident.world.slips
    halt(incident.world)
    order = draw.sample(sorted(bays.disks), len(bays.disks))
    bays.disks = {bay: bays.disks[bay] for bay in order}
    note(f"name the disks as {' '.join(order)}")
    if draw.random() < 0.5:
        one, other = order[:2]
        note(f"{one} and {other} change their mount points")
        bays.exchange(one, bays.exchange(other, bays.disks[one]))
        for copy in incident.world.copies:
            moved = {{one: other, other: one}.get(bay, bay): disk for bay, disk in copy.items()}
            copy.clear()
            copy.update(moved)


@slip(lambda world: 1)
def fill(incident: Incident) -> None:
    world = incident.world
    note(f"fill {(bay := any_bay(world))}")
    world.bays.disks[bay].fill()
    put_new(world, 4)
    time.sleep(2)
    if world.slips.random() < 0.5:
        halt(world)


@slip(lambda world: 2)
def mount_foreign_disk(incident: Incident) -> None:
    world = incident.world
    foreign, bay = world.offsite.copy_of_disk(), any_bay(world)
    before = foreign.fingerprints()
    note(f"mount another server's disk over {bay}")
    run("mount", "--bind", foreign.root, world.bays.path(bay))
    time.sleep(world.slips.choice([3, 6]))
    run("umount", "-l", world.bays.path(bay))
    if changed := sorted({name for name, _ in before ^ foreign.fingerprints()}):
        raise BrokenPromise(f"serve has changed another server's disk: {', '.join(changed[:4])}")
    foreign.destroy()
    if world.slips.random() < 0.5:
        halt(world)


@slip(lambda world: 2)
def flip_byte(incident: Incident) -> None:
    world = incident.world
    halt(world)
    bay = any_bay(world)
    part = world.slips.choice(["chunks", "member", "backup", "settings"][: 4 if disks(world) > 1 else 2])
    if where := world.bays.disks[bay].flip_byte(part, world.details):
        note(f"flip {where} on {bay}")
        incident.operator.unsound_disks.append(world.bays.disks[bay])
        incident.goes_back = part == "member"


@slip(lambda world: (2 + (disks(world) == 2)) * (not world.peers))
def add_key(incident: Incident) -> None:
    world, draw = incident.world, incident.world.slips
    folders = [path / "metadata" for path in sorted(world.bays.paths())]
    folders = [kit_of(world)] if world.options else draw.choice([folders, folders, [draw.choice(folders)]])
    if draw.random() < 0.4:
        halt(world)
    for folder in folders:
        incident.operator.run(f"dfsctl key add {folder}/master.key")
    if not world.server.runs():
        incident.operator.start()
    within(12, lambda: attempt("dfsctl", "key", "rotate").returncode == 0, pause=1)
    note(f"rotate to generation {world.ask('key status').get('generation')}")
    world.observe()
    halt(world)


@slip(lambda world: 1.2 * (not world.peers))
def move_clock(incident: Incident) -> None:
    world, server = incident.world, incident.world.server
    halt(world)
    days, is_at_boot = world.slips.choice([-400, -1, 1, 400]), world.slips.random() < 0.7
    note(f"the clock is {days:+} days off, {'from the boot' if is_at_boot else 'for a while'}")
    server.set_clock(days * DAY * is_at_boot)
    server.start(*world.arguments(), has_own_clock=True)
    within(15, lambda: server.is_ready() or not server.runs())
    server.set_clock(days * DAY)
    time.sleep(3)
    note("the clock is set")
    server.set_clock(0)
    time.sleep(1)


@slip(lambda world: 1)
def kill(incident: Incident) -> None:
    world = incident.world
    if world.slips.random() < 0.5:
        note("kill -9")
        return world.server.kill()
    victim = world.details.choice(world.server.pids())
    note(f"kill -9 {Path(f'/proc/{victim}/comm').read_text().strip()}")
    os.kill(victim, signal.SIGKILL)
    time.sleep(1)


@slip(lambda world: 3 * bool(world.backups) * (not world.peers))
def restore_in_place(incident: Incident) -> None:
    """The disks with the metadata die, and the operator takes any backup of which the other disks have the keys."""
    world = incident.world
    backup = world.slips.choice(world.backups)
    dead = [bay for bay, disk in world.bays.disks.items() if disk.has_member()]
    keys = set((kit_of(world) / "master.key").read_text().split())
    if len(dead) == disks(world) or not set((backup.kit / "master.key").read_text().split()) <= keys:
        return restore_on_new_disks(incident, backup)
    halt(world)
    note(f"{' '.join(dead)}: dead, and replaced")
    for bay in dead:
        lose(incident, bay, Disk())
    incident.goes_back, incident.restored = True, backup
    incident.operator.restore(backup.source)


@slip(lambda world: bool(world.backups) * (10 if world.peers else 0.7))
def lose_machine(incident: Incident) -> None:
    restore_on_new_disks(incident, incident.world.slips.choice(incident.world.backups))


def restore_on_new_disks(incident: Incident, backup: Backup) -> None:
    world = incident.world
    note("the machine is lost, and another takes its address")
    world.server.kill()
    counts = data_disks(world), len(world.bays.for_metadata)
    for bay in list(world.bays.disks):
        world.bays.remove(bay).destroy()
    world.bays.add_all(*counts)
    world.copies.clear()
    shutil.rmtree(os.environ["HOME"], ignore_errors=True)
    world.options = ["--kit", str(shutil.copytree(backup.kit, Path(f"kit-{time.monotonic_ns()}").absolute()))]
    incident.operator.unsound_disks += world.bays.disks.values()
    if not world.peers:
        incident.goes_back, incident.restored = True, backup
        return incident.operator.restore(backup.source)
    if incident.operator.try_restore(backup.source)[0]:
        world.server.start(*world.arguments())
    world.is_machine_lost = True
    world.client = Client(world.peers[0].host, Path("first-ca.pem").absolute())


@slip(lambda world: (not world.peers) * (4 if world.backups else 1.5))
def grow(incident: Incident) -> None:
    world = incident.world
    note("two machines join")
    world.peers = [Peer("second", 2), Peer("third", 3)]
    fingerprints = [peer.begin_join() for peer in world.peers]
    must_work("cluster", "approve", *fingerprints, "--master-key-file", kit_of(world) / "master.key")
    for peer in world.peers:
        peer.end_join()
    if "cannot place the erasure code" in world.peers[-1].warnings:
        incident.operator.heed_advice_on_bucket(world.peers[-1].warnings)


@slip(lambda world: 4 * (world.shape.is_full and not world.peers))
def set_default(incident: Incident) -> None:
    """Up or down. The owner then converts the bucket as the command says, and may stop the server meanwhile."""
    world, before = incident.world, redundancy.of_bucket()
    chosen = world.slips.choice(redundancy.choices(data_disks(world)))
    code, said = incident.operator.run(f"dfsctl cluster default-redundancy {chosen}")
    if code != 0:
        raise BrokenPromise(f"{data_disks(world)} disks cannot have the default {chosen}: {said}")
    name = f"new-{world.ledger.contents}"
    must_work("bucket", "create", name)
    found = redundancy.of_bucket(), redundancy.of_bucket(name)
    must_work("bucket", "rm", name)
    if found != (before, chosen):
        raise BrokenPromise(f"{BUCKET} had {before}. After the default {chosen}, it and a new bucket have {found}")
    incident.operator.heed_advice_on_bucket(said)
    if redundancy.of_bucket() != chosen:
        raise BrokenPromise(f"the advice does not give {BUCKET} the default {chosen}: {said}")
    if world.slips.random() < 0.5:
        time.sleep(world.details.random())
        halt(world)


@slip(lambda world: 1.5 * (world.shape.is_full and not world.peers and len(world.bays.for_metadata) < 2))
def add_metadata_disk(incident: Incident) -> None:
    world = incident.world
    halt(world)
    note(f"add the metadata disk {(bay := world.bays.add(is_for_metadata=True))}")
    incident.operator.start()

    def have_members_moved() -> bool:
        members = world.ask("cluster members ls").get("members", [])
        is_there = any(member["name"] in world.bays.disks[bay].servers() for member in members)
        return is_there and len(members) in (1, 3) and all(member["voter"] for member in members)

    if not within(90, have_members_moved, pause=0.5):
        raise BrokenPromise(f"the metadata does not move to {bay}: {json.dumps(world.ask('cluster members ls'))}")


@slip(lambda world: bool(world.bays.for_metadata))
def forget_metadata_disk(incident: Incident) -> None:
    world = incident.world
    halt(world)
    note(f"leave out --metadata-disk {(bay := world.slips.choice(sorted(world.bays.for_metadata)))}")
    world.bays.forgotten.add(bay)
    incident.operator.start()
    if world.bays.forgotten:
        raise BrokenPromise(f"serve has started without its metadata disk {bay}, which is mounted")
