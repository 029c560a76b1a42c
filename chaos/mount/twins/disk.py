"""The local folder that repeats each step, and what is known of its inodes beside what the disk says."""

import fcntl
import os
import stat
from dataclasses import dataclass, field
from pathlib import Path

from twins import calls


class Inode:
    """It stays open, so that the disk gives its number to no other."""

    def __init__(self, descriptor):
        self.descriptor, self.link = descriptor, f"/proc/self/fd/{descriptor}"
        self.is_folder = stat.S_ISDIR(os.fstat(descriptor).st_mode)
        # Each content that it has had, and the index of the last one that was surely committed.
        self.past, self.committed = [()], 0
        self.names = set()
        # The mount that has created it, until a commit is sure.
        self.creator = None
        # A folder that a put has implied has no marker.
        self.has_marker, self.had_no_marker = True, False
        # A mount may have two inodes for it, since a handle was behind.
        self.was_shared = False
        self.was_contested = False
        # The files that puts have replaced under its name.
        self.uploaded_over = []
        self.settle()

    def settle(self):
        # A commit may lose, or has become a fragment. Only the audit knows the file's content then.
        self.is_contested = False
        # A lock was asked for while a truncation was uncommitted.
        self.is_locked_empty = False
        # The contents of its conflict copies.
        self.copies = []
        # Contested appends land elsewhere than on the disk, where a later edit may rightly overwrite them.
        self.loose, self.excused = set(), set()
        # The mounts that have changed it, the modes that it has had, and whether one of those was in a draft.
        self.changers, self.modes, self.has_drafted_mode = set(), {self.mode}, False

    def contest(self):
        self.is_contested = self.was_contested = True

    @property
    def has_name(self):
        return os.fstat(self.descriptor).st_nlink > 0

    @property
    def path(self):
        return Path(os.readlink(self.link)) if self.has_name else None

    @property
    def mode(self):
        return stat.S_IMODE(os.fstat(self.descriptor).st_mode)

    @property
    def tokens(self):
        return {calls.HOLE}.union(*self.past)

    def note_content(self):
        self.past.append(calls.content_and_mode((None, self.link))[0])

    def adopt(self, content, mode):
        Path(self.link).write_bytes(calls.encode(content))
        os.chmod(self.link, mode)
        self.note_content()


@dataclass(eq=False)
class Handle:
    """An open file or a held directory, on a mount and on the disk."""

    client: str
    inode: Inode
    remote: int
    local: int
    access: str
    number: int = 0
    has_created: bool = False
    # The index of the first content that it may show.
    since: int = 0
    # Another client has changed, replaced or deleted its file.
    is_behind: bool = False
    # Another client has renamed its file, or a folder around it.
    was_renamed: bool = False
    # "write" or "resize": its last change, while that may be uncommitted.
    draft: str = ""
    lock: str = ""
    # The release of a locked sibling may still be under way, so its own lock may not be the first.
    may_inherit_lock: bool = False
    # Why a held directory may give ESTALE.
    stale_because: str = ""

    def shares_pages_with(self, other):
        return self.client == other.client and (self.number == other.number or not self.inode.was_shared)

    def close_local(self):
        # A program that another job is just starting has the descriptor too.
        fcntl.flock(self.local, fcntl.LOCK_UN)
        os.close(self.local)

    def fall_behind(self):
        self.is_behind = self.inode.was_shared = True
        if self.draft:
            self.inode.contest()


@dataclass
class Disk:
    root: Path
    inodes: dict = field(default_factory=dict)

    def inode(self, place, follow=True):
        """None if the place has none."""
        try:
            descriptor = calls.open_at(place, os.O_PATH | (0 if follow else os.O_NOFOLLOW))
        except OSError:
            return None
        number = os.fstat(descriptor).st_ino
        if number in self.inodes:
            os.close(descriptor)
        else:
            self.inodes[number] = Inode(descriptor)
        return self.inodes[number]

    def at(self, path):
        return self.inode((None, self.root / path), follow=False)

    def walk(self):
        """The paths of its folders, and those of its files and links."""
        folders, files = [], []
        for top, inner, names in os.walk(self.root):
            self.at(top).names.update(inner, names)
            folders += [os.path.relpath(f"{top}/{name}", self.root) for name in inner]
            files += [os.path.relpath(f"{top}/{name}", self.root) for name in names]
        return sorted(folders), sorted(files)

    def lacks_marker(self, path):
        """Whether this folder, or one around it, has none."""
        return any(not self.at(part).has_marker for part in [path, *path.parents] if self.root in part.parents)

    def close(self):
        for inode in self.inodes.values():
            os.close(inode.descriptor)
