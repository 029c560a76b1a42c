"""The steps on names and directories, by a mount and by dfsctl."""

import contextlib
import os
from pathlib import Path

from twins import calls
from twins.checks import CONFLICT, attempt
from twins.files import FileSteps


class Twin(FileSteps):
    def do_hold(self, slot, path):
        place = self.place(path)
        if (self.client, slot) not in self.handles and self.disk.inode(place.local):
            self.on_mount(calls.miss, place.remote)
            flags = os.O_RDONLY | os.O_DIRECTORY
            if opened := self.both(calls.open_at, (place.remote, flags), (place.local, flags)):
                self.register(slot, opened, "r")

    def do_leave(self, slot):
        if (self.client, slot) in self.handles:
            self.release((self.client, slot))

    def do_stat(self, path):
        if place := self.place(path):
            self.reveal(place)
            inode = self.disk.inode(place.local, follow=False)
            if not inode or not (inode.is_contested or self.drafts_of(inode)):
                self.soon_equal(calls.status, place.remote, place.local)

    def do_ls(self, path):
        if not (place := self.place(path)):
            return
        files = self.disk.walk()[1]
        unsure = {Path(file).name for file in files if self.disk.at(file).creator not in (None, self.client)}
        if place.held and place.held.stale_because:
            shown = {name for name in self.on_mount(calls.listing, place.remote)[1] or () if CONFLICT not in name}
            if shown - place.held.inode.names:
                self.fail("a listing shows another folder", f"{sorted(shown)}")

        def sure(names):
            return {name for name in names - unsure if CONFLICT not in name}

        self.soon_equal(calls.listing, place.remote, place.local, sure)

    @contextlib.contextmanager
    def names_change(self):
        """Tells the handles of other clients what the step has done to them."""
        self.doubt_witnesses(self.client)
        self.disk.walk()
        before = {handle: handle.inode.path for handle in self.handles.values() if handle.client != self.client}
        yield
        for path in reversed(self.disk.walk()[0]):
            if not self.disk.at(path).has_marker and not os.listdir(self.disk.root / path):
                if self.client == "dfsctl":
                    os.rmdir(self.disk.root / path)
                    self.clients.lose_folder(f"{self.folder}/{path}")
                else:
                    self.disk.at(path).has_marker = True
        for handle, path in before.items():
            if handle.inode.is_folder and handle.inode.path != path:
                handle.stale_because = f"another client has {'renamed' if handle.inode.has_name else 'removed'}"
            elif path and not handle.inode.has_name:
                handle.fall_behind()
            elif handle.inode.path != path:
                handle.was_renamed = True

    def change_names(self, action, paths, *arguments):
        places = [self.place(path) for path in paths]
        if not all(places):
            return
        # An uncommitted file follows the rename of its folder.
        moved = self.disk.inode(places[0].local, follow=False) if action is calls.rename else None
        self.reveal(*places[bool(moved and moved.is_folder) :])
        remote, local = [place.remote for place in places], [place.local for place in places]
        replaced = self.disk.inode(places[1].local, follow=False) if moved and moved.is_folder else None
        with self.names_change():
            is_done = self.both(action, [*remote, *arguments], [*local, *arguments])
            if is_done and moved and replaced:
                # The marker of the empty folder under the new name stays.
                moved.has_marker |= replaced.has_marker
        if moved and moved.creator and moved.has_name and self.disk.lacks_marker(moved.path.parent):
            self.commit_creation(moved)
        if moved and moved.is_contested:
            self.audit([moved])
        elif is_done and self.setting:
            self.audit([])

    def do_rename(self, source, target):
        self.change_names(calls.rename, [source, target])

    def do_unlink(self, path):
        self.change_names(calls.unlink, [path])

    def do_mkdir(self, path):
        self.change_names(calls.mkdir, [path])

    def do_rmdir(self, path):
        self.change_names(calls.rmdir, [path])

    def do_symlink(self, path, target):
        self.change_names(calls.symlink, [path], target)

    def dfsctl_put(self, path, blocks):
        local, data = self.disk.root / path, calls.encode(self.content(blocks))
        if not local.parent.parent.exists():
            return
        self.reveal(self.place(path, "a"))
        old = self.disk.at(path) if os.path.lexists(local) else None
        with self.names_change():
            if not local.parent.exists():
                local.parent.mkdir()
                folder = self.disk.at(local.parent)
                folder.has_marker, folder.had_no_marker = False, True
            (self.clients.home / "new").write_bytes(data)
            (self.clients.home / "new").rename(local)
            self.clients.put(f"{self.folder}/{path}", data)
        inode = self.disk.at(path)
        inode.note_content()
        inode.committed = 1
        inode.uploaded_over = [old, *old.uploaded_over] if old else []

    def dfsctl_rename(self, source, target):
        moved = self.disk.at(source)
        # dfsctl would merge two folders, or imply a missing one.
        if not moved or source == target or (moved.is_folder and self.disk.at(target)):
            return
        self.reveal(*[self.place(path, "a") for path in [source, target][moved.is_folder :]])
        with self.names_change():
            if attempt(os.rename, self.disk.root / source, self.disk.root / target)[0] == "ok":
                self.clients.move(f"{self.folder}/{source}", f"{self.folder}/{target}", moved.is_folder)

    def dfsctl_unlink(self, path):
        self.reveal(self.place(path, "a"))
        with self.names_change():
            if attempt(os.unlink, self.disk.root / path)[0] == "ok":
                self.clients.remove(f"{self.folder}/{path}")

    def dfsctl_expire(self):
        self.has_trash = False
        self.clients.empty_trash(self.folder)
