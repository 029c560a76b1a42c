"""Groups disagreements for the report. A kind names circumstances, so one cause may have several kinds.

With `more` the cluster allows what MinIO refuses, and with `less` it refuses what MinIO allows.
"""

import re
from dataclasses import replace

from calls import Call
from differences import Case
from names import BUCKETS, LATER_BUCKETS
from servers import Server

# What differs between messages with one cause: quoted names, callers and buckets.
PARTICULARS = re.compile(rf'"[^"]*"|(user|key|root)[-.]\S+|(?<=bucket )({"|".join(BUCKETS + LATER_BUCKETS[::-1])})')


def kind_of(case: Case, cluster: Server) -> str:
    call, old, new = case.call, case.old, case.new
    if old.allowed and new.allowed:
        has_more = call.name.startswith("List") and not set(call.result(new)) <= set(call.result(old))
        return f"{'more' if has_more else 'another result'}: {call.name}"
    direction = "more" if new.allowed else "less" if old.allowed else "another error"
    if refusal := refused_signature(call, [case.witness.minio, cluster]):
        return f"{direction}: {refusal}"
    if new.allowed:
        return f"more: {gain(case, cluster)}"
    if not old.allowed:
        return f"another error: {circumstances(call)}, {old.code} at MinIO, {new.code} at the cluster"
    message = PARTICULARS.sub("_", " ".join(new.texts("Message")).partition(": ")[0])
    return f"less: {circumstances(call)}, {new.code} {message}".strip()


def refused_signature(call: Call, servers: list[Server]) -> str | None:
    """Tries the credentials alone, and then with the call's region."""
    for options in ({}, {name: value for name, value in call.options.items() if name == "region"}):
        for server in servers:
            response = server.send(Call(call.caller, "ListBuckets", options=options))
            if not response.allowed and not response.denied:
                return f"{server.name} refuses the {'region' if options else 'credentials'}, {response.code}"
    return None


def gain(case: Case, cluster: Server) -> str:
    call = case.call
    if "trashed" in call.options:
        return f"{'deleting' if call.writes else 'reading'} a version in the trash"
    if call.caller == "anonymous":
        acl = cluster.send(replace(call, caller="root", name="GetObjectAcl", options={}))
        if call.operation.on == "object" and not call.writes and b"AllUsers" in acl.body:
            return "anonymous reads of an object with a public ACL"
    return f"{circumstances(call)}, {case.old.code} at MinIO"


def circumstances(call: Call) -> str:
    version = {None: "", "null": " of the version null"}.get(call.options.get("version"), " of a version")
    return f"{call.name}{version} by {call.caller.partition('-')[0]}"
