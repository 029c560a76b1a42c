"""Further questions to MinIO about a call on which the servers disagree."""

import contextlib
import json
from collections.abc import Iterator
from dataclasses import replace

from accounts import Accounts
from calls import Call
from documents import ARN, Statement, statements_of
from objects import bucket_policy
from servers import Server
from wire import Response

# The name of a group and of its policy, which only MinIO has.
LENT = "lent"
NOTHING = [{"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": [f"{ARN}no-such-bucket/*"]}]


class Witness:
    def __init__(self, minio: Server, accounts: Accounts, call: Call, version: str | None) -> None:
        self.minio, self.accounts, self.call, self.version = minio, accounts, call, version
        self.is_lending = False
        self.responses: dict[tuple[str, bool], Response] = {}

    def ask(self, caller: str, name: str, bucket: str, key: str = "") -> Response:
        """From the same address, and without the call's other options."""
        options = {name: value for name, value in self.call.options.items() if name == "from"}
        return self.minio.send(Call(caller, name, bucket, key, options))

    def again(self, caller: str) -> Response:
        """Repeats a call that MinIO has refused, only once for all clusters. A write may take effect now."""
        question = (caller, self.is_lending)
        if question not in self.responses:
            self.responses[question] = self.minio.send(replace(self.call, caller=caller), self.version)
        return self.responses[question]

    def bucket_statements(self, bucket: str, effect: str) -> list[Statement]:
        return [one for one in statements_of(bucket_policy(self.minio, bucket)) if one["Effect"] == effect]

    @contextlib.contextmanager
    def lending(self, statements: list[Statement]) -> Iterator[None]:
        """Meanwhile the caller's user has these statements too. Its Denies, and those of its key, still hold."""
        self.define([{name: part for name, part in one.items() if name != "Principal"} for one in statements])
        members = {"group": LENT, "members": [self.accounts.user(self.call.caller)]}
        self.minio.admin("update-group-members", json.dumps(members))
        self.minio.admin("set-user-or-group-policy", policyName=LENT, userOrGroup=LENT, isGroup="true")
        self.is_lending = True
        try:
            yield
        finally:
            self.is_lending = False
            self.define(NOTHING)

    def define(self, statements: list[Statement]) -> None:
        self.minio.admin("add-canned-policy", json.dumps({"Version": "2012-10-17", "Statement": statements}), name=LENT)
