"""Everything that there is in a life, and the bookkeeping of which disk has what."""

import json
import random
import re
import shutil
import ssl
import urllib.request
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .client import Client
from .disks import Bays, Disk
from .journal import attempt, within
from .model import Files, Holdings, Ledger
from .offsite import Offsite
from .peers import Peer
from .server import BUCKET, HOST, ROOT, Server
from .watcher import Watcher

Json = dict[str, Any]


@dataclass
class Backup:
    """`source` is what follows --restore. A copy of the recovery kit of that day lies beside it."""

    source: list[str]
    has: Holdings
    kit: Path

    @property
    def has_content(self) -> bool:
        return self.source[0].startswith("s3://")


class World:
    def __init__(self, seed: int) -> None:
        # Apart, so that a put which fails does not change the slips that follow.
        self.slips, self.work, self.details = (random.Random(f"{seed} {use}") for use in ("slips", "work", "details"))
        self.bays, self.ledger, self.offsite = Bays(), Ledger(), Offsite()
        self.server = Server("serve.log", ROOT)
        self.options: list[str] = []
        self.peers: list[Peer] = []
        self.copies: list[dict[str, Disk]] = []
        self.backups: list[Backup] = []
        self.access = Path("access").absolute()
        self.watcher = Watcher(self.access / "dfsctl.toml")
        self.is_machine_lost = False
        self.has_just_grown = False
        self.last_error = ""
        self.client: Client

    def keep_access(self) -> None:
        """Copies what a client needs to another computer."""
        self.access.mkdir(exist_ok=True)
        for name in ("dfsctl.toml", "ca.pem", "admin.key"):
            shutil.copy(self.settings() / name, self.access)
        if not hasattr(self, "client"):
            self.client = Client(HOST, Path(shutil.copy(self.access / "ca.pem", "first-ca.pem")).absolute())

    def config_for(self, peer: Peer) -> Path:
        """An administrator's, which names only that machine's member."""
        text, file = (self.access / "dfsctl.toml").read_text(), self.access / f"{peer.name}.toml"
        file.write_text(re.sub(r"(?m)^metadata = .*$", f'metadata = ["{peer.host}:8080"]', text))
        return file

    def settings(self) -> Path:
        """The folder that `serve` has written last."""
        folders = [path / "metadata" for path in self.bays.paths() if (path / "metadata/dfsctl.toml").exists()]
        return max(folders, key=lambda folder: (folder / "serve.json").stat().st_mtime)

    def ask(self, line: str, seconds: float = 60) -> Json:
        """Empty if there is no response."""
        done = attempt("dfsctl", "--output", "json", *line.split(), seconds=seconds)
        self.last_error = done.stderr
        return json.loads(done.stdout or "{}")

    def holders(self) -> Iterator[Disk | Peer]:
        yield from self.bays.disks.values()
        yield from self.peers

    def in_reach(self) -> list[Holdings]:
        return [holder.has for holder in self.holders()]

    def look_at_backups(self) -> None:
        for disk in self.bays.disks.values():
            disk.look_at_backup(self.ledger)

    def observe(self) -> None:
        """Notes which disks have the files now, by the word of a cluster in which nothing is amiss."""
        listed = self.client.listing() or frozenset()
        status = self.ask("cluster status")
        if not status:
            return
        self.ledger.timeline.append((status["position"], listed))
        goal = max(member["applied_index"] or 0 for member in status["members"] if member["leader"])
        current: set[str] = set()

        def have_caught_up() -> bool:
            voters = [member for member in self.ask("cluster members ls").get("members", []) if member["voter"]]
            current.update(member["name"] for member in voters if (member["applied_index"] or 0) >= goal)
            return len(current) >= len(voters)

        within(5, have_caught_up)
        leader = next(member["address"] for member in status["members"] if member["leader"])
        copies = self.locations(listed, leader)
        for holder in self.holders():
            own = set(holder.servers())
            is_sound = not (isinstance(holder, Disk) and holder.is_member_damaged)
            holder.has.member = listed if own & current and is_sound else frozenset()
            holder.has.chunks = frozenset(file for file in listed if own & copies.get(file.key, set()))
        self.look_at_backups()

    def locations(self, files: Files, address: str) -> dict[str, set[str]]:
        """Each of these files has one chunk at most."""
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.access / "ca.pem"))
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        opener.addheaders = [("authorization", f"Bearer {(self.access / 'admin.key').read_text().strip()}")]
        found = {}
        for file in (file for file in files if not file.is_inline):
            with suppress(OSError), opener.open(f"https://{address}/stat?path=/{BUCKET}/{file.key}", timeout=9) as got:
                chunks = json.load(got)["chunks"]
                found[file.key] = {node for chunk in chunks for node in chunk["locations"]}
        return found
