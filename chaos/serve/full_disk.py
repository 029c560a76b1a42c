"""The disks of `dfsctl serve` fill up. The operator does only what the product prints, and must get space by it.

Each time the server has said how much it can still store, it is filled, and must take at least that and not much more.
"""

import hashlib
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from helpers import dfsctl, dfsctl_json, until
from served import BUCKET, S3_ERRORS, Ledger, insert_new, run_cases, serve, unmount

MIB = 1 << 20
FILE_BYTES = 4 * MIB
DISK_SIZE = "128M"


class Machine:
    def __init__(self, disks: int, folders: int = 1) -> None:
        self.disks: list[str] = []
        self.folders = folders
        self.start(disks)
        self.ledger = Ledger(self.paths()[0])

    def paths(self) -> list[str]:
        return [disk if self.folders == 1 else f"{disk}/{n}" for disk in self.disks for n in range(self.folders)]

    def start(self, new_disks: int) -> None:
        for _ in range(new_disks):
            self.disks.append(f"disk{len(self.disks) + 1}")
            insert_new(self.disks[-1], DISK_SIZE if self.folders == 1 else "512M")
        for path in self.paths():
            Path(path).mkdir(exist_ok=True)
        self.server = serve(*self.paths())

    def add(self, disks: int) -> None:
        self.server.stop()
        self.start(disks)

    def fill(self) -> tuple[int, str]:
        """The bytes that were stored, and the error of the first put that was refused."""
        stored = 0
        while True:
            body = os.urandom(FILE_BYTES)
            key = hashlib.sha256(body).hexdigest()
            try:
                self.ledger.s3.put_object(Bucket=BUCKET, Key=key, Body=body)
            except S3_ERRORS as error:
                assert "needs space" in str(error), error
                return stored, str(error)
            self.ledger.keys.append(key)
            stored += FILE_BYTES

    def takes_what_it_says(self) -> str:
        """Returns the error of the refused put."""
        said = until("space for more files", settled_space)
        stored, error = self.fill()
        print(f"  {len(self.disks)} disks: said {said / MIB:.0f} MiB, stored {stored // MIB} MiB", flush=True)
        # The estimate leaves out the last chunk of each disk, and puts that get only `min_ack` copies.
        assert said <= stored <= said * 1.25 + FILE_BYTES * (len(self.paths()) + 1), (said, stored)
        until("the figure to fall to 0", lambda: status()["storable"]["bytes"] == 0)
        return error

    def follows(self, disks: int, *, fewer_copies: bool) -> None:
        """Takes the steps of the finding. With 0 disks, the operator has none to add."""
        if fewer_copies:
            [step] = [step for step in advice() if step["condition"] == "fewer_copies_suffice"]
            assert "lose" in step["text"], step
            run_commands(step["text"])
        if disks:
            steps = [step for step in advice() if not step["condition"]]
            after = steps[[step["action"] for step in steps].index("add_disk") + 1 :]
            self.add(disks)
            for step in after:
                run_commands(step["text"])


@contextmanager
def machine(disks: int, folders: int = 1) -> Iterator[Machine]:
    made = Machine(disks, folders)
    yield made
    made.ledger.verify()
    made.server.stop()
    for disk in made.disks:
        unmount(disk)


def status() -> Any:
    return dfsctl_json("cluster status")


def advice() -> Any:
    return until("node_full", lambda: [one for one in status()["findings"] if one["code"] == "node_full"])[0]["steps"]


def run_commands(text: str) -> None:
    for line in re.findall("`dfsctl ([^`]*)`", text):
        dfsctl(line.replace("BUCKET", BUCKET))


def settled_space() -> int:
    """0 until no disk is full, nothing is being moved or deleted, and the figure has stayed for a few heartbeats."""
    seen: list[int] = []

    def has_stayed() -> bool:
        now = status()
        problems = [one for one in now["findings"] if one["severity"] == "problem"]
        is_busy = problems or now["deficits"] or now["pending_purges"]
        seen.append(0 if is_busy or not now["storable"] else now["storable"]["bytes"])
        return len(seen) >= 6 and max(seen[-6:]) - min(seen[-6:]) < MIB

    until("a steady figure", has_stayed, pause=1)
    return min(seen[-6:])


def space_instead_of_copies() -> None:
    """One more disk raised the copies to two and added no space, and the same advice came again."""
    with machine(1) as one:
        assert "of files can still be stored, with 1 copy" in one.server.log.read_text()
        error = one.takes_what_it_says()
        assert "`dfsctl bucket set BUCKET --copies 1`" in error and "you need 3 more disks" in error, error
        one.follows(1, fewer_copies=True)
        one.takes_what_it_says()


def safety_and_space() -> None:
    with machine(1) as one:
        one.fill()
        [needed] = re.findall(r"you need (\d) more disks", advice()[0]["text"])
        one.follows(int(needed), fewer_copies=False)
        one.takes_what_it_says()
        assert status()["default_redundancy"]["target"] == 3


def a_third_disk_and_then_fewer_copies() -> None:
    with machine(2) as two:
        two.takes_what_it_says()
        two.follows(1, fewer_copies=True)
        two.takes_what_it_says()
        assert status()["fault_tolerance"]["disks"] == 1
        two.follows(0, fewer_copies=True)
        two.takes_what_it_says()


def folders_of_one_file_system() -> None:
    with machine(1, folders=3) as one:
        one.takes_what_it_says()


def added_disks_allow_a_code() -> None:
    with machine(3) as grown:
        assert not status()["storable_with_code"]
        grown.add(4)
        with_copies = until("space", settled_space)
        [line] = [line for line in dfsctl("cluster status").stdout.splitlines() if line.startswith("with a code")]
        run_commands(line)
        dfsctl(f"bucket set {BUCKET} --erasure", status()["default_redundancy"]["erasure"])
        assert status()["storable"]["bytes"] > 1.9 * with_copies and not status()["storable_with_code"]
        grown.takes_what_it_says()
        grown.follows(2, fewer_copies=False)
        grown.takes_what_it_says()


run_cases(
    space_instead_of_copies,
    safety_and_space,
    a_third_disk_and_then_fewer_copies,
    folders_of_one_file_system,
    added_disks_allow_a_code,
)
