"""Sends a call to all servers, and compares each cluster's response and objects with MinIO's.

A write that only some servers take would spoil all later comparisons. So the root key repeats it at the others. An
object that still differs is reported once, and is left alone from then on.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import replace

import objects
from accounts import Accounts, name_of
from calls import Call
from differences import SECOND_MARKER, Case, excuse, second_marker
from documents import names_bucket
from kinds import kind_of
from leg import Leg
from names import BUCKETS
from servers import Cluster, Server
from wire import Response
from witness import Witness

# What a repeated write keeps of its options.
ESSENTIAL = ("body", "status", "policy", "x-amz-copy-source", "x-amz-tagging", "x-amz-object-lock-legal-hold")
ESSENTIAL += ("x-amz-tagging-directive",)
POLICY_EDITS = ("PutBucketPolicy", "DeleteBucketPolicy")
# Takes the cluster's name, the kind of a fault, its detail, and a call that shows it.
Report = Callable[[str, str, str, Call | None], None]


class Judge:
    def __init__(self, minio: Server, clusters: list[Cluster], report: Report) -> None:
        self.minio, self.servers, self.report = minio, [minio, *clusters], report
        self.legs = [Leg(cluster) for cluster in clusters]
        self.accounts = Accounts()
        self.diverged: set[tuple[str, str]] = set()
        self.counts: Counter[str] = Counter()

    def call(self, call: Call) -> None:
        versions = self.version_ids(call) if self.is_comparable(call) else None
        if versions is None:
            self.counts["skipped"] += 1
            return
        responses = [server.send(call, version) for server, version in zip(self.servers, versions, strict=True)]
        witness = Witness(self.minio, self.accounts, call, versions[0])
        hidden = frozenset(key for bucket, key in self.diverged if bucket == call.bucket)
        for leg, new, version in zip(self.legs, responses[1:], versions[1:], strict=True):
            self.compare(leg, Case(call, responses[0], new, witness, leg.name, frozenset(leg.unedited), hidden))
            self.compare_interfaces(leg, witness, new, version)
        responses[0] = next((one for one in witness.responses.values() if one.allowed), responses[0])
        is_taken = any(response.allowed for response in responses)
        for server, response, version in zip(self.servers, responses, versions, strict=True):
            if response.allowed:
                server.remember(call, response)
            elif call.writes and is_taken:
                self.repeat(server, call, version)
        if call.name == "AssumeRole":
            self.accounts.derive(call.options["session"], call.caller, call.document)
        if call.name in POLICY_EDITS and is_taken:
            self.note_edit(call.bucket)
        # If a refused write has left something, the end shows that.
        if call.writes and call.key and is_taken:
            self.compare_object(call.bucket, call.key, f"after {call.name}", call)

    def mc(self, line: str) -> None:
        """A line of `mc admin`, or one that edits the policy of the bucket in its last word."""
        old = self.minio.mc(line)
        if "user does not exist" in old.stderr:
            # MinIO changes no attachment of a disabled user.
            self.counts["skipped"] += 1
            return
        others = [leg.cluster.mc(line) for leg in self.legs]
        bucket = line.split()[-1].split("/")[1] if line.startswith("mc anonymous") else ""
        self.note_edit(bucket)
        if not old.returncode:
            self.accounts.note(line)
        for leg, new in zip(self.legs, others, strict=True):
            if bool(old.returncode) != bool(new.returncode):
                kind, said = f"another exit code: {line.partition(' ALIAS')[0]}", (old.stderr + new.stderr).strip()
                assert bucket, f"{leg.name}: {kind}: {said}"
                self.report(leg.name, kind, said, Call("root", "GetBucketPolicy", bucket))
                self.drop_policy(bucket)

    def note_edit(self, bucket: str) -> None:
        for leg in self.legs:
            leg.unedited.discard(bucket)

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
                numbers = [leg.rest.trashed(call.bucket, call.key)[int(call.options["trashed"])] for leg in self.legs]
                return [numbers[0], *numbers]
            version = call.options.get("version")
            if version in (None, "null"):
                return [version] * len(self.servers)
            index = int(call.options["version"])
            return [objects.history(server, call.bucket, call.key)[index].id for server in self.servers]
        except IndexError:
            return None

    def compare(self, leg: Leg, case: Case) -> None:
        if case.agrees:
            self.counts["both allow" if case.old.allowed else "both refuse"] += 1
        elif name := excuse(case):
            self.counts[f"excused as {name}"] += 1
        else:
            self.counts["disagree"] += 1
            said = [
                f"{name} {response.code} {case.result(response) if response.allowed else response.texts('Message')}"
                for name, response in (("MinIO", case.old), ("cluster", case.new))
            ]
            self.report(leg.name, kind_of(case, leg.cluster), f"{case.call}: {', '.join(said)}", case.call)

    def compare_interfaces(self, leg: Leg, witness: Witness, s3: Response, version: str | None) -> None:
        call, user = witness.call, name_of(witness.call.caller)
        # Tags, ACLs and locks in headers need rights that the other requests do not need.
        has_more = any(name.startswith("x-amz-") and name != "x-amz-copy-source" for name in call.options)
        if user not in leg.users or has_more or version == "null":
            return
        # The response to a HEAD does not tell a denial from a former secret.
        if call.name == "HeadObject" and s3.denied:
            s3 = leg.cluster.send(replace(call, name="GetObject"), version)
        for interface in (leg.rest, leg.grpc):
            if call.name == "ListBuckets" and s3.allowed and "from" not in call.options:
                # These interfaces show each bucket that an Allow names, and public ones.
                allows = [one for one in self.accounts.statements(user) if one["Effect"] == "Allow"]
                unlisted = set(interface.buckets(user)) - set(call.result(s3))
                unnamed = [bucket for bucket in unlisted if not any(names_bucket(one, bucket) for one in allows)]
                if more := [bucket for bucket in unnamed if not witness.bucket_statements(bucket, "Allow")]:
                    self.report(leg.name, f"{interface.name} allows more: ListBuckets", f"{call}: {more}", call)
            elif s3.denied and (is_allowed := interface.allows(call, version)) is not None:
                self.counts[f"denied and sent to {interface.name}"] += 1
                if is_allowed:
                    kind = f"{interface.name} allows more: {call.name}{' of a version' if version else ''}"
                    self.report(leg.name, kind, str(call), call)
                    self.diverged |= {(call.bucket, call.key)} if call.writes else set()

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

    def compare_object(self, bucket: str, key: str, when: str, call: Call | None = None) -> None:
        if (bucket, key) in self.diverged:
            return
        old = objects.contents(objects.history(self.minio, bucket, key))
        for leg in self.legs:
            history = objects.history(leg.cluster, bucket, key)
            new = objects.contents(history)
            if call and second_marker(call, old, new):
                self.counts[f"excused as {SECOND_MARKER}"] += 1
                self.repeat(leg.cluster, Call("root", "DeleteObject", bucket, key), history[0].id)
            elif old != new:
                self.diverged.add((bucket, key))
                same_data = objects.without_markers(old) == objects.without_markers(new)
                kind = f"other {'delete markers' if same_data else 'objects'} {when}"
                detail = f"{bucket}/{key}: MinIO {old}, cluster {new}"
                self.report(leg.name, kind, detail, Call("root", "GetObject", bucket, key))

    def compare_all_objects(self, when: str) -> list[tuple[str, str]]:
        """Returns the buckets and keys."""
        old, *others = (objects.buckets(server) for server in self.servers)
        for leg, new in zip(self.legs, others, strict=True):
            if old != new:
                self.report(leg.name, f"other buckets {when}", f"MinIO {sorted(old)}, cluster {sorted(new)}", None)
        found = []
        for bucket in sorted(old.intersection(*others)):
            listings = [objects.versions(server, bucket) for server in self.servers]
            for key in sorted(set().union(*listings)):
                found.append((bucket, key))
                if len({tuple(objects.contents(listing.get(key, []))) for listing in listings}) > 1:
                    self.compare_object(bucket, key, when)
        return found

    def end(self) -> None:
        """Compares each object, whether it is public, and its tags and locks."""
        found = self.compare_all_objects("at the end")
        for bucket, key in found:
            self.call(Call("anonymous", "GetObject", bucket, key))
        # A Deny binds a cluster's root key too.
        for bucket in BUCKETS:
            self.drop_policy(bucket)
        for bucket, key in found:
            locks = ["GetObjectLegalHold", "GetObjectRetention"] if bucket == "locked" else []
            for name in ("GetObject", "GetObjectTagging", *locks):
                self.call(Call("root", name, bucket, key))
