"""A new bucket, and the steps that users take in it. Nothing here judges. A place is a key, a folder or / for all."""

import contextlib
import hashlib
import itertools
import json
import os
import subprocess
import time
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from audience.limited import LimitedCallers
from botocore.exceptions import ClientError
from helpers import DFSCTL, checked, result_of, run, until

BUCKETS = {
    "default": "",
    "versioned": "--versioning on",
    "keep-0": "--keep 0",
    "prefix-policy": "",
    "tag-policy": "",
    "publishing": "--versioning on",
    "expiring": "--keep 1s",
}
PUBLIC_FOLDER = "p/"
BASE58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
# The exit code of a command that would give old content to new readers.
NEEDS_CONSENT = 4
NUMBERS = itertools.count()


def cid_of(token):
    """In the default profile, for content of less than 120 bytes. So a CID is tried that no command has printed."""
    size = len(token)
    block = bytes([0x0A, size + 6, 0x08, 2, 0x12, size, *token.encode(), 0x18, size])
    number = int.from_bytes(b"\x12\x20" + hashlib.sha256(block).digest())
    return "".join(BASE58[number // 58**digit % 58] for digit in reversed(range(46)))


@dataclass
class Outcome:
    is_done: bool = True
    # What dfsctl has printed, or the console has asked.
    said: str = ""
    # Tokens by key.
    written: dict = field(default_factory=dict)
    cid: str = ""


class Bucket:
    """The steps stay below the prefix t/. The writer and the editor begin with access to the whole bucket."""

    def __init__(self, users, kind):
        self.users, self.kind, self.name = users, kind, f"readers-{os.getpid()}-{next(NUMBERS)}"
        self.top, self.home, self.numbers = f"/{self.name}/t/", Path(self.name).absolute(), itertools.count(1)
        # The maker and the URL's path of each link by its id, and the console's operations that may be undone.
        self.links, self.operations = {}, []
        self.moment, self.is_publishing, self.is_settled = None, False, True
        self.home.mkdir()
        self.limited = LimitedCallers(users, self.name, self.home)
        users.dfsctl("owner", f"bucket create {self.name} {BUCKETS[kind]}", code=0)
        for role, level in [("writer", "write"), ("editor", "edit")]:
            assert self.share("owner", "/", role, level).is_done
        if kind.endswith("policy"):
            users.s3["owner"].put_bucket_policy(Bucket=self.name, Policy=self.policy())

    def policy(self):
        allow = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
        allow["Resource"] = f"arn:aws:s3:::{self.name}/t/{PUBLIC_FOLDER}*"
        if self.kind == "tag-policy":
            allow["Condition"] = {"StringNotEquals": {"s3:ExistingObjectTag/state": "draft"}}
        return json.dumps({"Version": "2012-10-17", "Statement": [allow]})

    def path(self, place):
        return self.top + place.lstrip("/")

    def address(self, place):
        return f"dfs:/{self.path(place)}"

    def new_token(self):
        """No other bucket has it, because equal content has one CID."""
        return f"{self.name}:t{next(self.numbers)}"

    def command(self, role, line, *places):
        done = self.users.dfsctl(role, line, *map(self.address, places))
        assert done.returncode in (0, 1, 3, 4, 5), f"{done.args}: {done.stderr}"
        return Outcome(done.returncode == 0, done.stdout + done.stderr)

    def with_consent(self, role, line, *places):
        """Only a refusal is a question. What a command prints while it goes on comes too late."""
        done = self.users.dfsctl(role, line, *map(self.address, places))
        if done.returncode == NEEDS_CONSENT and "--allow-shared" in done.stderr:
            return Outcome(self.command(role, f"{line} --allow-shared", *places).is_done, done.stdout + done.stderr)
        assert done.returncode in (0, 1, 3, 4, 5), f"{done.args}: {done.stderr}"
        return Outcome(done.returncode == 0)

    def put(self, role, key, label=""):
        token = self.new_token()
        (self.home / "put").write_text(token)
        outcome = self.command(role, f"put -T {'--tag state=draft' * bool(label)} {self.home / 'put'}", key)
        return Outcome(written={key: token} if outcome.is_done else {})

    def upload(self, role, key, label=""):
        """Over S3, with the ACL that rclone sends."""
        token, tags = self.new_token(), {"Tagging": "state=draft"} if label else {}
        try:
            self.users.s3[role].put_object(Bucket=self.name, Key=f"t/{key}", Body=token, ACL="private", **tags)
        except ClientError as error:
            assert error.response["Error"]["Code"] in ("AccessDenied", "NoSuchBucket"), error
            return Outcome(False)
        return Outcome(written={key: token})

    @contextlib.contextmanager
    def mounted(self, role, key):
        """The file's path in a new mount of its folder, which has no stale cache."""
        (folder, name), point = key.split("/"), self.home / "mount"
        point.mkdir(exist_ok=True)
        command = [DFSCTL, "--config", f"{role}.toml", "--output", "json", "mount", "--foreground"]
        command = ["setpriv", "--pdeathsig", "KILL", *command, self.address(folder), point]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            if not process.stdout.readline():
                assert process.wait() in (3, 5), process.stderr.read()
                raise PermissionError
            try:
                yield point / name
            finally:
                run("umount", point)

    def edit(self, role, key, has_backup=False):
        token = self.new_token()
        with contextlib.suppress(PermissionError, FileNotFoundError), self.mounted(role, key) as file:
            file.stat()
            if has_backup:
                file.rename(f"{file}~")
            with file.open("w") as opened:
                print(token, end="", file=opened, flush=True)
                os.fsync(opened)
            if has_backup:
                os.unlink(f"{file}~")
            return Outcome(written={key: token})
        return Outcome(False)

    def save(self, role, key):
        """As Vim does."""
        return self.edit(role, key, has_backup=True)

    def sed(self, role, key):
        """It leaves the former content in KEY.bak."""
        token = self.new_token()
        with contextlib.suppress(PermissionError), self.mounted(role, key) as file:
            if checked("sed", "-i.bak", f"s/.*/{token}/", file, code=None).returncode == 0:
                return Outcome(written={key: token})
        return Outcome(False)

    def clash(self, role, key, limit=""):
        """The owner saves the file while it is open in a mount, whose content so becomes a conflict copy."""
        role = self.limited.user(limit) if limit else role
        s3, mine, theirs = self.users.s3["owner"], self.new_token(), self.new_token()
        name = {"Bucket": self.name, "Key": f"t/{key}"}

        def keys():
            listed = s3.list_objects_v2(Bucket=self.name, Prefix="t/").get("Contents", [])
            return {entry["Key"].removeprefix("t/") for entry in listed}

        before = keys()
        with contextlib.suppress(PermissionError, FileNotFoundError), self.mounted(role, key) as file:
            opened = os.open(file, os.O_RDWR)
            try:
                os.write(opened, mine.encode())
                os.ftruncate(opened, len(mine))
                tags = "&".join(f"{tag['Key']}={tag['Value']}" for tag in s3.get_object_tagging(**name)["TagSet"])
                s3.put_object(**name, Body=theirs, Tagging=tags)
            finally:
                with contextlib.suppress(OSError):
                    os.close(opened)
            return Outcome(written={key: theirs} | dict.fromkeys(keys() - before, mine))
        return Outcome(False)

    def overwrite(self, role, key):
        """A user who may only write syncs a folder that has new content for the file. Its size differs, since that user
        cannot compare."""
        (folder, name), token = key.split("/"), self.new_token() + "+" * (1 + next(self.numbers) % 40)
        local = self.home / f"sync-{next(self.numbers)}"
        local.mkdir()
        (local / name).write_text(token)
        outcome = self.command(self.limited.user("write-only"), f"sync {local}", f"{folder}/")
        is_written = self.users.get(f"/b{self.path(key)}", "owner") == token
        return Outcome(outcome.is_done, written={key: token} if is_written else {})

    def narrow(self, role, folder):
        self.limited.add_key(folder)
        return Outcome()

    def mv(self, role, source, target, links=""):
        flags = "-r -T" * source.endswith("/") + " --keep-links" * bool(links)
        return self.with_consent(role, f"mv {flags}", source, target)

    def in_console(self, role, request):
        response = self.users.console(role, request)
        if response["operation"] is not None and request["verb"] != "undo":
            self.operations.append((role, response["operation"]))
        return Outcome(response["operation"] is not None, response["questions"])

    def move(self, role, source, target):
        """A taken name is replaced, or merged."""
        return self.in_console(role, {"verb": "move", "from": self.path(source), "to": self.path(target)})

    def delete(self, role, place):
        return self.in_console(role, {"verb": "delete", "from": self.path(place)})

    def undo(self, role):
        """That user's last operation."""
        own = [operation for operation in self.operations if operation[0] == role]
        if not own:
            return Outcome(False)
        self.operations.remove(own[-1])
        return self.in_console(role, {"verb": "undo", "operation": own[-1][1]})

    def rm(self, role, place):
        return self.command(role, "rm" + " -r" * place.endswith("/"), place)

    def purge(self, role, folder):
        return self.command(role, "rm -r -f --purge", folder)

    def empty(self, role, folder):
        return self.command(role, "rm -r -f --purge --only-deleted", folder)

    def restore(self, role, place):
        return self.with_consent(role, "restore" + " -r" * place.endswith("/"), place)

    def mark(self, role):
        """The time to which `rewind` goes. No step shares its millisecond."""
        time.sleep(0.005)
        self.moment = datetime.now(UTC).isoformat(timespec="milliseconds")
        time.sleep(0.005)
        return Outcome()

    def rewind(self, role, folder, delete=""):
        if not self.moment:
            return Outcome(False)
        return self.with_consent(role, f"restore -r --as-of {self.moment}" + " --delete" * bool(delete), folder)

    def share(self, role, folder, user, level):
        if folder == "/":
            return self.command(role, f"bucket share {self.name} {self.users.names[user]} --{level}")
        return self.command(role, f"share grant {self.address(folder)} {self.users.names[user]} --{level}")

    def revoke(self, role, folder, user):
        if folder == "/":
            return self.command(role, f"bucket unshare {self.name} {self.users.names[user]}")
        return self.command(role, f"share revoke {self.address(folder)} {self.users.names[user]}")

    def link(self, role, place):
        done = self.users.dfsctl(role, "--output json share", self.address(place))
        if done.returncode == 0:
            self.links[result_of(done)["link_id"]] = role, "/s/" + result_of(done)["url"].split("/s/")[1]
        return Outcome(done.returncode == 0)

    def unlink(self, role, place):
        return self.command(role, "share rm", place)

    def publish(self, role, place):
        done = self.users.dfsctl(role, "--output json publish --keep-old", self.address(place))
        return Outcome(done.returncode == 0, cid=result_of(done).get("cid", ""))

    def add(self, role, folder, names):
        """Adds a local folder that has only these files. Those that are stored already have not changed."""
        local, written = self.home / f"add-{next(self.numbers)}" / folder, {}
        local.mkdir(parents=True)
        for name in names:
            token = self.users.get(f"/b{self.path(folder + name)}", role)
            (local / name).write_text(token or written.setdefault(folder + name, self.new_token()))
        done = self.users.dfsctl(role, "--output json add --keep-old", local, "--to", self.address("/"), code=0)
        return Outcome(written=written, cid=result_of(done)["roots"][0]["cid"])

    def unpublish(self, role, name):
        """A place or a CID."""
        self.settle()
        return self.command(role, "unpublish", name) if "/" in name else self.command(role, f"unpublish {name}")

    def autopublish(self, role):
        self.is_publishing = self.command(role, f"bucket set {self.name} --publish unixfs-v0-2015").is_done
        return Outcome(self.is_publishing)

    def settle(self):
        """Waits until the gateway has published all that it will, by a last file. It polls every two seconds."""
        if self.is_publishing and not self.is_settled:
            token = self.new_token()
            self.users.s3["owner"].put_object(Bucket=self.name, Key=f"z/{token}", Body=token)
            until("a publication", lambda: self.users.get(f"/ipfs/{cid_of(token)}"), seconds=30)
        self.is_settled = True
