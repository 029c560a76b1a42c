"""Draws steps that fit what the disk has. Each script has its own few verbs, so a frequent fault hides no other."""

import os

from twins.clients import MOUNTS
from twins.files import ACCESS

FOLDERS, NAMES, FILES, DIRECTORIES = "pqr", "xyz", ["f1", "f2", "f3"], ["d1", "d2"]
MODES = ["600", "640", "644"]
# Each verb with its weight. It is a method of `Script`, and gives one step or the few that programs take together.
ALWAYS = {"open": 8, "read": 4, "write": 5, "close": 3, "cat": 5, "save": 4, "mkdir": 3}
SOMETIMES = {
    **{"append": 3, "truncate": 2, "copy": 4, "fsync": 2, "flock": 8, "chmod": 2, "fchmod": 3, "child": 2},
    **{"rename": 4, "unlink": 3, "replace": 2, "symlink": 3, "stat": 2, "ls": 2},
    **{"hold": 4, "move_folder": 2, "rmdir": 2, "evict": 2, "restart": 0.5},
    **{"put": 2, "mv": 1, "rm": 1, "expire": 0.5},
    # These are no verbs, and change how others are drawn.
    **{"hurry": 0, "nested": 0, "second_mount": 0},
}
CHANCES = {"second_mount": 0.95, "nested": 0.3, "hurry": 0.1}
# Verbs that show most together. Each script has one of these, with a double weight.
THEMES = [
    ["copy", "unlink", "expire", "restart"],
    ["hold", "move_folder", "rmdir", "ls"],
    ["flock", "unlink", "replace"],
    ["chmod", "fchmod", "restart"],
    ["symlink", "replace", "unlink", "hurry"],
    ["rename", "move_folder", "evict", "put", "mv", "rm"],
    ["append", "truncate", "fsync", "flock", "child"],
]
KNOWN = set(ALWAYS | SOMETIMES)
LEFT_OUT = set(os.environ.get("CHAOS_WITHOUT", "").replace(",", " ").split())
assert LEFT_OUT <= KNOWN, f"CHAOS_WITHOUT has {LEFT_OUT - KNOWN}, and takes only {' '.join(sorted(KNOWN))}"


class Script:
    def __init__(self, draw, twin):
        self.draw, self.pick, self.twin = draw, draw.choice, twin
        drawn = {verb: weight for verb, weight in SOMETIMES.items() if self.chance(CHANCES.get(verb, 0.2))}
        drawn |= {verb: 2 * SOMETIMES[verb] for verb in self.pick(THEMES)}
        self.verbs = {verb: weight for verb, weight in (ALWAYS | drawn).items() if verb not in LEFT_OUT}
        self.mounts = MOUNTS if "second_mount" in self.verbs else MOUNTS[:1]
        # With fewer names, more steps meet.
        self.names, self.folder_names = NAMES[: self.pick([2, 3])], FOLDERS[: self.pick([2, 3, 3])]
        self.last_path = self.names[0]

    def steps(self, count):
        """Each is drawn once the one before it is taken. The last ones compare all that is left."""
        if "hurry" in self.verbs:
            yield from [f"{client} hurry" for client in self.mounts]
        while count > 0:
            self.client, (self.folders, self.files) = self.pick(self.mounts), self.twin.disk.walk()
            [verb] = self.draw.choices(list(self.verbs), list(self.verbs.values()))
            for line in getattr(self, verb)():
                count -= 1
                yield line if line.startswith("dfsctl") else f"{self.client} {line}"
        yield from [f"{client} {'close' if slot in FILES else 'leave'} {slot}" for client, slot in self.twin.handles]
        folders, files = self.twin.disk.walk()
        yield from [f"{client} ls {path}" for client in MOUNTS for path in [".", *folders]]
        yield from [f"{client} cat {path}" for client in MOUNTS for path in files]

    def chance(self, probability):
        return self.draw.random() < probability

    def one_of(self, choices):
        """One or none, for a loop."""
        return [self.pick(choices)] if choices else []

    def held(self, slots, writes=False):
        found = {slot: self.twin.handles.get((self.client, slot)) for slot in slots}
        return [slot for slot, handle in found.items() if handle and not (writes and handle.access == "r")]

    def free(self, slots):
        return [slot for slot in slots if slot not in self.held(slots)]

    def in_use(self, paths):
        """Prefers those that any client has open."""
        inodes = [handle.inode for handle in self.twin.handles.values()]
        used = [path for path in paths if self.twin.disk.at(path) in inodes]
        return self.one_of(used if used and self.chance(0.6) else paths)

    def key(self, exists=0.9):
        if self.chance(0.25):
            return self.last_path
        if self.files and self.chance(exists):
            [self.last_path] = self.in_use(self.files)
        else:
            folders = self.folders if self.chance(0.95) else self.folder_names
            self.last_path = os.path.join(self.pick(["", *folders, *folders]), self.pick(self.names))
        return self.last_path

    def path(self, exists=0.9):
        held = self.held(DIRECTORIES)
        return f"{self.pick(held)}:{self.pick(self.names)}" if held and self.chance(0.5) else self.key(exists)

    def new_folder(self):
        outer = [path for path in self.folders if "/" not in path and "nested" in self.verbs]
        paths = [os.path.join(top, name) for top in ["", *outer] for name in self.folder_names]
        return self.pick([path for path in paths if path not in self.folders or self.chance(0.2)] or paths)

    def now_and_then(self, verb):
        return getattr(self, verb)() if verb in self.verbs and self.chance(0.4) else []

    def on_file(self, verb, *choices, writes=False):
        return [" ".join([verb, slot, *map(self.pick, choices)]) for slot in self.one_of(self.held(FILES, writes))]

    def open(self):
        access = self.pick([*ACCESS, "r", "r", "trunc"])
        path = self.path(0.95 if access in ("r", "rw") else 0.5)
        return [f"open {slot} {path} {access} {self.pick(MODES)}" for slot in self.one_of(self.free(FILES))]

    def read(self):
        return self.on_file("read")

    def write(self):
        return self.on_file("write", "113", "0012", writes=True)

    def truncate(self):
        return self.on_file("truncate", "0124", writes=True)

    def fsync(self):
        return self.on_file("fsync")

    def fchmod(self):
        yield from self.on_file("fchmod", MODES)
        yield from self.now_and_then("restart")

    def child(self):
        return self.on_file("child", "13", writes=True)

    def close(self):
        return self.on_file("close")

    def flock(self):
        for line in self.on_file("flock", ["sh", "sh", "ex", "ex", "un"]):
            yield line
            if self.chance(0.3):
                yield f"read {line.split()[1]}"

    def copy(self):
        """Between open files, or as cp and mv do it."""
        if len(free := self.free(FILES)) < 2 or not self.files:
            yield from self.on_file("copy", FILES, writes=True)
            return
        source = self.pick(self.files)
        yield from [f"open {free[0]} {source} r", f"open {free[1]} {self.path(0)} trunc"]
        yield from [f"copy {free[1]} {free[0]}", f"close {free[0]}"]
        if "unlink" in self.verbs and self.chance(0.5):
            yield f"unlink {source}"
            yield from self.now_and_then("expire")
        yield from self.now_and_then("restart")

    def cat(self):
        return [f"cat {self.path()}"] if self.files else []

    def save(self):
        return [f"save {self.path(0.3)} {self.pick('13')}"]

    def append(self):
        return [f"append {self.path()}"]

    def stat(self):
        return [f"stat {self.path()}"]

    def chmod(self):
        return [f"chmod {self.path()} {self.pick(MODES)}"] if self.files else []

    def symlink(self):
        return [f"symlink {self.path(0.1)} {self.pick(self.names)}"]

    def rename(self):
        return [f"rename {self.path()} {self.path(0.3)}"] if self.files else []

    def unlink(self):
        if self.files:
            yield f"unlink {(path := self.path())}"
            if self.chance(0.4):
                self.client = self.pick(self.mounts)
                for slot in self.free(FILES)[:1]:
                    yield f"open {slot} {path} {self.pick(['excl', 'create'])}"
                    if "flock" in self.verbs:
                        yield f"flock {slot} {self.pick(['sh', 'ex'])}"

    def replace(self):
        """As an editor saves a file, and as a link is swapped."""
        for path in self.in_use(self.files):
            is_link = "symlink" in self.verbs and (self.twin.disk.root / path).is_symlink()
            yield f"symlink {path}~ {self.pick(self.names)}" if is_link else f"save {path}~ {self.pick('13')}"
            yield f"rename {path}~ {path}"
            self.client = self.pick(self.mounts)
            if self.chance(0.5):
                yield f"cat {path}"

    def ls(self):
        held = [f"{slot}:." for slot in self.held(DIRECTORIES)]
        return [f"ls {self.pick(['.', *self.folders, *held, *held])}"]

    def hold(self):
        if not (free := self.free(DIRECTORIES)):
            return [f"leave {self.pick(DIRECTORIES)}"] if self.chance(0.2) else []
        return [f"hold {free[0]} {path}" for path in self.one_of(self.folders)]

    def mkdir(self):
        return [f"mkdir {self.new_folder()}"] if len(self.folders) < 2 or self.chance(0.2) else []

    def made_again(self, folder):
        """Then a job goes on in a directory that it holds."""
        name = self.pick(self.names)
        if self.chance(0.7):
            yield from [f"mkdir {folder}", f"save {folder}/{name} 1"]
        for client, slot in self.one_of([key for key in self.twin.handles if key[1] in DIRECTORIES]):
            self.client = client
            yield self.pick([f"ls {slot}:.", f"cat {slot}:{name}", f"unlink {slot}:{name}", f"save {slot}:{name} 1"])

    def move_folder(self):
        for folder in self.in_use(self.folders):
            mover = "dfsctl " if "mv" in self.verbs and self.chance(0.3) else ""
            yield f"{mover}rename {folder} {self.new_folder()}"
            yield from self.made_again(folder)

    def rmdir(self):
        for folder in self.in_use(self.folders):
            if self.chance(0.7):
                yield from [f"unlink {path}" for path in self.files if os.path.dirname(path) == folder]
            yield f"rmdir {folder}"
            yield from self.made_again(folder)

    def evict(self):
        return ["evict"]

    def restart(self):
        """It is the dearest step, and shows most with a draft."""
        has_draft = any(self.twin.handles[self.client, slot].draft for slot in self.held(FILES))
        return [f"restart {self.pick(['TERM', 'KILL'])}"] if has_draft or self.chance(0.1) else []

    def put(self):
        implied = f"{self.new_folder()}/{self.pick(self.names)}"
        return [f"dfsctl put {self.pick([self.key(0.6), implied])} {self.pick('13')}"]

    def mv(self):
        return [f"dfsctl rename {path} {self.key(0.3)}" for path in self.in_use(self.files)]

    def rm(self):
        return [f"dfsctl unlink {path}" for path in self.in_use(self.files)]

    def expire(self):
        return ["dfsctl expire"]
