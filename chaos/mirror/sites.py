"""Two development clusters, a site and its standby, driven by dfsctl."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from helpers import DFSCTL, checked, result_of, until

STATE = Path(os.environ["XDG_STATE_HOME"]) / "distribute" / "mirror"


class Cluster:
    def __init__(self, data_dir):
        self.dir = Path(data_dir)
        self.config = str(self.dir / "dfsctl.toml")

    def command(self, *args):
        return [DFSCTL, "--config", self.config, "--output=json", *args]

    def attempt(self, *args):
        return checked(*self.command(*args), code=None, text=True)

    def run(self, *args, exits=(0,), **numbers):
        done = self.attempt(*args)
        assert done.returncode in exits, f"{args}: exit {done.returncode}, not {exits}: {done.stdout} {done.stderr}"
        report = result_of(done)
        assert all(report[name] == number for name, number in numbers.items()), f"{args}: not {numbers}: {report}"
        return report

    def put(self, bucket, files, *flags):
        with tempfile.TemporaryDirectory() as folder:
            for key, content in files.items():
                Path(folder, key).parent.mkdir(exist_ok=True)
                Path(folder, key).write_text(content)
            self.run("put", "-r", f"{folder}/.", f"dfs://{bucket}/", *flags)

    def files(self, bucket):
        with tempfile.TemporaryDirectory() as folder:
            self.run("get", "-r", f"dfs://{bucket}/", folder, exits=(0, 3))
            found = (path for path in Path(folder).rglob("*") if path.is_file())
            return {str(path.relative_to(Path(folder, bucket))): path.read_text() for path in found}

    def dev(self, *args):
        return self.run("dev", "--data-dir", str(self.dir), *args)

    def disks(self):
        return {server["id"]: Path(server["data_dir"]) for server in self.dev("status")["servers"]}

    def wait(self):
        until("the cluster", lambda: self.attempt("bucket", "ls").returncode == 0)

    def restore(self, backup):
        """Loses the metadata, and restores it."""
        disk = self.disks()["m1"]
        self.dev("stop", "m1")
        shutil.rmtree(disk)
        self.dev("start", "m1")
        self.wait()
        self.run("cluster", "restore", backup)

    def end_recovery(self):
        until("the recovery to end", lambda: self.attempt("cluster", "end-recovery").returncode == 0)

    def with_all_stopped(self, work):
        disks = self.disks()
        self.dev("stop", *disks)
        for name, disk in disks.items():
            work(name, disk)
        self.dev("start", *disks)
        self.wait()

    def snapshot(self, folder):
        self.with_all_stopped(lambda name, disk: subprocess.run(["cp", "-a", disk, Path(folder, name)], check=True))

    def roll_back(self, folder):
        """Every disk goes back, so no server notices, and log positions are used again."""

        def put_back(name, disk):
            shutil.rmtree(disk)
            shutil.move(Path(folder, name), disk)

        self.with_all_stopped(put_back)


site, standby = Cluster(os.environ["SITE"]), Cluster(os.environ["STANDBY"])


def mirror(bucket, *flags, **expected):
    return site.run("mirror", bucket, "--to", standby.config, *flags, **expected)


def fail_back(bucket, *flags, **expected):
    return site.run("fail-back", bucket, "--from", standby.config, *flags, **expected)


def forget_checkpoints():
    """What is left is what a mirror of release 0.9 leaves: the markers."""
    shutil.rmtree(STATE, ignore_errors=True)


def mirrored(bucket, files, *options):
    site.run("bucket", "create", bucket, *options)
    site.put(bucket, files)
    mirror(bucket, copied=len(files))
