"""Two development clusters, a site and its standby, driven by dfsctl."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import traceback
from pathlib import Path

from helpers import DFSCTL, checked, result_of, until

STATE = Path(os.environ["XDG_STATE_HOME"]) / "distribute" / "mirror"
# Single passes get --incremental, and those that have got by without a listing are noted.
BY_FEED = os.environ.get("BY_FEED") == "true"
small_passes = []
# Buckets that keep no old versions on either side.
forgetful = set()


class Cluster:
    def __init__(self, data_dir, config="dfsctl.toml"):
        self.dir = Path(data_dir)
        self.config = str(self.dir / config)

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
                Path(folder, key).parent.mkdir(parents=True, exist_ok=True)
                Path(folder, key).write_text(content)
            self.run("put", "-r", f"{folder}/.", f"dfs://{bucket}/", *flags)

    def files(self, bucket):
        with tempfile.TemporaryDirectory() as folder:
            self.run("get", "-r", f"dfs://{bucket}/", folder, exits=(0, 3))
            found = (path for path in Path(folder).rglob("*") if path.is_file())
            return {str(path.relative_to(Path(folder, bucket))): path.read_text() for path in found}

    def chmod(self, bucket, key, mode):
        with tempfile.TemporaryDirectory() as folder:
            self.run("sync", f"dfs://{bucket}/", folder)
            os.chmod(f"{folder}/{key}", mode)
            self.run("sync", folder, f"dfs://{bucket}/")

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


site, standby = Cluster(os.environ["SITE"]), Cluster(os.environ.get("STANDBY", ""))


def mirror(bucket, *flags, **expected):
    incremental = ["--incremental"] if BY_FEED and "--force" not in flags else []
    consent = ["--allow-short-retention"] if bucket in forgetful else []
    report = site.run("mirror", bucket, "--to", standby.config, *incremental, *consent, *flags, **expected)
    if report.get("full_passes") == 0:
        small_passes.append(bucket)
    return report


def fail_back(bucket, *flags, **expected):
    return site.run("fail-back", bucket, "--from", standby.config, *flags, **expected)


def forget_checkpoints():
    """What is left is what a mirror of release 0.9 leaves: the markers."""
    shutil.rmtree(STATE, ignore_errors=True)


def mirrored(bucket, files, *options):
    site.run("bucket", "create", bucket, *options)
    if "--keep" in options:
        standby.run("bucket", "create", bucket, *options)
        forgetful.add(bucket)
    site.put(bucket, files)
    mirror(bucket, copied=len(files))


class Follower:
    """`dfsctl mirror --follow` at the site, until the block ends with kill -9."""

    def __init__(self, *args):
        self.command = site.command("mirror", "--follow", *args)
        self.output = Path(tempfile.mkdtemp(dir="."), "passes")

    def __enter__(self):
        with self.output.open("w") as output:
            self.process = subprocess.Popen(self.command, stdout=output)
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def passes(self):
        assert self.process.poll() is None, "the mirror has ended"
        return [json.loads(line) for line in self.output.read_text().split("\n")[:-1]]

    def total(self, field):
        return sum(report[field] for report in self.passes())

    def reaches(self, **totals):
        until(f"{totals} in {self.output}", lambda: all(self.total(name) >= one for name, one in totals.items()))


def run_cases(cases):
    """Arguments, or CHAOS_CASES, name single ones."""
    by_name, failed = {case.__name__: case for case in cases}, []
    for name in sys.argv[1:] or os.environ.get("CHAOS_CASES", "").replace(",", " ").split() or by_name:
        try:
            by_name[name]()
            print(f"ok {name}", flush=True)
        except Exception:
            failed.append(name)
            print(f"FAILED {name}\n{traceback.format_exc()}", file=sys.stderr, flush=True)
    sys.exit(f"failed: {' '.join(failed)}" if failed else 0)
