"""Sends a call to both servers and compares the responses and the objects.

A write that only one server takes would spoil all later comparisons. So the root key repeats it at the other server.
An object that still differs is reported once, and is left alone from then on.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import replace

import objects
from calls import Call
from differences import Disagreement, excuse
from kinds import kind_of
from rest import Rest
from servers import Server
from wire import Response

# What a repeated write keeps of its options.
ESSENTIAL = ("body", "status", "policy", "x-amz-copy-source", "x-amz-tagging", "x-amz-object-lock-legal-hold")
POLICY_EDITS = ("PutBucketPolicy", "DeleteBucketPolicy")


class Judge:
    def __init__(self, minio: Server, cluster: Server, report: Callable[[str, str, Call | None], None]) -> None:
        """`report` takes the kind of a fault, its detail, and a call that shows it."""
        self.minio, self.cluster, self.servers, self.report = minio, cluster, (minio, cluster), report
        self.rest = Rest()
        self.diverged: set[tuple[str, str]] = set()
        self.edited: set[str] = set()
        self.counts: Counter[str] = Counter()

    def call(self, call: Call) -> None:
        versions = self.version_ids(call) if self.is_comparable(call) else None
        if versions is None:
            self.counts["skipped"] += 1
            return
        old, new = (server.send(call, version) for server, version in zip(self.servers, versions, strict=True))
        self.compare(call, old, new)
        self.compare_rest(call, new, versions[1])
        for server, response, version in zip(self.servers, (old, new), versions, strict=True):
            if response.allowed:
                server.remember(call, response)
            elif call.writes and (old.allowed or new.allowed):
                self.repeat(server, call, version)
        if call.name in POLICY_EDITS and (old.allowed or new.allowed):
            self.edited.add(call.bucket)
        if call.writes and call.key:
            self.compare_object(call.bucket, call.key, f"after {call.name}")

    def mc(self, line: str) -> None:
        """A line that edits the policy of the bucket in its last word."""
        bucket = line.split()[-1].split("/")[1]
        old, new = (server.mc(line) for server in self.servers)
        self.edited.add(bucket)
        if bool(old.returncode) != bool(new.returncode):
            kind = f"another exit code: {' '.join(line.split()[:-1])}"
            self.report(kind, (old.stderr + new.stderr).strip(), Call("root", "GetBucketPolicy", bucket))
            self.drop_policy(bucket)

    def is_comparable(self, call: Call) -> bool:
        target = (call.bucket, call.key)
        if {target, call.source, (call.bucket, "")} & self.diverged:
            return False
        if call.caller.startswith("session") and not all(call.caller in server.sessions for server in self.servers):
            return False
        return call.operation.on != "upload" or all(target in server.uploads for server in self.servers)

    def version_ids(self, call: Call) -> list[str | None] | None:
        """One for each server, or None if there is no such version."""
        try:
            if "trashed" in call.options:
                return [self.rest.trashed(call.bucket, call.key)[int(call.options["trashed"])]] * 2
            version = call.options.get("version")
            if version in (None, "null"):
                return [version] * 2
            index = int(call.options["version"])
            return [objects.history(server, call.bucket, call.key)[index].id for server in self.servers]
        except IndexError:
            return None

    def compare(self, call: Call, old: Response, new: Response) -> None:
        results = [self.result(call, response) for response in (old, new)]
        if new.status in (500, 503):
            agree = False
        elif old.allowed and new.allowed:
            agree = results[0] == results[1]
        else:
            agree = not (old.allowed or new.allowed or old.denied and new.missing or old.missing and new.denied)
        if agree:
            self.counts["both allow" if old.allowed else "both refuse"] += 1
            return
        case = Disagreement(call, old, new, self.minio, call.bucket in self.edited)
        if name := excuse(case):
            self.counts[f"excused as {name}"] += 1
            return
        self.counts["disagree"] += 1
        said = [
            f"{server.name} {response.code} {result if response.allowed else response.texts('Message')}"
            for server, response, result in zip(self.servers, (old, new), results, strict=True)
        ]
        self.report(kind_of(case, self.cluster), f"{call}: {', '.join(said)}", call)

    def result(self, call: Call, response: Response) -> list[str]:
        """A listing leaves out what has diverged."""
        hidden = {key for bucket, key in self.diverged if bucket == call.bucket}
        return [item for item in call.result(response) if item not in hidden]

    def compare_rest(self, call: Call, s3: Response, version: str | None) -> None:
        if call.caller == "root" or call.caller not in self.rest.keys:
            return
        if call.name == "ListBuckets" and s3.allowed:
            if more := set(self.rest.buckets(call.caller)) - set(call.result(s3)):
                self.report("REST allows more: ListBuckets", f"{call}: {sorted(more)}", call)
        elif s3.denied and (allows := self.rest.allows(call, version)) is not None:
            self.counts["denied and sent to REST"] += 1
            if allows:
                self.report(f"REST allows more: {call.name}{' of a version' if version else ''}", str(call), call)
                if call.name == "CreateBucket":
                    self.repeat(self.minio, call, None)
                elif call.writes:
                    self.diverged.add((call.bucket, call.key))

    def repeat(self, server: Server, call: Call, version: str | None) -> None:
        if call.name == "CreateMultipartUpload" or call.operation.on == "upload":
            # An upload belongs to its caller, so it is given up.
            self.diverged |= {(call.bucket, call.key)} if call.name == "CompleteMultipartUpload" else set()
            server.uploads.pop((call.bucket, call.key), None)
            return
        options = {name: value for name, value in call.options.items() if name in ESSENTIAL and value}
        options |= {"x-amz-bypass-governance-retention": "true"} if call.name.startswith("DeleteObject") else {}
        if server.send(replace(call, caller="root", options=options), version).allowed:
            return
        if call.name in POLICY_EDITS:
            self.drop_policy(call.bucket)
        elif call.name != "CreateBucket":
            self.diverged.add((call.bucket, call.key))

    def drop_policy(self, bucket: str) -> None:
        for server in self.servers:
            server.send(Call("root", "DeleteBucketPolicy", bucket))

    def compare_object(self, bucket: str, key: str, when: str) -> None:
        if (bucket, key) in self.diverged:
            return
        old, new = (objects.contents(objects.history(server, bucket, key)) for server in self.servers)
        if old != new:
            self.diverged.add((bucket, key))
            detail = f"{bucket}/{key}: MinIO {old}, cluster {new}"
            same_data = [one for one in old if one != objects.MARKER] == [one for one in new if one != objects.MARKER]
            kind = f"other {'delete markers' if same_data else 'objects'} {when}"
            self.report(kind, detail, Call("root", "GetObject", bucket, key))

    def compare_all_objects(self, when: str) -> list[tuple[str, str]]:
        """Returns the buckets and keys."""
        old, new = (objects.buckets(server) for server in self.servers)
        if old != new:
            self.report(f"other buckets {when}", f"MinIO {sorted(old)}, cluster {sorted(new)}", None)
        found = sorted(
            {(bucket, key) for bucket in old & new for one in self.servers for key in objects.versions(one, bucket)}
        )
        for bucket, key in found:
            self.compare_object(bucket, key, when)
        return found

    def end(self) -> None:
        """Compares each object, whether it is public, and its tags and locks."""
        found = self.compare_all_objects("at the end")
        for bucket, key in found:
            self.call(Call("anonymous", "GetObject", bucket, key))
        # A Deny binds the cluster's root key too.
        for bucket in self.edited:
            self.drop_policy(bucket)
        self.edited.clear()
        for bucket, key in found:
            locks = ["GetObjectLegalHold", "GetObjectRetention"] if bucket == "locked" else []
            for name in ("GetObject", "GetObjectTagging", *locks):
                self.call(Call("root", name, bucket, key))
