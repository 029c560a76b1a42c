"""The steps on files. A step is a line `CLIENT VERB ARGUMENTS`, and one whose handle is not open does nothing."""

import fcntl
import itertools
import os
import time

from twins import calls
from twins.checks import LAG_SECONDS, Checks, Diverged, attempt
from twins.clients import MOUNTS
from twins.disk import Handle

ACCESS = {
    "r": os.O_RDONLY,
    "rw": os.O_RDWR,
    "create": os.O_RDWR | os.O_CREAT,
    "excl": os.O_RDWR | os.O_CREAT | os.O_EXCL,
    "trunc": os.O_RDWR | os.O_CREAT | os.O_TRUNC,
    "append": os.O_RDWR | os.O_CREAT | os.O_APPEND,
}
LOCKS = {"sh": fcntl.LOCK_SH | fcntl.LOCK_NB, "ex": fcntl.LOCK_EX | fcntl.LOCK_NB, "un": fcntl.LOCK_UN}
ON_HANDLE = {"read", "write", "truncate", "copy", "fsync", "close", "flock", "fchmod", "child"}


class FileSteps(Checks):
    def __init__(self, clients):
        super().__init__(clients)
        self.tokens, self.hurried, self.lagging = itertools.count(1), set(), set()

    def take(self, line):
        """False: the script ends here."""
        client, verb, *words = line.split()
        if client in self.lagging - self.hurried:
            self.catch_up(client)
        self.lagging = set(MOUNTS) - {client}
        try:
            self.do(client, verb, *words)
        except Diverged:
            return False
        return True

    def do(self, client, verb, *words):
        self.begin(client, verb)
        if verb in ON_HANDLE:
            if not (handle := self.handles.get((client, words[0]))):
                return
            inode, words = handle.inode, (handle, *words[1:])
            self.may_be_stale = handle.is_behind or inode.is_contested or not (inode.has_name or self.has_trash)
            self.setting = "" if inode.has_name else ", by a handle of a deleted or replaced file"
        self.has_acted |= verb in ("flock", "fsync", "hurry", "evict", "restart")
        getattr(self, f"{'dfsctl' if client == 'dfsctl' else 'do'}_{verb}")(*words)

    def content(self, blocks):
        return tuple(next(self.tokens) for _ in range(int(blocks)))

    def key_of(self, handle):
        return next(key for key, other in self.handles.items() if other is handle)

    def reveal(self, *places):
        """Other clients know a new file only after its commit."""
        found = [self.disk.inode(place.local, follow) for place in places for follow in [True, False]]
        for inode in list(self.disk.inodes.values()):
            is_foreign = inode.creator not in (None, self.client) and inode.has_name
            if is_foreign and (inode in found or self.disk.at(inode.path.parent) in found):
                self.commit_creation(inode)
        self.may_be_stale |= any(inode and inode.is_contested for inode in found)

    def commit_creation(self, inode):
        step = self.client, self.verb, self.setting, self.may_be_stale
        self.do(inode.creator, "fsync", self.key_of(self.drafts_of(inode)[0])[1])
        self.client, self.verb, self.setting, self.may_be_stale = step

    def changed(self, handle, draft, content=()):
        inode = handle.inode
        if handle.is_behind:
            inode.contest()
        for other in self.handles_of(inode):
            if not other.shares_pages_with(handle):
                other.fall_behind()
        if handle.access != "append" or draft == "resize":
            inode.excused |= inode.loose
        elif inode.is_contested:
            inode.loose.update(content)
        handle.draft = draft
        inode.changers.add(handle.client)
        inode.note_content()

    def committed(self, handle, by_all=False):
        inode = handle.inode
        if handle.draft:
            inode.creator = None
        for other in [handle, *self.handles_of(inode)]:
            if other is handle or (by_all and other.shares_pages_with(handle)):
                other.draft = ""
        if inode.is_contested:
            self.audit([inode])
        elif not self.drafts_of(inode):
            inode.creator, inode.committed = None, len(inode.past) - 1
            inode.settle()

    def on_handle(self, action, handle, *arguments):
        return self.both(action, (handle.remote, *arguments), (handle.local, *arguments))

    def register(self, slot, descriptors, access):
        inode = self.disk.inode((None, f"/proc/self/fd/{descriptors[1]}"))
        handle = self.handles[self.client, slot] = Handle(self.client, inode, *descriptors, access)
        if not (found := self.on_handle(calls.number, handle)):
            self.fail("fstat gives ESTALE just after an open", slot)
        handle.number = found[0]
        self.check_number(handle)
        return handle

    def do_open(self, slot, path, access, mode="644"):
        if (self.client, slot) in self.handles or not (place := self.place(path)):
            return
        self.reveal(place)
        is_new, arguments = not self.disk.inode(place.local), (ACCESS[access], int(mode, 8))
        if not (opened := self.both(calls.open_at, (place.remote, *arguments), (place.local, *arguments))):
            return
        handle = self.register(slot, opened, access)
        inode, drafts = handle.inode, self.drafts_of(handle.inode)
        handle.since, handle.has_created = inode.committed, is_new
        if inode.is_contested or any(not other.shares_pages_with(handle) for other in drafts):
            handle.fall_behind()
        else:
            self.soon_equal(calls.mode, handle.remote, handle.local)
        if access != "excl" and (is_new or access == "trunc"):
            self.changed(handle, "resize")
        if is_new and access != "excl":
            inode.creator = self.client
            if self.disk.lacks_marker(inode.path.parent):
                self.commit_creation(inode)

    def do_read(self, handle):
        if found := self.on_handle(calls.read, handle):
            self.check_read(handle, found[0])

    def do_write(self, handle, blocks, at="0"):
        if handle.access != "r" and self.on_handle(calls.write, handle, content := self.content(blocks), int(at)):
            self.changed(handle, "write", content)

    def do_truncate(self, handle, blocks):
        if handle.access != "r" and self.on_handle(os.ftruncate, handle, int(blocks) * calls.BLOCK):
            self.changed(handle, "resize")

    def do_copy(self, target, slot):
        source = self.handles.get((self.client, slot))
        if not source or source.inode is target.inode or target.access in ("r", "append"):
            return
        # A copy that fails halfway would leave the disk in doubt.
        is_sure = not (source.is_behind or source.inode.is_contested) and (source.inode.has_name or self.has_trash)
        if is_sure and (size := len(source.inode.past[-1]) * calls.BLOCK):
            if self.both(calls.copy, (source.remote, target.remote, size), (source.local, target.local, size)):
                self.changed(target, "write")

    def do_fsync(self, handle):
        self.check_commit(self.on_mount(os.fsync, handle.remote)[0])
        self.committed(handle, by_all=True)

    def do_close(self, handle, *how):
        self.check_commit(self.release(self.key_of(handle), *how))
        self.committed(handle)

    def check_commit(self, outcome):
        if outcome != "ok" and not (outcome == "ESTALE" and self.may_be_stale):
            self.fail(f"{self.verb} gives {outcome}, not ok", "no other client has changed the file")

    def do_child(self, handle, blocks):
        """A child writes and is the last to close. Then the other mount reads."""
        inode = handle.inode
        is_alone = all(other is handle or other.access == "r" for other in self.handles_of(inode))
        is_calm = not any(other.is_contested for other in self.disk.inodes.values())
        if handle.access == "r" or self.may_be_stale or not (inode.has_name and is_alone and is_calm):
            return
        [reader], content = set(MOUNTS) - {self.client}, self.content(blocks)
        calls.write(handle.local, content, 0)
        self.changed(handle, "write")
        self.do_close(handle, calls.write_in_child, content)
        self.client, self.setting = reader, ", after a child's exit"
        self.do_cat(str(inode.path.relative_to(self.disk.root)))

    def do_flock(self, handle, kind):
        inode, end = handle.inode, time.monotonic() + LAG_SECONDS
        holders = [other for other in self.handles_of(inode) if other.lock and other.client == self.client]
        wanted = attempt(fcntl.flock, handle.local, LOCKS[kind])[0]
        got = self.on_mount(fcntl.flock, handle.remote, LOCKS[kind])[0]
        # A close does not wait for the end of its lock.
        while (got, wanted) == ("EAGAIN", "ok") and inode.has_name and time.monotonic() < end:
            got = self.on_mount(fcntl.flock, handle.remote, LOCKS[kind])[0]
        is_excused = (got == "ESTALE" and self.may_be_stale) or (got in ("ok", "EAGAIN") and not inode.has_name)
        old_locks = [other for old in inode.uploaded_over for other in self.handles_of(old) if other.lock]
        is_excused |= got == "EAGAIN" and bool(old_locks)
        if got != wanted and not is_excused:
            self.note(f"flock gives {got}, not {wanted}", f"flock {kind}")
        is_granted, was_writing = kind != "un" and got == wanted == "ok", handle.lock == "ex"
        handle.lock = kind if is_granted else ""
        if not is_granted and kind != "un":
            # A refused conversion may or may not end the old lock.
            fcntl.flock(handle.local, fcntl.LOCK_UN)
            self.on_mount(fcntl.flock, handle.remote, fcntl.LOCK_UN)
        if inode.is_contested:
            inode.is_locked_empty |= any(other.draft == "resize" for other in self.drafts_of(inode))
            self.audit([inode])
        elif kind == "un" and was_writing and inode.has_name:
            self.committed(handle, by_all=True)
        elif is_granted and inode.has_name and not (holders or handle.may_inherit_lock or self.drafts_of(inode)):
            handle.is_behind, handle.since = False, inode.committed

    def do_fchmod(self, handle, mode):
        if self.on_handle(os.fchmod, handle, int(mode, 8)):
            self.chmodded(handle.inode, handle.is_behind)

    def do_chmod(self, path, mode):
        if place := self.place(path):
            self.reveal(place)
            self.outwait_old_name(place)
            if self.both(calls.chmod, (place.remote, int(mode, 8)), (place.local, int(mode, 8))):
                self.chmodded(self.disk.inode(place.local), False)

    def outwait_old_name(self, place):
        """The kernel does not tell the mount whether a chmod has come by a name or by a descriptor."""
        inode, end = self.disk.inode(place.local), time.monotonic() + LAG_SECONDS
        others = [other for other in self.handles.values() if other.client == self.client and other.inode is not inode]
        numbers = {other.number for other in others if other.was_renamed}
        while numbers and self.on_mount(calls.number_at, place.remote)[1] in numbers and time.monotonic() < end:
            time.sleep(0.05)

    def chmodded(self, inode, is_behind):
        """It is a change of the file, which waits in its mount's draft, or for the first write of its creator."""
        is_written_elsewhere = any(other.client != self.client for other in self.drafts_of(inode))
        is_empty = not inode.past[-1] or (is_written_elsewhere and not inode.past[inode.committed])
        for handle in self.handles_of(inode):
            if handle.has_created and handle.client == self.client and is_empty and not handle.draft:
                self.changed(handle, "resize")
        inode.modes.add(inode.mode)
        inode.changers.add(self.client)
        inode.has_drafted_mode |= is_behind or any(other.client == self.client for other in self.drafts_of(inode))
        if is_behind or (inode.has_drafted_mode and len(inode.changers) > 1):
            inode.contest()
        if not self.drafts_of(inode):
            if inode.is_contested:
                self.audit([inode])
            else:
                inode.settle()

    def once(self, path, access, *steps):
        self.verb = "open"
        self.do_open("once", path, access)
        for verb, *words in [*steps, ["close"]]:
            if handle := self.handles.get((self.client, "once")):
                self.verb = verb
                self.may_be_stale = handle.is_behind or handle.inode.is_contested
                getattr(self, f"do_{verb}")(handle, *words)

    def do_cat(self, path):
        self.once(path, "r", ["read"])

    def do_save(self, path, blocks):
        self.once(path, "trunc", ["write", blocks])

    def do_append(self, path):
        self.once(path, "append", ["write", "1"])

    def do_hurry(self):
        """From now on this mount gets no time to read the change feed before its steps."""
        self.hurried.add(self.client)

    def do_evict(self):
        self.clients.evict(self.client)

    def do_restart(self, how):
        inodes = {handle.inode for handle in self.handles.values() if handle.client == self.client and handle.draft}
        self.clients.stop(self.client, how)
        for key in [key for key in self.handles if key[0] == self.client]:
            self.release(key)
        if errors := self.clients.start_again(self.client, self.folder):
            self.fail("a draft stays in the spool", str(errors))
        for inode in inodes:
            inode.contest()
        self.audit([inode for inode in self.disk.inodes.values() if inode.is_contested and inode in inodes])
