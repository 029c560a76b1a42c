"""Disks of a `dfsctl serve` with twelve data disks and default settings die under load: any two, or the metadata disks.

The greeting says what that costs. The operator does only what the programs print, and must lose no more. The disks are
then replaced, so the next ones die on a server that has been rebuilt. CHAOS_SEED draws them. CHAOS_FULL=1 adds a pair
of each kind, with no, one and two metadata servers, and waits for a backup that the schedule takes.
"""

import os
import random
import re
import shlex
import time
from datetime import datetime
from pathlib import Path

import statements
from helpers import dfsctl, dfsctl_json, until
from served import BUCKET, S3_ERRORS, insert_new, kill, run_cases, serve, unmount, voters
from traffic import MIB, Traffic

DATA_DISKS = 12
REPAIR_SECONDS = 300
BACKUP_SECONDS = 300
IS_FULL = os.environ.get("CHAOS_FULL") == "1"
SEED = os.environ.get("CHAOS_SEED", "1")
TIME = r"\d{4}-\d\d-\d\dT[\d:]{8}Z"


def printed_time(before: str, text: str) -> float:
    found = re.search(rf"{before} ({TIME})", text)
    assert found, text
    return datetime.fromisoformat(found[1]).timestamp()


class Machine:
    def __init__(self, name: str, metadata_disks: int) -> None:
        self.draw = random.Random(f"{SEED} {name}")
        self.data = [Path(f"{name}-{number}").absolute() for number in range(1, DATA_DISKS + 1)]
        self.fast = [Path(f"{name}-ssd{number}").absolute() for number in range(1, metadata_disks + 1)]
        for disk in self.data + self.fast:
            insert_new(disk)
        self.arguments = [*map(str, self.data), *(f"--metadata-disk={disk}" for disk in self.fast)]
        self.server = serve(*self.arguments)
        self.traffic = Traffic(self.data[0])

    def promise(self, sentence: re.Pattern[str]) -> re.Match[str]:
        """Waits until the latest statement of `serve` has it."""
        log = self.server.log
        return until(f"serve to say: {sentence.pattern}", lambda: sentence.search(statements.latest(log.read_text())))

    def members(self) -> list[Path]:
        return [Path(disk) for disk in self.promise(statements.ANY_DISK)[1].split(", ")]

    def kill(self, dead: list[Path]) -> None:
        """In the midst of the traffic."""
        self.traffic.goes_on()
        large = next(put for put in self.traffic.puts if put.size > MIB)
        assert dfsctl_json(f"stat dfs://{BUCKET}/{large.key}")["erasure"], "a large file has no erasure code"
        time.sleep(self.draw.random())
        for disk in dead:
            kill(disk)
        print(f"dead after {len(self.traffic.puts)} puts: {' '.join(disk.name for disk in dead)}", flush=True)

    def survive(self, dead: list[Path]) -> None:
        """Without an operator."""
        with self.traffic.running():
            self.kill(dead)
            began = time.monotonic()
            self.traffic.goes_on()
            print(f"puts of each size go on after {time.monotonic() - began:.0f} s", flush=True)
        self.traffic.verify()
        self.rebuild(dead)

    def recover(self, dead: list[Path]) -> None:
        """As the greeting says for two disks that both have the metadata."""

        def advice() -> re.Match[str] | None:
            return re.search(r"dfsctl (cluster recover --lost [\w,-]+)", dfsctl("cluster recover", code=None).stderr)

        with self.traffic.running():
            self.kill(dead)
            line = until("advice to recover", advice, pause=1)[1]
        self.give_up_writes_since(printed_time("last change is of", dfsctl(line).stdout))
        self.rebuild(dead)

    def lose(self, dead: list[Path]) -> None:
        self.promise(statements.ANY_TWO)
        self.recover(dead) if set(dead) <= set(self.members()) else self.survive(dead)

    def give_up_writes_since(self, moment: float) -> None:
        (lost,) = until("a listing", lambda: [self.traffic.unlisted()], tolerated=S3_ERRORS)
        assert all(put.acknowledged >= moment for put in lost), f"written before {moment}, and lost: {lost[:3]}"
        print(f"{len(lost)} of {len(self.traffic.puts)} puts are lost, all after the printed time", flush=True)
        self.traffic.puts = [put for put in self.traffic.puts if put not in lost]
        self.traffic.verify()

    def rebuild(self, dead: list[Path]) -> None:
        for disk in dead:
            unmount(disk)
            insert_new(disk)
        until("the new disks to be taken", lambda: all((disk / "metadata/serve.json").exists() for disk in dead))
        self.await_health()

    def await_health(self) -> None:
        def is_healthy() -> bool:
            check = dfsctl_json("cluster check", code=None)
            if any(problem["code"] == "recovery_open" for problem in check.get("problems", [])):
                end_recovery(check["problems"])
            assert check.get("ok"), check
            assert all((disk / "IDENTITY").exists() for disk in self.data), "a chunk server has not taken its new disk"
            assert len(voters()) == (1 if len(self.fast) == 1 else 3), voters()
            # What repair can mend is no problem.
            return dfsctl_json("cluster fsck", code=None).get("files_lacking_copies") == 0

        until("a healthy server", is_healthy, REPAIR_SECONDS, pause=1, tolerated=AssertionError)
        self.traffic.verify()

    def end(self) -> None:
        self.server.stop()
        print(f"{len(self.traffic.puts)} puts, {self.traffic.gets} gets, {self.traffic.failures} failed requests")
        for disk in self.data + self.fast:
            unmount(disk)
            Path(f"{disk}.img").unlink()


def end_recovery(problems: list[dict]) -> None:
    """The dead disks are lost for good, and nothing newer will turn up. Other conditions of steps do not hold."""
    steps = [step for one in problems if one["code"] in ("node_waits", "recovery_open") for step in one["steps"]]
    for step in [step for step in steps if step["condition"] in ("disk_lost", "nothing_newer")]:
        for line in re.findall(r"`dfsctl ([^`]+)`", step["text"]):
            print(f"operator: dfsctl {line} -> {dfsctl(line, code=None).returncode}", flush=True)


def no_metadata_disk() -> None:
    machine = Machine("plain", 0)
    machine.lose(machine.draw.sample(machine.data, 2))
    for count in range(3 if IS_FULL else 0):
        members = machine.members()
        others = [disk for disk in machine.data if disk not in members]
        machine.lose(machine.draw.sample(members, count) + machine.draw.sample(others, 2 - count))
    machine.end()


def one_metadata_disk() -> None:
    machine = Machine("one", 1)
    assert machine.promise(statements.DATA_DISKS)[1] == "two"
    # The disk with the backup is one of them, so the backup must move before the metadata disk dies.
    with_backup = Path(machine.promise(statements.BACKED_UP)[1]).parents[1]
    machine.survive([with_backup, machine.draw.choice([disk for disk in machine.data if disk != with_backup])])
    saved = list(machine.traffic.puts)
    if IS_FULL:
        time.sleep(max(saved[-1].acknowledged + BACKUP_SECONDS + 20 - time.time(), 0))
    else:
        machine.server.stop()
        machine.server = serve(*machine.arguments)

    backup, (ssd,) = machine.promise(statements.BACKED_UP)[1], machine.fast
    with machine.traffic.running():
        machine.kill([ssd])
    machine.server.stop()
    unmount(ssd)
    insert_new(ssd)
    refusal = dfsctl("serve", *machine.arguments, code=4, timeout=60).stderr
    assert f"`--restore {backup}`" in refusal, refusal
    restored = dfsctl("serve", *machine.arguments, "--restore", backup).stdout
    start = re.search(r"(?m)^\s+dfsctl serve (.+)$", restored)
    assert start, restored
    machine.server = serve(*shlex.split(start[1]))
    machine.give_up_writes_since(printed_time("as it was at", restored))
    assert set(saved) <= set(machine.traffic.puts), "the backup is older than the greeting has said"
    machine.await_health()
    machine.promise(statements.BACKED_UP)
    machine.end()


def two_metadata_disks() -> None:
    machine = Machine("two", 2)
    assert set(machine.fast) < set(machine.members())
    machine.lose(machine.fast)
    if IS_FULL:
        (slow,) = set(machine.members()) - set(machine.fast)
        machine.lose([machine.draw.choice(machine.fast), machine.draw.choice(sorted(set(machine.data) - {slow}))])
        machine.lose([machine.draw.choice(machine.fast), slow])
    machine.end()


if __name__ == "__main__":
    run_cases(no_metadata_disk, one_metadata_disk, two_metadata_disks)
