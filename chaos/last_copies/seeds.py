"""Draws syncs, mirror passes, bucket deletions, key rotations and backups, each with its default flags, and then looks
for every content that was acknowledged.

Any command may refuse. These promises must hold:

    local     a file that the user saved, and has not replaced or deleted, is in the folder or in the cluster
    stored    what the cluster has acknowledged is a file, an old version or in a trash
    mirrored  the standby has each file that the site had when a pass exited with 0
    backup    after a backup has succeeded, the current recovery kit opens the newest one

The variables of seeded.py choose the seeds, and CHAOS_STEPS their length.
"""

import os
import random
import shutil
import sys
import tempfile
from pathlib import Path

from own_cluster import raise_loopback
from seeded import run_seeds
from sites import running

BUCKET = "files"
FOLDER = f"dfs://{BUCKET}/work/"
NAMES = ["a.txt", "b.txt", "c.txt"]


class Life:
    def __init__(self, seed, top, site, standby):
        self.random, self.site, self.standby = random.Random(seed), site, standby
        self.local, self.steps, self.written = top / "laptop", [], 0
        self.promised = {"local": set(), "stored": set(), "mirrored": set()}
        self.has_backup = False
        self.local.mkdir()
        site.run("bucket create", BUCKET)
        standby.run("bucket create backups")
        if self.random.random() < 0.5:
            # An operator who saves space at the standby.
            standby.run("bucket create --trash-retention 0", BUCKET)

    def content(self):
        """Every fourth is too large to lie in the metadata."""
        self.written += 1
        return f"content {self.written}\n" + "." * (20_000 if self.written % 4 == 0 else 0)

    def give_up(self, file):
        if file.exists():
            self.promised["local"].discard(file.read_text())

    def save(self):
        file, content = self.local / self.random.choice(NAMES), self.content()
        self.give_up(file)
        file.write_text(content)
        self.promised["local"].add(content)

    def delete_local(self):
        file = self.local / self.random.choice(NAMES)
        self.give_up(file)
        file.unlink(missing_ok=True)

    def put(self, name=None):
        content = self.content()
        self.site.put(FOLDER + (name or self.random.choice(NAMES)), content)
        self.promised["stored"].add(content)

    def overwrite_all(self):
        for name in NAMES:
            self.put(name)

    def sync_up(self):
        flags = self.random.choice([[], ["--delete"]])
        if self.site.succeeds("sync", *flags, self.local, FOLDER):
            self.promised["stored"] |= self.site.current(FOLDER)

    def sync_down(self):
        self.site.attempt("sync", FOLDER, self.local)

    def change_machine(self):
        """Baselines and checkpoints are lost."""
        shutil.rmtree(self.site.state, ignore_errors=True)

    def mirror(self, source=BUCKET):
        flags, files = self.random.choice([[], ["--delete"]]), self.site.current(FOLDER)
        if self.site.succeeds("mirror", source, *flags, "--to", self.standby.config):
            self.promised["mirrored"] |= files

    def mirror_misspelled(self):
        self.mirror(f"dfs://{BUCKET}/wrok/")

    def remove_bucket(self):
        """As `mc rb --force` does. The name is then used again."""
        s3 = self.site.s3()
        for entry in s3.list_objects_v2(Bucket=BUCKET).get("Contents", []):
            s3.delete_object(Bucket=BUCKET, Key=entry["Key"])
        s3.delete_bucket(Bucket=BUCKET)
        self.site.run("bucket create", BUCKET)

    def offsite(self):
        return ["s3://backups/site", "--s3-credentials", self.standby.folder / "s3.env"]

    def back_up(self):
        self.has_backup |= self.site.succeeds("cluster backup --content", *self.offsite())

    def rotate_key(self):
        file = self.site.folder / "master.key"
        self.site.run("key add", file)
        self.site.run("key rotate")
        self.site.attempt("key prune", file)

    def step(self):
        weights = {
            **{self.save: 6, self.delete_local: 1, self.put: 4, self.overwrite_all: 2, self.change_machine: 2},
            **{self.sync_up: 2, self.sync_down: 4, self.mirror: 4, self.mirror_misspelled: 1},
            **{self.remove_bucket: 1, self.back_up: 1.5, self.rotate_key: 1},
        }
        [step] = self.random.choices(list(weights), list(weights.values()))
        self.steps.append(step.__name__)
        step()

    def broken_promises(self):
        at_site, in_folder = self.site.everything(), {file.read_text() for file in self.local.iterdir()}
        found = {"local": in_folder | at_site, "stored": at_site, "mirrored": self.standby.everything()}
        for promise, contents in self.promised.items():
            if lost := contents - found[promise]:
                yield f"{promise}: lost {sorted(content.splitlines()[0] for content in lost)}"
        if self.has_backup:
            drill = self.site.attempt("cluster backup drill", *self.offsite(), "--kit", self.site.folder)
            if drill.returncode != 0:
                yield f"backup: {drill.stderr.strip()}"


def run_seed(seed):
    with tempfile.TemporaryDirectory() as top, running(f"{top}/site") as site, running(f"{top}/standby") as standby:
        life = Life(seed, Path(top), site, standby)
        for _ in range(int(os.environ.get("CHAOS_STEPS", "30"))):
            life.step()
        broken = list(life.broken_promises())
    counts = {promise: len(contents) for promise, contents in life.promised.items()}
    print(f"seed {seed}: looked for {counts}, backup {life.has_backup}", flush=True)
    if broken:
        print("\n  ".join([f"seed {seed} FAILED after {' '.join(life.steps)}", *broken]), flush=True)
    return not broken


if __name__ == "__main__":
    raise_loopback()
    sys.exit(0 if all(run_seeds(run_seed, "0..2")) else 1)
