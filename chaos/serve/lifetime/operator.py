"""The operator, who has read no manual, and does what the programs print.

They know what they have done with their own hands: which disks are unplugged, which are gone for good, and which
backups they keep. From that they answer the conditions of steps truthfully. An unknown condition does not hold.
"""

import re
import shlex
import time
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path

from .disks import Disk
from .journal import BrokenPromise, DeadEnd, attempt, note, one_line, within
from .model import SYNCED
from .server import BUCKET
from .world import Json, World

# How long nothing may change before the operator gives up.
PATIENCE = 50
# How long a finding may stay before they act on it, and again after that.
HESITATION, REPETITION = 2, 6
MAX_COMMANDS = 30
# Commands that go on from other metadata than that which has taken the latest writes.
CHANGES_OF_HISTORY = ("--restore", "--lost", "--discard-newer")
WAITING_MEMBER = re.compile(r"waits for `(dfsctl cluster members add [^`]+)`")
SET_ASIDE = re.compile(r"stop this server, run (`mv .*?`), and start it again")
NEWER_MEMBER = re.compile(r"To go on from \S+, stop this server, run (`mv .*?`), and start it again")
FORGOTTEN_DISK = re.compile(r"Add `--metadata-disk (/[^`\s]+)")
WRONG_ROLE = re.compile(r"(/\S+) is a (data|metadata) disk")
ONLY_SHOWS = re.compile(r" (ls|fsck|status|check|publications|recover|show \S+)$")


class NewerBackup(Exception):
    """The operator is asked whether there is one, and there is."""


def quoted_commands(text: str) -> list[str]:
    """Without those that have a placeholder, and without the mere name of `serve`."""
    found = re.findall(r"`(dfsctl [^`]+)`", text)
    return [line for line in found if line != "dfsctl serve" and not re.search(r"\b[A-Z]{3,}\b|\.\.\.", line)]


def command_lines(text: str) -> list[str]:
    return re.findall(r"^\s+((?:dfsctl|mv|rm|cp|mkdir) .+)$", text, re.MULTILINE)


class Operator:
    def __init__(self, world: World) -> None:
        self.world = world
        self.after_reading: Callable[[], None] = lambda: None
        self.knows_newer_backup: Callable[[], bool] = lambda: False
        self.forget()

    def forget(self) -> None:
        """The trouble is over."""
        # Those that stand in for a dead one, were put back, or are damaged.
        self.unsound_disks: list[Disk] = []
        self.has_changed_history = False
        # What the programs said of the cost of such changes.
        self.told = ""
        self.commands = 0
        self.once_nothing_is_newer: list[str] = []
        self.due: dict[str, float] = {}

    def run(self, line: str) -> tuple[int, str]:
        done = attempt("sh", "-c", line)
        if ONLY_SHOWS.search(line):
            return done.returncode, done.stdout + done.stderr
        self.commands += 1
        if self.commands > MAX_COMMANDS:
            raise DeadEnd(f"the advice goes in a circle, with `{line}`")
        note(f"operator: {line.replace(f'{Path.cwd()}/', '')} -> {done.returncode}")
        if done.returncode == 0 and any(word in line for word in CHANGES_OF_HISTORY):
            self.has_changed_history = True
            self.told += done.stdout + done.stderr
        return done.returncode, done.stdout + done.stderr

    def is_time_for(self, what: str, hesitation: float = HESITATION) -> bool:
        if time.monotonic() < self.due.setdefault(what, time.monotonic() + hesitation):
            return False
        self.due[what] = time.monotonic() + REPETITION
        return True

    def mount_disks(self) -> bool:
        pulled = sorted(self.world.bays.pulled)
        for bay in pulled:
            note(f"operator: mounts {bay}")
            self.world.bays.mount(bay)
        return bool(pulled)

    def start(self) -> None:
        """Until `serve` says that it is ready."""
        world, server = self.world, self.world.server
        self.has_waited()
        for _ in range(6):
            if not server.runs():
                server.stop()
                server.start(*world.arguments())
            if not within(PATIENCE + 20, self.watch_start, pause=0.02):
                raise DeadEnd(f"serve does not get ready: {one_line(server.said())}")
            if server.is_ready():
                return self.after_reading()
            note(f"serve ends: {one_line(server.said(), 200)}")
            self.answer_refusal(server.said())
        raise DeadEnd(f"serve ends again and again: {one_line(server.said())}")

    def watch_start(self) -> bool:
        server = self.world.server
        if server.is_ready() or not server.runs():
            return True
        said = server.said()
        if "is missing" in said and self.world.bays.pulled and self.is_time_for("mount"):
            self.mount_disks()
        elif self.heed_log():
            pass
        elif "If none has joined, stop this server" in said and self.holds("disk_lost", []):
            self.restore_newest_backup()
        elif "`dfsctl cluster recover`" in said and self.is_time_for("recover", 0):
            self.look_for_quorum()
        return False

    def look_for_quorum(self) -> None:
        if self.mount_disks():
            return
        _, said = self.run("dfsctl cluster recover")
        advice = re.search(r"dfsctl cluster recover --lost ([\w,-]+)", said)
        if advice and self.holds("disk_lost", advice[1].split(",")):
            self.told += said
            self.run(advice[0])
        elif "or restore a backup" in said and self.holds("disk_lost", []):
            self.restore_newest_backup()

    def restore_newest_backup(self) -> None:
        if not self.world.peers and (backup := self.newest_backup()):
            self.world.server.stop()
            self.restore(backup)
            self.world.server.start(*self.world.arguments())

    def newest_backup(self) -> list[str]:
        """The greeting has named the one on a disk."""
        bays = self.world.bays
        known = [([f"{bays.path(bay)}/metadata/backup"], d.has) for bay, d in bays.disks.items() if d.known_backup]
        known += [(backup.source, backup.has) for backup in self.world.backups]
        return max(known, key=lambda one: len(one[1].backup & self.world.ledger.owed))[0] if known else []

    def answer_refusal(self, said: str) -> None:
        said = said[said.rfind("\ndfsctl: ") + 1 :]
        if self.mount_disks() or self.heed_log() or self.name_disks_anew(said):
            return
        if lines := command_lines(said):
            return self.follow(lines)
        if backup := re.search(r"`--restore ([^`]+)`", said):
            if backup[1] != "BACKUP":
                return self.restore(shlex.split(backup[1]))
            if source := self.newest_backup():
                return self.restore(source)
        raise DeadEnd(f"serve ends, and names no way on: {one_line(said)}")

    def name_disks_anew(self, said: str) -> bool:
        """Whether the refusal has said what to change about --metadata-disk."""
        bays = self.world.bays
        if (found := FORGOTTEN_DISK.search(said)) and Path(found[1]).name in bays.forgotten:
            bays.forgotten.remove(Path(found[1]).name)
        elif found := WRONG_ROLE.search(said):
            (bays.for_metadata.discard if found[2] == "data" else bays.for_metadata.add)(Path(found[1]).name)
        else:
            return False
        note(f"operator: names {Path(found[1]).name} as the refusal says")
        return True

    def heed_advice_on_bucket(self, said: str) -> None:
        """They have one bucket, so they know what BUCKET stands for."""
        said = said.replace("BUCKET", BUCKET)
        for line in quoted_commands(said) + re.findall(r": (dfsctl bucket set .+)", said):
            code, answer = self.run(line)
            if code != 0:
                raise BrokenPromise(f"the printed command `{line}` fails: {one_line(answer)}")

    def follow(self, lines: list[str]) -> None:
        """Up to the start, which comes next anyway."""
        for line in lines:
            if line.startswith("dfsctl serve") and "--restore" not in line:
                return
            code, said = self.run(line)
            if code != 0:
                raise DeadEnd(f"the printed command `{line}` fails: {one_line(said)}")
            if "--restore" in line:
                return self.note_next_steps(said)

    def try_restore(self, source: list[str]) -> tuple[bool, str]:
        words = [*self.world.arguments(), "--restore", *source]
        with self.world.offsite.running() if source[0].startswith("s3://") else nullcontext():
            _, said = self.run(f"dfsctl serve {shlex.join(words)}")
        if is_done := "The metadata is as it was at" in said:
            self.has_changed_history = True
            self.note_next_steps(said)
        return is_done, said

    def restore(self, source: list[str]) -> None:
        """They want this backup, so they move aside what the refusals name."""
        while not (outcome := self.try_restore(source))[0]:
            if self.world.peers and (lines := command_lines(outcome[1])):
                return self.follow(lines)
            folder = re.search(r"(/\S+) has metadata", outcome[1])
            if not folder or "rename" not in outcome[1]:
                raise DeadEnd(f"the restore fails: {one_line(outcome[1])}")
            self.run(f"mv {folder[1]} {folder[1]}.aside-{time.monotonic_ns()}")

    def note_next_steps(self, said: str) -> None:
        self.once_nothing_is_newer = [line for line in command_lines(said) if not line.startswith("dfsctl serve")]

    def settle(self) -> None:
        """Until the check has no problem, twice in a row."""
        world, last, deadline, quiet = self.world, None, 0.0, 0
        self.has_waited()
        while quiet < 2:
            if not world.is_machine_lost and not world.server.is_ready():
                self.start()
            self.after_reading()
            check = world.ask("cluster check")
            problems = check.get("problems")
            state = problems and sorted(problem["message"] for problem in problems)
            if (codes := problems and sorted(problem["code"] for problem in problems)) != last or not deadline:
                note(f"check: {'no response' if problems is None else ', '.join(codes) or 'healthy'}")
                last, deadline = codes, time.monotonic() + PATIENCE
            if time.monotonic() > deadline:
                raise DeadEnd(f"the check stays at: {state or 'no response'}")
            quiet = quiet + 1 if problems == [] and not self.mount_disks() else 0
            if self.heed_log():
                continue
            if problems is None and self.is_time_for("recover") and not self.free_space(world.last_error):
                if "part of no cluster" not in world.last_error or not self.add_member_elsewhere():
                    self.look_for_quorum()
            for problem in problems or []:
                if self.is_time_for(problem["code"] + str([step["targets"] for step in problem["steps"]])):
                    self.take_steps(problem)
                    if codes == ["chunks_unreadable"]:
                        self.delete_lost_files()
                    break
            time.sleep(0.4)

    def heed_log(self) -> bool:
        """Whether `serve` has named a way back to the other machines, or to a member with newer metadata."""
        world, said = self.world, self.world.server.said()
        if (advice := (SET_ASIDE if world.peers else NEWER_MEMBER).search(said)) and self.is_time_for("set aside", 0):
            world.server.stop()
            self.has_changed_history = True
            for line in re.findall(r"`([^`]+)`", advice[1]):
                self.run(line)
            world.server.start(*world.arguments())
            return True
        if not world.peers:
            return False
        if "take its line from the file of another metadata server" in said:
            self.take_keys_from(world.peers[0].master_keys())
            if not world.server.runs():
                return True
        if not world.server.is_ready() and "if other machines run this cluster, give that command" in said:
            self.add_member_elsewhere()
        return False

    def add_member_elsewhere(self) -> bool:
        """The command in the log gets no response on this machine."""
        world = self.world
        if not world.peers or not (commands := WAITING_MEMBER.findall(world.server.said())):
            return False
        if self.is_time_for("add", 0):
            # It waits for the member, whose log may meanwhile ask for more.
            self.run(f"timeout 15 {commands[-1]} --config {world.config_for(world.peers[0])}")
        return True

    def take_keys_from(self, lines: list[str]) -> None:
        world = self.world
        kits = [Path(kit) for kit in world.options[1:]] or [p / "metadata/recovery-kit" for p in world.bays.paths()]
        for file in [kit / "master.key" for kit in kits if kit.exists()]:
            own = file.read_text().split()
            if missing := [line for line in lines if line not in own]:
                note("operator: copies master keys from another machine")
                file.write_text("\n".join(own + missing) + "\n")

    def restart(self) -> None:
        note("operator: restarts serve")
        self.world.server.stop()
        self.start()

    def take_steps(self, finding: Json) -> None:
        for step in finding["steps"]:
            if step["action"] in ("start_server", "mount_disk") and self.mount_disks():
                return
            subjects = step["targets"] or [name for other in finding["steps"] for name in other["targets"]]
            if step["condition"] == "disk_lost" and finding["code"] == "node_waits":
                # The finding asks for a former disk of that name, so the one that it refuses does not count.
                subjects = [name for name in subjects if not self.has_only_mounted_disk(name)]
            if not self.holds(step["condition"], subjects):
                continue
            if step["action"] in ("recover", "give_up_member"):
                self.told += finding["message"]
            self.take(step)

    def has_only_mounted_disk(self, server: str) -> bool:
        mounted = self.world.bays.disks.values()
        return all(holder in mounted for holder in self.world.holders() if server in holder.servers())

    def take(self, step: Json) -> None:
        action, text = step["action"], step["text"]
        if self.free_space(action + text):
            return
        if action == "delete_lost_files":
            self.delete_lost_files()
        elif action == "restart_server" or ("its log" in text and "restart `dfsctl serve`" in self.world.server.said()):
            self.restart()
        elif action == "end_recovery" and self.once_nothing_is_newer:
            while self.once_nothing_is_newer:
                line = self.once_nothing_is_newer.pop(0)
                with self.world.offsite.running() if "s3://" in line else nullcontext():
                    self.run(line)
        else:
            for line in quoted_commands(text):
                self.run(line)

    def free_space(self, said: str) -> bool:
        if not re.search("space|free at|add_disk", said) or not self.world.bays.free():
            return False
        note("operator: frees space")
        return True

    def holds(self, condition: str | None, servers: list[str]) -> bool:
        are_all_mounted = not self.world.bays.pulled
        match condition:
            case None | "" | "own_server":
                return True
            case "disk_lost" | "disk_failing" | "loss_accepted":
                sound = [holder for holder in self.world.holders() if holder not in self.unsound_disks]
                if any(name in holder.servers() for holder in sound for name in servers):
                    return False
                # A server that is merely slow to start gets its time.
                return are_all_mounted and bool(self.unsound_disks) and self.has_waited()
            case "right_disk":
                return are_all_mounted
            case "nothing_newer":
                if self.knows_newer_backup():
                    raise NewerBackup
                return not self.mount_disks() and not self.heeds_warning()
        return False

    def heeds_warning(self) -> bool:
        """`serve` may have named a backup with the files that they miss."""
        world = self.world
        _, warning, way = world.server.said().partition("To keep them, stop this server")
        if not warning or not world.ledger.owed - (world.client.listing() or frozenset()):
            return False
        world.server.stop()
        self.follow(command_lines(way))
        return True

    def has_waited(self) -> bool:
        """The first call starts the wait."""
        return time.monotonic() >= self.due.setdefault("trouble", time.monotonic()) + 2 * HESITATION

    def delete_lost_files(self) -> None:
        """Those that fsck names, so that the life can go on. Never one that is owed."""
        world = self.world
        listed = {file.key: file for file in world.client.listing() or ()}
        for key, version in sorted(lost_versions(world)):
            if key in listed and world.ask(f"stat dfs://{BUCKET}/{key}").get("version") == version:
                if world.client.reads(listed[key]):
                    if (key, version) in lost_versions(world) and len(world.ask("cluster check")["problems"]) == 1:
                        raise BrokenPromise(f"fsck names {key} as lost, and it can be read")
                    continue
                if listed[key] in world.ledger.owed:
                    continue
                if key.startswith(SYNCED):
                    world.watcher.release({file for file in {listed[key], *world.watcher.local()} if file.key == key})
            self.commands -= 1
            self.run(f"dfsctl rm --version {version} dfs://{BUCKET}/{key}")


def lost_versions(world: World) -> set[tuple[str, int]]:
    lacking = world.ask("cluster fsck").get("files", [])
    return {(one["path"].split(f"/{BUCKET}/", 1)[1], one["version"]) for one in lacking if one["present"] == 0}
