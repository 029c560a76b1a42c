"""Writes, edits, renames and reads on a mount, and holds it to what its guide promises in an outage.

- A call fails only with EIO, and only after the mount's timeout.
- After an fsync or close that has succeeded, another client reads the new content.
- After one that has failed, the spool commits that content later, perhaps as a conflict copy.
- Any other call that has failed may or may not take effect.
"""

import contextlib
import errno
import os
import time
from dataclasses import dataclass

from mount_cases import MIB, until
from worker import PAUSE, Worker, content, digest

# Shorter than many faults, so that commits do fail.
TIMEOUT = 4
# The kernel passes so much in one request, so a write that fails takes effect as a whole or not at all.
PIECE = 64 * 1024


@dataclass
class File:
    name: str
    # None: it does not exist.
    data: bytes | None


class MountWorker(Worker):
    # No empty file, which is committed only after its close.
    LENGTHS = [10, 1000, 16 * 1024, 100_000, 100_000, MIB, 5 * MIB]

    def __init__(self, bucket, mount):
        super().__init__(bucket)
        self.mount = mount
        # The possible digests of files whose change has failed, by name. They are not touched again.
        self.in_doubt = {}
        # The two names and the digest of each rename that has failed.
        self.failed_renames = []

    @contextlib.contextmanager
    def call(self, what, errors):
        """Adds the failure of the block to `errors`."""
        start = time.monotonic()
        try:
            yield
        except OSError as error:
            waited = time.monotonic() - start
            assert error.errno == errno.EIO and waited >= TIMEOUT - 1, f"{what} failed after {waited:.1f} s: {error}"
            self.failed(f"{what}: EIO")
            errors.append(error)

    def new_content(self, length):
        return content(f"{self.bucket} {next(self.serials)}", length)

    def create(self, slot):
        self.slots[slot] = File(self.new_name(), None)
        self.write(slot, "create", os.O_CREAT, 0, self.new_content(self.draw.choice(self.LENGTHS)))

    def read(self, file):
        got, errors = bytearray(), []
        with self.call("read", errors), open(self.mount.path / file.name, "rb", buffering=0) as opened:
            os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            while piece := opened.read(MIB):
                got += piece
        is_right = file.data.startswith(got) if errors else file.data == got
        assert is_right, f"the mount gives {len(got)} wrong bytes for {file.name}, which has {len(file.data)}"
        if not errors:
            self.succeeded("read")
        return not errors

    def change(self, slot):
        size, patch = len(self.slots[slot].data), self.new_content(self.draw.choice([10, 5000, 200_000]))
        match self.draw.randrange(7):
            case 0 | 1:
                self.write(slot, "rewrite", os.O_TRUNC, 0, self.new_content(self.draw.choice(self.LENGTHS)))
            case 2 | 3:
                self.write(slot, "edit", 0, self.draw.randrange(size), patch)
            case 4:
                self.write(slot, "append", os.O_APPEND, size, patch)
            case 5:
                self.rename(slot)
            case 6:
                self.delete(slot)

    def write(self, slot, what, flags, offset, new):
        file, errors = self.slots[slot], []
        data = bytearray(b"" if flags & (os.O_CREAT | os.O_TRUNC) else file.data)
        with self.call("open", errors):
            descriptor = os.open(self.mount.path / file.name, os.O_WRONLY | flags, 0o644)
        if errors:
            return self.give_up(slot, file.data, data)
        written, unsure = 0, []
        while written < len(new) and not errors:
            at, piece = offset + written, new[written : written + PIECE]
            with self.call("write", errors):
                piece = piece[: os.pwrite(descriptor, piece, at)]
            if errors:
                unsure.append(bytes(data))
            data[at : at + len(piece)] = piece
            written += len(piece)
        # So that faults begin while there is something to commit.
        time.sleep(PAUSE)
        if not errors and self.draw.randrange(2) == 0:
            with self.call("fsync", errors):
                os.fsync(descriptor)
            if not errors:
                self.assert_committed(file.name, data)
        with self.call("close", errors):
            os.close(descriptor)
        if errors:
            return self.give_up(slot, data, *unsure)
        file.data = bytes(data)
        self.succeeded(what)
        self.assert_committed(file.name, data)

    def assert_committed(self, name, data):
        self.cat(name, [data], "--timeout", TIMEOUT)

    def rename(self, slot):
        file, name, errors = self.slots[slot], self.new_name(), []
        with self.call("rename", errors):
            os.rename(self.mount.path / file.name, self.mount.path / name)
        if errors:
            self.failed_renames.append((file.name, name, digest(file.data)))
            self.slots[slot] = None
        else:
            file.name = name
            self.succeeded("rename")

    def delete(self, slot):
        file, errors = self.slots[slot], []
        with self.call("unlink", errors):
            os.unlink(self.mount.path / file.name)
        if errors:
            return self.give_up(slot, file.data, None)
        self.slots[slot] = None
        self.succeeded("delete")

    def give_up(self, slot, *possible):
        self.in_doubt[self.slots[slot].name] = {digest(data) for data in possible}
        self.slots[slot] = None

    def settle(self):
        until("the mount to commit what is in its spool", lambda: not self.mount.pending(), pause=1)

    def verify(self, found):
        for key, stored in found.items():
            path = self.mount.path / key
            shown = until(f"{key} on the mount", lambda path=path: digest(path.read_bytes()), tolerated=OSError)
            assert shown == stored, f"the mount and the bucket differ in {key}"
        for file in self.files():
            assert found.pop(file.name, None) == digest(file.data), f"{file.name} was closed, and is lost or wrong"
        for old, new, wanted in self.failed_renames:
            both = {found.pop(old, None), found.pop(new, None)}
            assert both == {wanted, None}, f"the rename of {old} to {new} has failed, and left {both}"
        for name, possible in self.in_doubt.items():
            copies = [found.pop(key) for key in list(found) if key.startswith(f"{name}.conflict-")]
            self.outcomes["conflict copies"] += len(copies)
            assert possible & {found.pop(name, None), *copies}, f"{name} lacks what was written before its call failed"
