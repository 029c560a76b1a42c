"""A development cluster, and every content that its users can still get from it."""

import contextlib
import os
from pathlib import Path

from helpers import dfsctl, result_of
from s3_helpers import first_gateway


class Site:
    def __init__(self, folder):
        self.folder = Path(folder).absolute()
        self.config = self.folder / "dfsctl.toml"
        self.state = self.folder.with_suffix(".state")

    def attempt(self, line, *words, code=None):
        variables = os.environ | {"DFSCTL_CONFIG": str(self.config), "XDG_STATE_HOME": str(self.state)}
        return dfsctl(f"--output json {line}", *words, env=variables, code=code, timeout=120)

    def succeeds(self, line, *words):
        return self.attempt(line, *words).returncode == 0

    def run(self, line, *words):
        return result_of(self.attempt(line, *words, code=0))

    def s3(self):
        return first_gateway(self.folder)

    def put(self, address, content):
        file = self.folder.with_suffix(".upload")
        file.write_text(content)
        self.run("put", file, address)

    def read(self, address, *words):
        file = self.folder.with_suffix(".download")
        self.run("get", *words, address, file)
        return file.read_text()

    def files(self, folder, *flags):
        entries = result_of(self.attempt("ls -r", *flags, folder)).get("entries", [])
        return [entry["path"] for entry in entries if not entry["path"].endswith("/")]

    def current(self, folder):
        return {self.read(address) for address in self.files(folder)}

    def everything(self):
        """The current files, the old versions and the trash of all buckets. Deleted buckets are restored for that."""
        for number, bucket in enumerate(result_of(self.attempt("bucket ls --deleted")).get("buckets", [])):
            self.run("bucket restore", bucket["name"], "--id", bucket["bucket_id"], "--as", f"restored-{number}")
        found = set()
        for bucket in self.run("bucket ls")["buckets"]:
            if bucket["name"] == "backups":
                continue
            for address in self.files(f"dfs://{bucket['name']}/", "--deleted"):
                found |= self.versions(address)
        return found

    def versions(self, address):
        if not self.succeeds("stat", address):
            self.attempt("restore", address)
        listed = self.run("stat --versions", address)["versions"]
        return {self.read(address, "--version", str(entry["version"])) for entry in listed if not entry["deleted"]}


@contextlib.contextmanager
def running(folder):
    site = Site(folder)
    try:
        site.run("dev up --detach --metadata 1 --gateways 1 --data-dir", site.folder)
        yield site
    finally:
        site.attempt("dev down --data-dir", site.folder)
