"""Tries what `serve` promises about the death of disks, at the moment when it says so.

The disks are copied as a power cut would leave them. A second `serve` then starts on the copies, in namespaces of its
own, without the dead disks. The life goes on meanwhile.
"""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import statements
from helpers import run

from .client import Client
from .disks import Disk
from .journal import attempt, note, one_line, within
from .model import File, names
from .peers import make_network
from .server import HOST, ROOT, Server
from .world import World

START_SECONDS = 45


@dataclass
class Promise:
    text: str
    # Bays, as is `backup`.
    dead: list[str]
    # Where the backup lies that the operator then restores.
    backup: str | None = None
    # The statement does not vouch for the chunks, so only what can be read now is promised.
    has_gap: bool = False
    # The operator then runs `dfsctl cluster recover`.
    loses_quorum: bool = False


@dataclass
class Trial:
    promise: str
    process: subprocess.Popen[str]
    copies: list[Disk]


class Promises:
    def __init__(self, world: World) -> None:
        self.world = world
        self.trials: list[Trial] = []
        self.broken: list[str] = []
        self.count = 0
        self.read_to = 0

    def try_new(self) -> None:
        world, server = self.world, self.world.server
        begin, self.read_to = max(self.read_to, server.offset), server.log.stat().st_size
        said = server.log.read_bytes()[begin : self.read_to].decode(errors="replace")
        if world.peers or not server.runs():
            return
        said = statements.latest(said)
        bays = sorted(world.bays.disks)
        if statements.ANY_DISK.search(said):
            # The oldest disk has the most to lose after a growth.
            self.begin(Promise("Any one disk may die", [world.details.choice([bays[0], *bays])]))
        elif found := statements.BACKED_UP.search(said):
            text, target = "If the disk with the metadata dies, restore the backup", Path(found[1]).parents[1].name
            self.begin(Promise(text, [Path(found[2]).name], target, has_gap=statements.CHUNKS_AT_RISK in said))
        if world.shape.is_full:
            for promise in self.further_promises(said):
                self.begin(promise)

    def further_promises(self, said: str) -> Iterator[Promise]:
        bays, draw = self.world.bays, self.world.details
        if statements.ANY_TWO.search(said) and (found := statements.ANY_DISK.search(said)):
            members = [Path(path).name for path in found[1].split(", ")]
            dead = draw.sample(draw.choice([members, sorted(bays.disks)]), 2)
            yield Promise("If any two disks die, no chunk is lost", dead, loses_quorum=set(dead) <= set(members))
        if found := statements.DATA_DISKS.search(said):
            yield Promise(found[0], draw.sample(sorted(bays.for_data()), 1 if found[1] == "one" else 2))
        if found := statements.OLD_BACKUP.search(said):
            self.world.look_at_backups()
            for bay in [bay for bay, disk in bays.disks.items() if found[2] in disk.known_backup][:1]:
                yield Promise("Only the writes since the backup are lost", [Path(found[1]).name], bay, has_gap=True)

    def begin(self, promise: Promise) -> None:
        world = self.world
        with world.server.frozen():
            left = {bay: disk for bay, disk in world.bays.disks.items() if bay not in world.bays.pulled}
            copies = {bay: disk.clone() for bay, disk in left.items() if bay not in promise.dead}
        files = world.ledger.owed & (world.client.listing() or frozenset())
        if promise.backup:
            files &= copies[promise.backup].has.backup if promise.backup in copies else set()
        if promise.loses_quorum:
            files &= {file for copy in copies.values() for file in copy.has.member}
        if promise.has_gap:
            files -= world.client.unreadable(files)
        if not files:
            for copy in copies.values():
                copy.destroy()
            return
        self.count += 1
        folder = Path(f"trial-{self.count}").absolute()
        folder.mkdir()
        plan = {
            "disks": {str(world.bays.path(bay)): str(copy.root) for bay, copy in copies.items()},
            "paths": [str(path) for path in world.bays.paths()],
            "arguments": world.arguments(),
            "dead": [str(world.bays.path(bay)) for bay in promise.dead],
            "backup": promise.backup and str(world.bays.path(promise.backup) / "metadata/backup"),
            "loses_quorum": promise.loses_quorum,
            "files": sorted(files),
            "ca": str(Path("first-ca.pem").absolute()),
        }
        command = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", sys.executable, "-m", __name__]
        variables = os.environ | {"HOME": str(folder / "home")}
        process = subprocess.Popen(
            [*command, json.dumps(plan)], cwd=folder, env=variables, stdout=subprocess.PIPE, text=True
        )
        assert process.stdout and process.stdout.readline() == "mounted\n"
        note(f"trial {self.count}: {' and '.join(promise.dead)} {'die' if promise.dead[1:] else 'dies'}")
        self.trials.append(Trial(f'"{promise.text}" is untrue in trial {self.count}', process, [*copies.values()]))

    def judge(self, waits: bool) -> None:
        for trial in [trial for trial in self.trials if waits or trial.process.poll() is not None]:
            verdict = trial.process.communicate()[0]
            assert trial.process.returncode == 0, "a trial has crashed"
            if verdict:
                self.broken.append(f"{trial.promise}: {one_line(verdict)}")
            self.trials.remove(trial)
            for copy in trial.copies:
                copy.destroy()


def rehearse(text: str) -> str:
    """Returns what went wrong."""
    plan = json.loads(text)
    for path in plan["paths"]:
        run("umount", "-l", path, code=None)
    for path, copy in plan["disks"].items():
        run("mount", "--bind", copy, path)
    words = plan["arguments"]
    print("mounted", flush=True)
    make_network()
    if plan["backup"]:
        run("mount", "-t", "tmpfs", "-o", "size=400M", "none", plan["dead"][0])
        done = attempt("dfsctl", "serve", *words, "--restore", plan["backup"], **ROOT)
        if done.returncode != 0:
            return f"the restore fails: {done.stderr}"
    server = Server("serve.log", ROOT)
    server.start(*words)
    if plan["loses_quorum"] and (failure := recover(server)):
        return failure
    within(START_SECONDS, lambda: server.is_ready() or not server.runs())
    if not server.is_ready():
        return f"serve does not start: {one_line(server.said(), 300)}"
    client, files = Client(HOST, Path(plan["ca"])), {File(*file) for file in plan["files"]}
    if not within(30, lambda: files.intersection_update(client.unreadable(files)) or not files, pause=1):
        return f"{names(files)} cannot be read"
    return ""


def recover(server: Server) -> str:
    """Returns what went wrong."""
    if not within(START_SECONDS, lambda: "`dfsctl cluster recover`" in server.said()):
        return f"serve does not ask for a recovery: {one_line(server.said(), 300)}"
    said = attempt("dfsctl", "cluster", "recover").stderr
    if not (advice := re.search(r"dfsctl cluster recover --lost [\w,-]+", said)):
        return f"`dfsctl cluster recover` names no way on: {said}"
    done = attempt(*advice[0].split())
    return f"`{advice[0]}` fails: {done.stderr}" if done.returncode != 0 else ""


if __name__ == "__main__":
    print(rehearse(sys.argv[1]), end="")
