"""Puts, reads, overwrites and deletes with dfsctl."""

import json
from dataclasses import dataclass, field
from pathlib import Path

from helpers import dfsctl_json
from mount_cases import MIB, until
from worker import UNAVAILABLE, Worker, content, digest


@dataclass
class File:
    name: str
    # Labels and lengths of what it may hold. None: it may not exist.
    possible: list = field(default_factory=lambda: [None])
    # Numbers and contents of the acknowledged versions, if the bucket keeps them.
    versions: list = field(default_factory=list)

    def is_in_doubt(self):
        """A change has failed, and may yet take effect. From then on the file is only read, and then purged."""
        return len(self.possible) > 1


class BucketWorker(Worker):
    def __init__(self, bucket, flags):
        super().__init__(bucket)
        created = dfsctl_json(f"bucket create {bucket} {flags}")
        self.compresses = created["compression"] == "zstd"
        self.has_versions = created["versioning"] == "on"
        self.code = created["erasure"]
        # Purged while in doubt, so a late put may bring them back.
        self.strays = []

    def fill(self):
        super().fill()
        self.kept.append(File(self.new_name()))
        self.put(self.kept[0], max(self.LENGTHS))

    def content(self, recipe):
        return recipe and content(*recipe, compresses=self.compresses)

    def create(self, slot):
        self.slots[slot] = File(self.new_name())
        self.put(self.slots[slot], self.draw.choice(self.LENGTHS))

    def read(self, file):
        is_read = self.cat(file.name, [self.content(recipe) for recipe in file.possible])
        if is_read and len(file.versions) > 1:
            version, recipe = self.draw.choice(file.versions[:-1])
            is_read = self.cat(file.name, [self.content(recipe)], "--version", version)
        if is_read:
            self.succeeded("read")
        return is_read

    def change(self, slot):
        file = self.slots[slot]
        if file.is_in_doubt() or file.possible == [None]:
            self.purge(slot)
        elif self.draw.randrange(4) == 0:
            self.note(file, None, "delete", self.attempt("rm", self.address(file.name)))
        else:
            self.put(file, self.draw.choice(self.LENGTHS))

    def put(self, file, length):
        recipe, source = (f"{self.bucket} {next(self.serials)}", length), Path(f"source-{self.bucket}")
        source.write_bytes(self.content(recipe))
        done = self.attempt("put", "--no-resume", "--output", "json", source, self.address(file.name))
        self.note(file, recipe, "put" if file.possible == [None] else "overwrite", done)
        if done.returncode == 0 and self.has_versions:
            file.versions.append((json.loads(done.stdout)["version"], recipe))

    def note(self, file, recipe, what, done):
        if done.returncode == UNAVAILABLE:
            file.possible.append(recipe)
        else:
            file.possible = [recipe]
            self.succeeded(what)

    def purge(self, slot):
        file = self.slots[slot]
        file.versions.clear()
        if self.attempt("rm", "--purge", "--force", self.address(file.name)).returncode == UNAVAILABLE:
            file.possible.append(None)
            return
        self.succeeded("purge")
        self.slots[slot] = None
        if file.is_in_doubt():
            # What it had before the failed change is gone for good.
            self.strays.append(File(file.name, [None, *file.possible[1:]]))

    def verify(self, found):
        for file in self.files() + self.strays:
            possible = [digest(self.content(recipe)) for recipe in file.possible]
            assert found.pop(file.name, None) in possible, f"{self.address(file.name)} is none of {file.possible}"
        for file in self.files():
            for version, recipe in file.versions:
                arguments = file.name, [self.content(recipe)], "--version", version
                until(f"version {version} of {file.name}", lambda given=arguments: self.cat(*given), tolerated=())
        entries = dfsctl_json("ls -r", self.address(""))["entries"]
        large = [entry for entry in entries if entry["size"] >= 3 * MIB]
        assert large, f"{self.bucket} has no large file"
        for entry in large:
            self.verify_form(entry)

    def verify_form(self, entry):
        path = entry["path"]
        assert (entry["compressed_size"] < 0.75 * entry["size"]) == self.compresses, entry
        if self.code:
            until(f"{path} to be coded", lambda: self.is_coded(path), pause=1)
        until(f"the proofs of {path}", lambda: self.attempt("prove", path).returncode == 0, pause=1, tolerated=())

    def is_coded(self, path):
        """A put that finds too few nodes writes replicas, which are converted later."""
        shown = dfsctl_json("stat", path)
        return shown["erasure"] == self.code == shown["worst_chunk"]["erasure"]
