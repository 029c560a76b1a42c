"""The only ways in which a cluster may differ from MinIO. DIFFERENCES at the bottom is the whole table.

No row evaluates the policy of a user or key. A row that needs to know a caller's rights asks MinIO.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase

from calls import Call
from documents import ARN, Statement, statements_of
from names import KEYS
from objects import bucket_policy
from servers import Server
from wire import Response

ANONYMOUS_UPLOAD_BYTES = 16 * 1024
REFUSED_GRAMMAR = ("ObjectTag", '"Date', "?", '"NotResource"', "jwt:")
# The left operation is allowed exactly if MinIO allows the right one. CreateMultipartUpload needs s3:PutObject.
GOES_WITH = {
    "AbortMultipartUpload": "CreateMultipartUpload",
    "ListParts": "CreateMultipartUpload",
    "GetObjectAttributes": "GetObject",
    "GetObjectRetention": "GetObject",
    "GetObjectLegalHold": "GetObject",
    "GetBucketLocation": "ListObjectsV2",
    "GetBucketVersioning": "ListObjectsV2",
}


@dataclass
class Disagreement:
    call: Call
    old: Response
    new: Response
    minio: Server
    edited: bool
    """The bucket's policy was changed after the move."""

    def minio_allows(self, name: str, bucket: str, key: str = "") -> bool:
        """Asks for the same caller and address, with an operation that changes no object."""
        options = {name: value for name, value in self.call.options.items() if name == "from"}
        response = self.minio.send(replace(self.call, name=name, bucket=bucket, key=key, options=options))
        return response.allowed or response.missing


def grammar(case: Disagreement) -> bool:
    is_refused = case.new.code in ("MalformedPolicy", "MalformedPolicyDocument")
    return is_refused and any(word in case.call.document for word in REFUSED_GRAMMAR)


def parts(case: Disagreement) -> bool:
    call = case.call
    if call.name not in GOES_WITH or case.old.denied == case.new.denied:
        return False
    return case.minio_allows(GOES_WITH[call.name], call.bucket, call.key) != case.new.denied


def binding_bucket_policy(case: Disagreement) -> bool:
    call = case.call
    if call.caller == "anonymous" or not call.bucket or case.old.denied == case.new.denied:
        return False
    # The Denies of an imported policy bind only anonymous callers.
    if case.new.denied and not (case.edited or call.name == "CopyObject"):
        return False
    stand_in = replace(call, name=GOES_WITH.get(call.name, call.name))
    reads = [Call(call.caller, "GetObject", *call.source)] if call.name == "CopyObject" else []
    return any(
        statement["Effect"] == ("Deny" if case.new.denied else "Allow") and covers(statement, part)
        for part in (call, stand_in, *reads)
        for statement in statements_of(bucket_policy(case.minio, part.bucket))
    )


def covers(statement: Statement, call: Call) -> bool:
    """For MinIO's form of a drawn bucket policy, whose only condition is the prefix of `mc anonymous set`."""
    resource = f"{call.bucket}/{call.key}" if call.operation.on in ("object", "upload") else call.bucket
    prefixes = statement.get("Condition", {}).get("StringEquals", {}).get("s3:prefix", [call.key])
    return (
        any(fnmatchcase(f"s3:{call.operation.action}", pattern) for pattern in statement["Action"])
        and any(fnmatchcase(ARN + resource, pattern) for pattern in statement["Resource"])
        and call.key in prefixes
    )


def bucket_list(case: Disagreement) -> bool:
    if case.call.name != "ListBuckets" or not (case.old.allowed and case.new.allowed):
        return False
    old, new = set(case.call.result(case.old)), set(case.call.result(case.new))
    # Without s3:ListAllMyBuckets, MinIO lists the buckets that allow one of these.
    listing = ("ListObjectsV2", "GetBucketLocation")
    return new < old and not any(case.minio_allows(name, bucket) for bucket in old - new for name in listing)


def existing_bucket(case: Disagreement) -> bool:
    if case.call.name != "CreateBucket" or not case.old.denied or case.new.code != "BucketAlreadyOwnedByYou":
        return False
    return any(case.minio_allows("CreateMultipartUpload", case.call.bucket, key) for key in KEYS)


def missing_key(case: Disagreement) -> bool:
    call = case.call
    bucket, key = call.source if call.name == "CopyObject" else (call.bucket, call.key)
    if case.old.denied and case.new.missing:
        return case.minio_allows("ListObjectsV2", bucket, key)
    # MinIO reads an object's tags before it authorizes a call on them, and so tells any caller.
    tells_all = call.name.endswith("ObjectTagging") and case.old.missing
    return tells_all and case.new.denied and not case.minio_allows("ListObjectsV2", bucket, key)


def anonymous_upload(case: Disagreement) -> bool:
    call = case.call
    is_large = call.size > ANONYMOUS_UPLOAD_BYTES or call.name == "CreateMultipartUpload"
    return call.caller == "anonymous" and is_large and case.old.allowed


# `admin:` actions give nothing either. That needs no row, because only the root key sends `mc admin` lines.
DIFFERENCES: list[tuple[str, str, Callable[[Disagreement], bool]]] = [
    ("grammar", "tags, dates, ?, NotResource and claims are refused", grammar),
    ("parts", "some operations go with the right to put, get or list", parts),
    ("bucket policy", "it binds signed callers too", binding_bucket_policy),
    ("bucket list", "ListAllMyBuckets adds no bucket", bucket_list),
    ("existing bucket", "who may write there needs no s3:CreateBucket", existing_bucket),
    ("missing key", "who may list can tell it from a forbidden key", missing_key),
    ("anonymous upload", "it has at most 16 KiB, and so no parts", anonymous_upload),
]


def excuse(case: Disagreement) -> str | None:
    return next((name for name, _, applies in DIFFERENCES if applies(case)), None)
