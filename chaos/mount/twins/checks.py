"""Compares what a mount does with what the disk does. The header of twin.py gives the rules."""

import errno
import os
import time
from dataclasses import dataclass

from twins import calls
from twins.clients import MOUNTS
from twins.disk import Disk

# The kernel keeps names and attributes for a second.
LAG_SECONDS = float(os.environ.get("CHAOS_LAG_SECONDS", "2"))
CONFLICT = ".conflict-"


class Diverged(Exception):
    """The mounts and the disk differ, so further steps would show nothing new."""


@dataclass
class Place:
    remote: tuple
    local: tuple
    held: object = None


def attempt(action, *arguments):
    """The name of the error, or "ok", and the value."""
    try:
        return "ok", action(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno], None


class Checks:
    """One script, in a new folder of the bucket."""

    def __init__(self, clients):
        self.clients, self.folder = clients, f"run{next(clients.folders)}"
        self.disk = Disk(clients.home / self.folder)
        self.disk.root.mkdir()
        clients.programs["a"](os.mkdir, clients.tops["a"] / self.folder)
        self.handles, self.numbers = {}, {}
        # By kind: the detail of its first occurrence.
        self.faults = {}
        self.has_trash = clients.kind != "keep-0"
        self.begin("a", "")

    def begin(self, client, verb):
        self.client, self.verb = client, verb
        # What is special about the step's handle or directory, and whether it may give ESTALE.
        self.setting, self.may_be_stale = "", False
        self.has_acted = client == "dfsctl"

    def note(self, kind, detail):
        self.faults.setdefault(f"{kind}{self.setting}", detail)

    def fail(self, kind, detail):
        self.note(kind, detail)
        raise Diverged

    def on_mount(self, action, *arguments, client=None):
        return attempt(self.clients.programs[client or self.client], action, *arguments)

    def place(self, text, client=None):
        """`p/x`, or `d1:x` in a held directory. None if that is not held."""
        slot, _, path = text.rpartition(":")
        client = client or self.client
        drafts = [handle.inode for handle in self.handles.values() if handle.draft and handle.client == self.client]
        if not self.setting and any(inode.is_contested and not inode.has_name for inode in drafts):
            self.setting = ", beside a draft of a deleted or replaced file"
        if not slot:
            remote = self.clients.tops[client] / self.folder / path
            return Place((None, str(remote)), (None, str(self.disk.root / path)))
        if not (held := self.handles.get((client, slot))):
            return None
        if held.stale_because:
            self.setting, self.may_be_stale = f", in a directory that {held.stale_because}", True
        return Place((held.remote, path), (held.local, path), held)

    def handles_of(self, inode):
        return [handle for handle in self.handles.values() if handle.inode is inode]

    def drafts_of(self, inode):
        return [handle for handle in self.handles_of(inode) if handle.draft]

    def both(self, action, remote, local):
        """Returns the two values, or None if the call has rightly failed."""
        got, value = self.on_mount(action, *remote)
        if got == "ESTALE" and self.may_be_stale:
            return None
        wanted, local_value = attempt(action, *local)
        if got != wanted:
            # In a special setting, one cause is behind the errors of many calls.
            kind = "another result" if self.setting else f"{self.verb} gives {got}, not {wanted}"
            cause = f" ({self.clients.last_warning(self.client)})" if got == "EIO" else ""
            self.fail(kind, f"{self.verb} gives {got}{cause}, and {wanted} on the disk")
        self.has_acted |= got == "ok"
        return (value, local_value) if got == "ok" else None

    def soon_equal(self, action, remote, local, view=lambda value: value):
        """For what follows the change feed."""
        wanted, end = attempt(action, local), time.monotonic() + LAG_SECONDS
        while True:
            got = self.on_mount(action, remote)
            if got[0] == "ESTALE" and self.may_be_stale:
                return
            if got[0] == wanted[0] and (got[0] != "ok" or view(got[1]) == view(wanted[1])):
                return
            if time.monotonic() > end:
                self.fail(f"{action.__name__} stays wrong", f"{got}, and {wanted} on the disk")
            self.catch_up(self.client)
            time.sleep(0.05)

    def catch_up(self, client):
        self.on_mount(calls.miss, (None, self.clients.tops[client]), client=client)

    def check_number(self, handle):
        inode = handle.inode
        earlier = self.numbers.setdefault((handle.client, handle.number), inode)
        if earlier is not inode and not (inode.had_no_marker or earlier.had_no_marker):
            kinds = "folders" if inode.is_folder or earlier.is_folder else "files"
            kind = f"one st_ino for two {kinds}" + (" that both exist" if earlier.has_name else " in turn")
            self.faults.setdefault(kind, f"st_ino {handle.number}")

    def check_tokens(self, inode, content, reader):
        if foreign := set(content) - inode.tokens:
            kind = "bytes that were never written" if calls.GARBAGE in foreign else "another file's bytes"
            self.fail(f"{reader} {kind}", f"{content}, and {inode.past[-1]} on the disk")

    def check_read(self, handle, content):
        inode = handle.inode
        self.check_tokens(inode, content, "a read gives")
        if inode.is_contested or (handle.is_behind and inode.was_contested):
            return
        if content not in (inode.past[handle.since :] if handle.is_behind else inode.past[-1:]):
            kind = "outdated content" if content in inode.past else "a content that the file never had"
            self.fail(f"a read gives {kind}", f"{content}, and {inode.past[-1]} on the disk")

    def check_mode(self, inode, mode, what):
        is_race = inode.has_drafted_mode and len(inode.changers) > 1
        if inode.has_name and mode & ~inode.mode and not (is_race and mode in inode.modes):
            whose = "another client's" if len(inode.changers) > 1 else "its mount's"
            self.faults.setdefault(f"{what} lacks {whose} chmod", f"{mode:o}, and {inode.mode:o} on the disk")

    def check_files(self, found):
        files = set(self.disk.walk()[1])
        unborn = {path for path in files if self.disk.at(path).creator}
        if wrong := (found ^ files) - unborn:
            kind = "a file has the wrong name" if wrong - files and wrong & files else "a file is missing"
            kind = kind if wrong & files else "a file is left over"
            self.fail(kind, f"the bucket has {sorted(found)}, and the disk {sorted(files)}")

    def fetch(self, path, what):
        outcome, value = self.on_mount(calls.content_and_mode, self.place(path).remote)
        if outcome != "ok":
            self.fail(f"{what} gives {outcome}", path)
        return value

    def audit(self, inodes):
        """After a step that may have committed contested files. It takes their conflict copies out of the bucket."""
        found = self.clients.files(self.folder)
        if any(CONFLICT in path for path in found) and self.drop_handles(inodes):
            found = self.clients.files(self.folder)
        copies = sorted(path for path in found if CONFLICT in path)
        for path in copies:
            self.assign(path, *self.fetch(path, "a conflict copy"))
        if copies:
            self.clients.remove(*[f"{self.folder}/{path}" for path in copies])
            self.doubt_witnesses("dfsctl")
            for client in MOUNTS:
                self.catch_up(client)
        found -= set(copies)
        self.check_files(found)
        for inode in inodes:
            if inode.is_contested and not self.drafts_of(inode):
                self.settle(inode, found)

    def assign(self, path, content, mode):
        """A copy_file_range can give several files the same tokens."""
        contested = [inode for inode in self.disk.inodes.values() if inode.is_contested]
        owners = [inode for inode in contested if set(content) <= inode.tokens]
        if not owners:
            is_one_file = any(set(content) <= inode.tokens for inode in self.disk.inodes.values())
            kind = "a conflict copy without a race" if is_one_file else "a conflict copy mixes files"
            self.fail(kind, f"{path} has {content}")
        for inode in owners:
            inode.copies.append(content)
        if len(owners) == 1:
            self.check_mode(owners[0], mode, "a fragment" if path.endswith(".partial") else "a conflict copy")

    def settle(self, inode, found):
        """No write is lost, and the disk then takes the content that has won."""
        if inode.has_name:
            path = str(inode.path.relative_to(self.disk.root))
            content, mode = self.fetch(path, "a contested file") if path in found else ((), inode.mode)
            self.check_tokens(inode, content, "a contested file has")
            kept = {calls.HOLE, *content, *inode.excused}.union(*inode.copies)
            if lost := set(inode.past[-1]) - kept:
                is_copied = any(other is not inode and lost & other.tokens for other in self.disk.inodes.values())
                kind = "copied bytes are lost" if is_copied else "a write is lost"
                kind += ", after a lock on a truncated file" * inode.is_locked_empty
                self.faults.setdefault(kind, f"{path} has {content}, its copies {inode.copies}, not {inode.past[-1]}")
            is_mode_in_copy = inode.has_drafted_mode and inode.copies and content == inode.past[inode.committed]
            if set(content) & set(inode.past[-1]) - {calls.HOLE} and not is_mode_in_copy:
                self.check_mode(inode, mode, "a contested file")
            if path in found:
                inode.adopt(content, mode)
            else:
                inode.path.unlink()
        for handle in self.handles_of(inode):
            handle.fall_behind()
        inode.creator, inode.committed = None, len(inode.past) - 1
        inode.settle()

    def doubt_witnesses(self, client):
        for handle in self.handles.values():
            is_held = handle.inode.is_folder and handle.client != client and not handle.stale_because
            if is_held and handle.inode.has_name and self.disk.lacks_marker(handle.inode.path):
                handle.stale_because = "has no marker"

    def drop_handles(self, inodes):
        """Those of a loser follow it to its conflict copy, which the disk does not have."""
        lost = [key for key, handle in self.handles.items() if key[0] == self.client and handle.inode in inodes]
        for key in lost:
            self.release(key)
        return lost

    def release(self, key, action=os.close, *arguments):
        """Returns the outcome on the mount."""
        handle, self.has_acted = self.handles.pop(key), True
        if handle.draft == "resize":
            # Its commit would come after the close has returned.
            self.on_mount(os.fsync, handle.remote, client=handle.client)
        outcome = self.on_mount(action, handle.remote, *arguments, client=handle.client)[0]
        for other in self.handles_of(handle.inode):
            other.may_inherit_lock |= bool(handle.lock) and other.client == handle.client
        handle.close_local()
        return outcome

    def end(self):
        for key in list(self.handles):
            self.release(key)
        self.disk.close()
