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
from .journal import BrokenPromise, attempt, within
from .model import CODED_BYTES, File, Files, Holdings, Ledger, Shard, names
from .offsite import Offsite
from .peers import Peer
from .server import BUCKET, HOST, ROOT, Server
from .shape import draw_shape
from .watcher import Watcher

Json = dict[str, Any]
CONVERSION_SECONDS = 60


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
        self.shape = draw_shape(seed, self.slips)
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

    def arguments(self) -> list[str]:
        """Those of `serve`."""
        return [*self.bays.arguments(), *self.options]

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
        if self.shape.is_full:
            self.await_conversion(listed)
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
        replicas, shards = self.locations(listed, leader)
        for holder in self.holders():
            own = set(holder.servers())
            is_sound = not (isinstance(holder, Disk) and holder.is_member_damaged)
            holder.has.member = listed if own & current and is_sound else frozenset()
            holder.has.chunks = frozenset(file for node, file in replicas if node in own)
            holder.has.shards = frozenset(shard for node, shard in shards if node in own)
        self.look_at_backups()

    def await_conversion(self, files: Files) -> None:
        """A conversion deletes replicas and shards, so what is noted before its end would not stay true."""
        unconverted: set[File] = set()

        def is_converted() -> bool:
            bucket, members = self.ask(f"bucket show {BUCKET}"), self.ask("cluster members ls").get("members", [])
            leader = next((member["address"] for member in members if member["leader"]), None)
            if not bucket or not leader:
                return False
            large = frozenset(file for file in files if file.size >= CODED_BYTES)
            replicas, shards = self.locations(large, leader)
            unconverted.clear()
            unconverted.update(shard.file for _, shard in shards if shard.code != bucket["erasure"])
            unconverted.update(file for _, file in replicas if bucket["erasure"])
            return not unconverted and not bucket["conversion"]

        if not within(CONVERSION_SECONDS, is_converted, pause=0.5):
            raise BrokenPromise(f"a healthy server does not end the conversion of {names(unconverted) or BUCKET}")

    def locations(self, files: Files, address: str) -> tuple[set[tuple[str, File]], set[tuple[str, Shard]]]:
        """The replicas and the shards, each with its node. Each of these files has one chunk at most."""
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.access / "ca.pem"))
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        opener.addheaders = [("authorization", f"Bearer {(self.access / 'admin.key').read_text().strip()}")]

        def get(route: str, file: File) -> Json:
            with opener.open(f"https://{address}/{route}?path=/{BUCKET}/{file.key}", timeout=9) as got:
                return json.load(got)

        replicas, shards = set(), set()
        for file in (file for file in files if not file.is_inline):
            with suppress(OSError):
                for chunk in get("stat", file)["chunks"]:
                    replicas |= {(node, file) for node in chunk["locations"]}
                    if chunk.get("shard_locations"):
                        stripe = get(f"chunks/{chunk['chunk_id']}/locations", file)
                        held = [at for at in stripe["locations"] if at["shard"] is not None and not at["doubted"]]
                        shards |= {(at["node_id"], Shard(file, stripe["erasure"], at["shard"])) for at in held}
        return replicas, shards
