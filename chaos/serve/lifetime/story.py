"""One life: episodes of work, a slip, the operator's work and an audit. Each begins and ends with a healthy server."""

import re
import time
from pathlib import Path

from . import audit, redundancy, slips
from .journal import BrokenPromise, DeadEnd, note, within
from .model import SYNCED, File, names, surviving
from .operator import NewerBackup, Operator
from .peers import make_network, must_work
from .promises import Promises
from .server import BUCKET, COLLECTION_SECONDS
from .shape import MANY
from .slips import Incident
from .workload import put_new, work
from .world import Backup, World

EPISODES = 5


class Life:
    def __init__(self, seed: int) -> None:
        self.world = World(seed)
        self.operator, self.promises = Operator(self.world), Promises(self.world)
        # A backup with files that the restored or reverted metadata lacks, and those files.
        self.newer: tuple[Backup, set[File]] | None = None
        self.operator.knows_newer_backup = lambda: bool(self.rescuable())

    def broken_promises(self) -> list[str]:
        """Lives it. A trial that fails does not end the life, because it has run on copies."""
        broken = []
        try:
            self.live()
        except (BrokenPromise, DeadEnd) as error:
            broken.append(str(error))
        self.world.server.kill()
        self.promises.judge(waits=True)
        return broken + self.promises.broken

    def live(self) -> None:
        world = self.world
        make_network()
        world.bays.add_all(world.shape.data_disks, world.shape.metadata_disks)
        note(f"serve {' '.join(world.arguments()).replace(f'{Path.cwd()}/mnt/', '')}")
        self.operator.start()
        world.keep_access()
        must_work("bucket", "set", BUCKET, "--keep", "0")
        if ("--erasure" in (chosen := redundancy.of_bucket())) != (world.shape.data_disks in MANY):
            raise BrokenPromise(f"the first bucket on {world.shape.data_disks} data disks has {chosen}")
        world.watcher.restart()
        self.operator.settle()
        self.operator.after_reading = self.promises.try_new
        for _ in range(EPISODES):
            self.prepare()
            if not self.episode():
                break
        else:
            work(world)
            self.let_time_pass(COLLECTION_SECONDS)
            audit.must_have(world, world.ledger.owed, "the server is at the end of its life")
            world.watcher.audit(world.client)

    def prepare(self) -> None:
        world, draw = self.world, self.world.slips
        work(world)
        makes_copy, makes_backup = draw.random() < (0.3 if world.copies else 0.8), draw.random() < 0.35
        if makes_copy or makes_backup:
            world.observe()
            if makes_copy:
                slips.copy_disks(world)
            if makes_backup:
                slips.back_up(world)
            work(world)
        world.observe()
        world.watcher.audit(world.client)
        self.promises.try_new()
        self.promises.judge(waits=False)

    def episode(self) -> bool:
        """Returns whether the life goes on."""
        world, ledger = self.world, self.world.ledger
        incident, is_hasty = Incident(world, self.operator), world.slips.random() < 0.4
        try:
            slips.draw_slip(world)(incident)
            self.write_off(incident)
            if world.is_machine_lost:
                self.go_on_without_first_machine()
                return False
            if not world.server.is_ready():
                self.operator.start()
            self.promises.try_new()
            if is_hasty:
                ledger.hasty = put_new(world, 2)
                note(f"put at once: {names(ledger.hasty)}")
            if incident.goes_back:
                self.let_time_pass(2)
            self.recover()
        except DeadEnd as error:
            if ledger.owed:
                raise self.left_alone(error) from None
            note(f"no file is left for which a disk has both record and bytes: {error}")
            return False
        self.check(incident)
        return True

    def left_alone(self, error: DeadEnd) -> BrokenPromise:
        owed = self.world.ledger.owed
        missing = owed - (self.world.client.listing() or frozenset())
        return BrokenPromise(f"the operator is left alone, without {len(missing)} of {len(owed)} files: {error}")

    def write_off(self, incident: Incident) -> None:
        """Strikes from the ledger what the slip itself has destroyed."""
        world, ledger = self.world, self.world.ledger
        before, reach = set(ledger.owed), world.in_reach()
        unseen = before - ledger.timeline[-1][1]
        candidates = list(world.backups)
        if backup := incident.restored:
            ledger.owed = surviving(before & backup.has.backup, [*reach, backup.has])
            for bay, disk in world.bays.disks.items():
                candidates.append(Backup([f"{world.bays.path(bay)}/metadata/backup"], disk.has, backup.kit))
        else:
            ledger.owed = surviving(before, reach) | unseen
        if incident.goes_back:
            ledger.timeline.clear()
            ledger.gone.clear()
        # A backup on the shelf keeps its inline files safe, whatever the server does.
        rescues = [(one, surviving(before & one.has.backup, [*reach, one.has])) for one in candidates]
        rescues = [(one, files) for one, files in rescues if files > ledger.owed and not one.has_content]
        rescues = [(one, files) for one, files in rescues if any(not file.is_inline for file in files - ledger.owed)]
        self.newer = max(rescues, key=lambda rescue: len(rescue[1]), default=None)
        if before - ledger.owed:
            note(f"the slip has cost {names(before - ledger.owed)}")

    def rescuable(self) -> set[File]:
        return self.newer[1] - self.world.ledger.owed - audit.listing(self.world) if self.newer else set()

    def recover(self) -> None:
        try:
            self.operator.settle()
        except NewerBackup:
            pass
        if self.newer and self.rescuable():
            backup, files = self.newer
            self.let_time_pass(COLLECTION_SECONDS)
            note(f"a newer backup turns up, with {names(self.rescuable())}")
            self.world.server.stop()
            self.newer, self.world.ledger.owed = None, files
            self.operator.restore(backup.source)
            self.operator.settle()
        self.newer = None

    def let_time_pass(self, seconds: float) -> None:
        for peer in self.world.peers:
            peer.renew()
        time.sleep(seconds)
        self.world.watcher.look()
        self.world.watcher.stir()

    def check(self, incident: Incident) -> None:
        world, ledger, operator = self.world, self.world.ledger, self.operator
        if world.bays.free():
            note("the filler is deleted")
        if operator.unsound_disks:
            world.ask("cluster fsck --verify")
        if incident.goes_back or operator.unsound_disks or ledger.owed - audit.listing(world):
            # A finding may be late.
            self.let_time_pass(COLLECTION_SECONDS if ledger.owed - audit.listing(world) else 1)
            try:
                operator.settle()
            except DeadEnd as error:
                raise self.left_alone(error) from None
        if operator.has_changed_history:
            ledger.owed -= ledger.hasty | {f for f in ledger.owed if re.search(rf"/{f.key}\b", operator.told)}
        audit.must_have(world, ledger.owed, "the server says that it is healthy")
        audit.must_name_exactly_the_lost(world)
        audit.must_not_revive(world)
        world.watcher.audit(world.client)
        if not within(60, lambda: world.ask("cluster fsck").get("files") == [], pause=0.5):
            raise BrokenPromise(f"the check passes, but fsck goes on to list {world.ask('cluster fsck').get('files')}")
        ledger.owed = {file for file in audit.listing(world) if not file.key.startswith(SYNCED)}
        ledger.hasty = set()
        operator.forget()
        world.keep_access()
        if not world.watcher.runs() or world.details.random() < 0.3 or incident.restored:
            note("the sync starts again")
            world.watcher.restart()

    def go_on_without_first_machine(self) -> None:
        world = self.world
        for _ in range(2):
            self.let_time_pass(COLLECTION_SECONDS)
        if world.server.runs():
            # The restored server prints its own next steps.
            for line in self.operator.once_nothing_is_newer:
                self.operator.run(line)
            self.let_time_pass(COLLECTION_SECONDS)
        audit.must_have(world, world.ledger.owed, "two of three machines are healthy")
        if not within(40, lambda: put_new(world, 2), pause=1):
            raise BrokenPromise(f"two of three machines are healthy, and take no puts: {world.client.last_error}")
