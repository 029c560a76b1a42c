"""Callers with less than a user's rights in one bucket: users of a narrow policy, and the owner's keys for a folder."""

import json
import os
from pathlib import Path

from botocore.exceptions import ClientError
from helpers import dfsctl
from s3_helpers import first_gateway

# A sync and a mount must list.
ACTIONS = {
    "write-only": ["s3:ListBucket", "s3:PutObject"],
    "without-tags": ["s3:ListBucket", "s3:PutObject", "s3:GetObject"],
}


class LimitedCallers:
    def __init__(self, users, bucket_name, home):
        self.users, self.bucket_name, self.home = users, bucket_name, home
        # The S3 client of each, and the folder that it may read.
        self.readers = {}

    def connect(self, name, options):
        file = self.home / f"{name}.s3.env"
        dfsctl(f"s3key create {name} --key-file {file} {options}")
        return first_gateway(Path(os.environ["DFSCTL_CONFIG"]).parent, file)

    def add_key(self, folder):
        """The prefix lacks its slash, as people type it."""
        name, owner = f"key-{len(self.readers)}", self.users.names["owner"]
        options = f"--user {owner} --bucket {self.bucket_name} --prefix t/{folder.rstrip('/')} --read"
        self.readers[name] = self.connect(name, options), folder

    def user(self, kind):
        """Returns its role for `Users.dfsctl`."""
        role, name = self.home / kind, f"{self.bucket_name}-{kind}"
        if not Path(f"{role}.toml").exists():
            arn = f"arn:aws:s3:::{self.bucket_name}"
            allow = {"Effect": "Allow", "Action": ACTIONS[kind], "Resource": [arn, f"{arn}/*"]}
            Path(f"{role}.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": [allow]}))
            dfsctl(f"user add {name} --key-file {role}.key")
            dfsctl(f"policy put {name} {role}.json --owner {self.users.names['owner']}")
            dfsctl(f"policy attach {name} {name}")
            Path(f"{role}.toml").write_text(Path("owner.toml").read_text().replace("owner.key", f"{role}.key"))
            if kind == "write-only":
                self.readers[kind] = self.connect(kind, f"--user {name}"), None
        return role

    def read_beyond_their_folder(self, keys):
        for name, (s3, folder) in self.readers.items():
            for key in keys:
                if folder and key.startswith(folder):
                    continue
                try:
                    yield name, key, s3.get_object(Bucket=self.bucket_name, Key=f"t/{key}")["Body"].read().decode()
                except ClientError as error:
                    assert error.response["Error"]["Code"] in ("AccessDenied", "NoSuchBucket"), error
