"""Tries what `serve` promises about the death of a disk, at the moment when it says so.

The disks are copied as a power cut would leave them. A second `serve` then starts on the copies, in namespaces of its
own, with one disk dead. The life goes on meanwhile.
"""

import json
import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from helpers import run

from .client import Client
from .disks import Disk
from .journal import attempt, note, one_line, within
from .model import File, names
from .peers import make_network
from .server import HOST, ROOT, Server
from .world import World

ANY_DISK = re.compile(r"Any one disk may die")
BACKED_UP = re.compile(r"is backed up to (\S+) every .*\nIf (\S+) dies, the service stops until you restore")
WITHDRAWN = re.compile(r"The loss of one disk can|It is not known yet|A disk is missing|The metadata needs both")
START_SECONDS = 45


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
        said = WITHDRAWN.split(said)[-1]
        if ANY_DISK.search(said):
            # The oldest disk has the most to lose after a growth.
            bays = sorted(world.bays.disks)
            self.begin("Any one disk may die", world.bays.path(world.details.choice([bays[0], *bays])), None)
        elif found := BACKED_UP.search(said):
            self.begin("If the disk with the metadata dies, restore the backup", Path(found[2]), found[1])

    def begin(self, promise: str, dead: Path, backup: str | None) -> None:
        world = self.world
        with world.server.frozen():
            left = {bay: disk for bay, disk in world.bays.disks.items() if bay not in world.bays.pulled}
            copies = {bay: disk.clone() for bay, disk in left.items() if world.bays.path(bay) != dead}
        files = world.ledger.owed & (world.client.listing() or frozenset())
        if backup:
            files &= {file for copy in copies.values() for file in copy.has.backup}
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
            "options": world.options,
            "dead": str(dead),
            "backup": backup,
            "files": sorted(files),
            "ca": str(Path("first-ca.pem").absolute()),
        }
        command = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", sys.executable, "-m", __name__]
        variables = os.environ | {"HOME": str(folder / "home")}
        process = subprocess.Popen(
            [*command, json.dumps(plan)], cwd=folder, env=variables, stdout=subprocess.PIPE, text=True
        )
        assert process.stdout and process.stdout.readline() == "mounted\n"
        note(f"trial {self.count}: {dead.name} dies")
        self.trials.append(Trial(f'"{promise}" is untrue in trial {self.count}', process, [*copies.values()]))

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
    words = [*plan["paths"], *plan["options"]]
    print("mounted", flush=True)
    make_network()
    if plan["backup"]:
        run("mount", "-t", "tmpfs", "-o", "size=400M", "none", plan["dead"])
        done = attempt("dfsctl", "serve", *words, "--restore", plan["backup"], **ROOT)
        if done.returncode != 0:
            return f"the restore fails: {done.stderr}"
    server = Server("serve.log", ROOT)
    server.start(*words)
    within(START_SECONDS, lambda: server.is_ready() or not server.runs())
    if not server.is_ready():
        return f"serve does not start: {one_line(server.said(), 300)}"
    client, files = Client(HOST, Path(plan["ca"])), {File(*file) for file in plan["files"]}
    if not within(30, lambda: files.intersection_update(client.unreadable(files)) or not files, pause=1):
        return f"{names(files)} cannot be read"
    return ""


if __name__ == "__main__":
    print(rehearse(sys.argv[1]), end="")
