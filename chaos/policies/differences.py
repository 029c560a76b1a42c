"""The only ways in which a cluster may differ from MinIO. DIFFERENCES at the bottom is the whole table.

cases.py has a fixed case of each. No row decides what a user's policies allow: it asks MinIO.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace

from accounts import name_of
from calls import Call
from documents import ARN, Statement, applies
from names import KEYS, SCRIPTED
from objects import MARKER
from wire import ADDRESS, Response
from witness import Witness

REFUSED_GRAMMAR = ("ObjectTag", '"Date', "?", '"NotResource"', "jwt:")
# The left operation is allowed exactly if MinIO allows the right one. CreateMultipartUpload needs s3:PutObject.
GOES_WITH = {
    "AbortMultipartUpload": "CreateMultipartUpload",
    "ListParts": "CreateMultipartUpload",
    "GetObjectAttributes": "GetObject",
    "GetObjectRetention": "GetObject",
    "GetObjectLegalHold": "GetObject",
}
# These are allowed by their own names, and also to a caller who may list.
WITH_LISTING = ("GetBucketLocation", "GetBucketVersioning")
VERSION_FORMS = {
    "GetObject": "GetObjectVersion",
    "DeleteObject": "DeleteObjectVersion",
    "GetObjectTagging": "GetObjectVersionTagging",
}


@dataclass(frozen=True)
class Case:
    """One call, with the responses of MinIO and of one cluster."""

    call: Call
    old: Response
    new: Response
    witness: Witness
    cluster: str
    unedited: frozenset[str]
    """The buckets whose policy is as an import has left it."""
    hidden: frozenset[str]
    """Keys that have diverged, and so are left out of a listing."""

    def result(self, response: Response) -> list[str]:
        return [item for item in self.call.result(response) if item not in self.hidden]

    @property
    def agrees(self) -> bool:
        old, new = self.old, self.new
        if new.status in (500, 503):
            return False
        if old.code in ("NoSuchTagSet", "NoSuchBucketPolicy") and new.code == "NoSuchBucket":
            # MinIO also says so of a bucket that it does not have.
            return not self.witness.ask("root", "HeadBucket", self.call.bucket).allowed
        if old.allowed and new.allowed:
            return self.result(old) == self.result(new)
        return not (old.allowed or new.allowed or old.denied and new.missing or old.missing and new.denied)

    @property
    def is_more(self) -> bool:
        return self.old.denied and not self.new.denied

    @property
    def is_less(self) -> bool:
        return self.new.denied and not self.old.denied

    def minio_allows(self, name: str, bucket: str, key: str = "") -> bool:
        response = self.witness.ask(self.call.caller, name, bucket, key)
        return response.allowed or response.missing

    def is_settled_by(self, caller: str) -> bool:
        """Whether the cluster's response is right beside the one that MinIO now gives to this caller."""
        case = replace(self, old=self.witness.again(caller), call=replace(self.call, caller=caller))
        return case.agrees or bool(excuse(case))

    def effects(self, statements: list[Statement], action: str, resource: str) -> set[str]:
        call = self.call
        facts = {"aws:username": self.witness.accounts.user(call.caller)}
        facts |= {"aws:SourceIp": call.options.get("from", ADDRESS)}
        facts |= {"s3:prefix": call.key} if call.operation.on == "prefix" else {}
        return {one["Effect"] for one in statements if applies(one, action, resource, facts)}

    @property
    def needs(self) -> list[tuple[str, str]]:
        """The actions and resources that the call needs, by the names of AWS."""
        call = self.call
        action = replace(call, name=GOES_WITH.get(call.name, call.name)).operation.action
        resource = f"{call.bucket}/{call.key}" if call.operation.on in ("object", "upload") else call.bucket
        source = [("GetObject", "/".join(call.source))] if call.name == "CopyObject" else []
        return [(action, resource), *source]


def grammar(case: Case) -> bool:
    is_refused = case.new.code in ("MalformedPolicy", "MalformedPolicyDocument")
    return is_refused and any(word in case.call.document for word in REFUSED_GRAMMAR)


def parts(case: Case) -> bool:
    call = case.call
    if call.name in WITH_LISTING:
        return case.is_more and (case.minio_allows("ListObjectsV2", call.bucket) or is_split_with_listing(case))
    if call.name not in GOES_WITH or not (case.is_more or case.is_less):
        return False
    if stricter_deny(case) or case.is_more and is_denied_at_aws(case):
        return False
    return case.minio_allows(GOES_WITH[call.name], call.bucket, call.key) == case.is_more


def is_denied_at_aws(case: Case) -> bool:
    """Whether a policy of the caller denies the call by its own action. `BUCKET/*` names the bucket too."""
    call, (_, resource), *_ = case.call, *case.needs
    statements, action = case.witness.accounts.statements(call.caller), call.operation.action
    resources = [resource] if "/" in resource else [resource, f"{resource}/"]
    return any("Deny" in case.effects(statements, action, one) for one in resources)


def stricter_deny(case: Case) -> bool:
    return case.is_less and is_denied_at_aws(case)


def is_split_with_listing(case: Case) -> bool:
    """Whether a key's user has one of two rights, the call's own or listing, and the key's policy has the other."""
    call, accounts = case.call, case.witness.accounts
    statements = accounts.narrowing.get(name_of(call.caller))
    if not statements or name_of(call.caller) != call.caller:
        return False
    parent = accounts.parents[call.caller]
    user = accounts.with_newest_secret.get(name_of(parent), parent)
    pairs = ((call.name, "ListBucket"), ("ListObjectsV2", call.operation.action))
    return any(
        case.witness.ask(user, name, call.bucket, call.key).allowed
        and case.effects(statements, action, call.bucket) == {"Allow"}
        for name, action in pairs
    )


def binding_bucket_policy(case: Case) -> bool:
    """A Deny must name the call. For an Allow, MinIO must agree once the user has the statement too."""
    call, witness = case.call, case.witness
    if call.caller == "anonymous" or witness.is_lending:
        return False
    if case.is_less and call.bucket:
        # The Denies of an imported policy bind only anonymous callers.
        return any(
            case.effects(witness.bucket_statements(bucket, "Deny"), action, resource)
            for action, resource in case.needs
            if (bucket := resource.partition("/")[0]) not in case.unedited
        )
    buckets = {call.bucket, call.source[0]} - {""}
    allows = [one for bucket in buckets for one in witness.bucket_statements(bucket, "Allow")]
    if not allows or witness.accounts.user(call.caller) == "root" or call.writes and case.old.allowed:
        return False
    if call.name == "ListMultipartUploads" and case.effects(allows, "ListBucket", call.bucket):
        allows += [{"Effect": "Allow", "Action": ["s3:ListBucketMultipartUploads"], "Resource": [ARN + call.bucket]}]
    with witness.lending(allows):
        return case.is_settled_by(call.caller)


def bucket_list(case: Case) -> bool:
    if case.call.name != "ListBuckets" or not case.new.allowed or empty_bucket_list(case):
        return False
    old, new = set(case.result(case.old)), set(case.result(case.new))
    new -= {bucket for bucket in new - old if case.witness.bucket_statements(bucket, "Allow")}
    located = {bucket: replace(case.call, name="GetBucketLocation", bucket=bucket) for bucket in new - old}
    new -= {bucket for bucket, call in located.items() if is_split_with_listing(replace(case, call=call))}
    new -= {bucket for bucket in new - old if is_named_for_listing(case, bucket)}
    # Without s3:ListAllMyBuckets, MinIO lists the buckets that allow one of these.
    listing = ("ListObjectsV2", "GetBucketLocation")
    return new <= old and not any(case.minio_allows(name, bucket) for bucket in old - new for name in listing)


def is_named_for_listing(case: Case, bucket: str) -> bool:
    """Whether the user, and a narrowed key too, has an Allow of s3:ListAllMyBuckets and one to list this bucket."""
    accounts, caller = case.witness.accounts, case.call.caller

    def names_it(statements: list[Statement]) -> bool:
        allows = [one for one in statements if one["Effect"] == "Allow"]
        anywhere = [one | {"Resource": [f"{ARN}*"]} for one in allows]
        return bool(case.effects(anywhere, "ListAllMyBuckets", "") and case.effects(allows, "ListBucket", bucket))

    narrowing = accounts.narrowing.get(name_of(caller))
    return names_it(accounts.statements(accounts.user(caller))) and (not narrowing or names_it(narrowing))


def empty_bucket_list(case: Case) -> bool:
    return case.call.name == "ListBuckets" and case.old.denied and case.new.allowed and not case.result(case.new)


def existing_bucket(case: Case) -> bool:
    if case.call.name != "CreateBucket" or not case.old.denied or case.new.code != "BucketAlreadyOwnedByYou":
        return False
    # A right that everybody has does not count.
    if case.call.caller == "anonymous" or case.witness.is_lending:
        return False
    bucket, statements = case.call.bucket, case.witness.accounts.statements(case.call.caller)
    # Neither a condition nor a Deny changes the response, which tells no more than the Allow does.
    plain = [{name: part for name, part in one.items() if name != "Condition"} for one in statements]
    is_named = any("Allow" in case.effects(plain, "PutObject", f"{bucket}/{key}") for key in KEYS)
    return is_named or any(case.minio_allows("CreateMultipartUpload", bucket, key) for key in KEYS)


def public_bucket(case: Case) -> bool:
    is_refused = (case.old.code, case.new.code) == ("BucketAlreadyOwnedByYou", "BucketAlreadyExists")
    return is_refused and bool(case.witness.bucket_statements(case.call.bucket, "Allow"))


def missing_key(case: Case) -> bool:
    call = case.call
    bucket, key = call.source if call.name == "CopyObject" else (call.bucket, call.key)
    if case.old.denied and case.new.missing:
        # A copy looks at its source first, which tells a reader no more than GetObject does.
        telling = ["ListObjectsV2", *(["GetObject"] if call.name == "CopyObject" else [])]
        return any(case.minio_allows(name, bucket, key) for name in telling)
    if "trashed" in call.options and case.old.missing:
        # MinIO has no trash, and so no version of that number for any caller.
        return case.new.denied
    # MinIO reads an object's tags or retention before it authorizes a change of them, and so tells any caller.
    return call.name.endswith(("ObjectTagging", "PutObjectRetention")) and case.old.missing and case.new.denied


def anonymous_upload(case: Case) -> bool:
    call = case.call
    is_list = call.name == "ListMultipartUploads"
    is_published = call.options.get("x-amz-acl") == "public-read" and case.is_less
    return call.caller == "anonymous" and (is_list or is_published) and case.old.allowed


def anonymous_copy(case: Case) -> bool:
    return case.call.caller == "anonymous" and case.call.name == "CopyObject" and case.is_less


def anonymous_batch(case: Case) -> bool:
    call = case.call
    if call.caller != "anonymous" or call.name != "DeleteObjects" or not case.is_less:
        return False
    allows = case.witness.bucket_statements(call.bucket, "Allow")
    return not case.effects(allows, "DeleteObject", f"{call.bucket}/outside-of-any-prefix")


def owners_trash(case: Case) -> bool:
    call, accounts = case.call, case.witness.accounts
    is_owner = accounts.user(call.caller) == "root" and not accounts.statements(call.caller)
    return case.cluster == SCRIPTED and "trashed" in call.options and is_owner and case.new.allowed


def administration(case: Case) -> bool:
    return case.call.operation.on == "admin" and case.call.caller != "root" and case.is_less


def anonymous_versions(case: Case) -> bool:
    call = case.call
    is_of_versions = "version" in call.options or call.name == "ListObjectVersions"
    return call.caller == "anonymous" and is_of_versions and case.is_less


def version_list(case: Case) -> bool:
    call = case.call
    if call.name != "ListObjectVersions" or not case.is_less:
        return False
    accounts = case.witness.accounts
    statements = accounts.statements(call.caller)
    resources = (call.bucket, f"{call.bucket}/")
    if any("Deny" in case.effects(statements, "ListBucket", resource) for resource in resources):
        return True
    is_narrowed_key = call.caller.startswith("key") and bool(accounts.narrowing.get(name_of(call.caller)))
    return is_narrowed_key and not case.minio_allows("ListObjectsV2", call.bucket, call.key)


def older_version(case: Case) -> bool:
    call = case.call
    is_of_settings = call.name.endswith(("ObjectTagging", "PutObjectLegalHold", "PutObjectRetention"))
    is_of_older = is_of_settings and call.options.get("version") == "1"
    return is_of_older and case.is_less and not case.minio_allows("GetObject", call.bucket, call.key)


def null_version(case: Case) -> bool:
    call = case.call
    if call.name != "DeleteObjects" or call.options.get("version") != "null" or not case.is_more:
        return False
    is_versioned = case.witness.ask("root", "GetBucketVersioning", call.bucket).texts("Status")
    # This deletes the object at MinIO, as the cluster has done.
    return not is_versioned and case.minio_allows("DeleteObject", call.bucket, call.key)


def denied_header(case: Case) -> bool:
    call = case.call
    statements, (_, resource), *_ = case.witness.accounts.statements(call.caller), *case.needs
    copies_tags = call.name == "CopyObject" and call.options.get("x-amz-tagging-directive") != "REPLACE"
    copies_tags = copies_tags and bool(case.witness.ask("root", "GetObjectTagging", *call.source).texts("Tag/Value"))
    needs = [("PutObjectTagging", resource)] if "x-amz-tagging" in call.options or copies_tags else []
    needs += [("GetObjectTagging", "/".join(call.source))] if copies_tags else []
    # MinIO has no action for ACLs, so they go with that of bucket policies.
    needs += [("PutBucketPolicy", call.bucket)] if call.options.get("x-amz-acl") == "public-read" else []
    return case.is_less and any("Deny" in case.effects(statements, *need) for need in needs)


def session_policy(case: Case) -> bool:
    """The cluster must answer as the session's user is answered, unless the document refuses the call at AWS."""
    call, accounts = case.call, case.witness.accounts
    statements = accounts.narrowing.get(call.caller) if call.caller.startswith("session") else None
    if not statements:
        return False
    if not session_allows(case, statements):
        return case.is_less
    return not (call.writes and case.old.allowed) and case.is_settled_by(accounts.parents[call.caller])


def session_allows(case: Case, statements: list[Statement]) -> bool:
    """As at AWS, but a Deny also denies the action's version form, and one on `BUCKET/*` the bucket."""
    call, (_, resource), *sources = case.call, *case.needs
    action = call.operation.action
    has_version = bool({"version", "trashed"} & call.options.keys()) or call.name == "ListObjectVersions"
    plain = "ListBucket" if call.name == "ListObjectVersions" else action
    needed = [VERSION_FORMS.get(action, action) if has_version else action]
    needed += ["GetObject"] if call.name == "GetObjectAttributes" else []
    needed += ["PutObjectTagging"] if "x-amz-tagging" in call.options else []
    needed += ["PutObjectAcl"] if call.options.get("x-amz-acl") == "public-read" else []
    needed += ["BypassGovernanceRetention"] if "x-amz-bypass-governance-retention" in call.options else []
    needs = [*((name, resource) for name in needed), *sources]
    resources = [resource] if "/" in resource else [resource, f"{resource}/"]
    is_denied = any("Deny" in case.effects(statements, name, one) for name in (plain, action) for one in resources)
    return not is_denied and all(case.effects(statements, *need) == {"Allow"} for need in needs)


def second_marker(call: Call, old: list[str], new: list[str]) -> bool:
    """Whether a delete explains these versions of a key. MinIO adds a delete marker only on top of content."""
    is_plain = call.name in ("DeleteObject", "DeleteObjects") and not {"version", "trashed"} & call.options.keys()
    return is_plain and new == [MARKER, *old] and old[:1] in ([], [MARKER])


# It shows in what a write leaves, and the judge undoes that.
SECOND_MARKER = "second marker"
# Only the scripted cluster has it.
OWNERS_TRASH = "owner's trash"
DIFFERENCES: dict[str, Callable[[Case], bool]] = {
    # Tags, dates, ?, NotResource and claims are refused.
    "grammar": grammar,
    # Some operations are allowed with the right to put, get or list.
    "parts": parts,
    # ListAllMyBuckets adds no bucket, and a public one may be listed in spite of a Deny.
    "bucket list": bucket_list,
    # Only a Deny refuses ListBuckets.
    "empty bucket list": empty_bucket_list,
    # Whom an Allow lets write there needs no s3:CreateBucket.
    "existing bucket": existing_bucket,
    # Its owner cannot create it again as a private one.
    "public bucket": public_bucket,
    # Who may list can tell it from a forbidden key.
    "missing key": missing_key,
    # It cannot ask for a public ACL. A list of uploads must be signed.
    "anonymous upload": anonymous_upload,
    # A copy must be signed.
    "anonymous copy": anonymous_copy,
    # DeleteObjects needs a right in the whole bucket, so that a stranger's list is not read for nothing.
    "anonymous batch": anonymous_batch,
    # They need their own actions in the bucket policy.
    "anonymous versions": anonymous_versions,
    # A service account that `mc admin` has made for root, without a policy, is a key of the buckets' owner.
    OWNERS_TRASH: owners_trash,
    # admin: actions give nothing.
    "administration": administration,
    # A Deny of ListBucket stops it. A key and its user may both need ListBucket.
    "version list": version_list,
    # The lock and the tags of an older version are reached only by who may read that version.
    "older version": older_version,
    # Without versioning, DeleteObjects takes it for a plain delete.
    "null version": null_version,
    # A Deny also holds where only AWS would apply it.
    "stricter deny": stricter_deny,
    # A Deny of setting tags or ACLs also stops an upload or a copy that has them.
    "denied header": denied_header,
    # It is not translated.
    "session policy": session_policy,
    # It binds signed callers too, and its ListBucket includes unfinished uploads.
    "bucket policy": binding_bucket_policy,
}


def excuse(case: Case) -> str | None:
    if case.new.status in (500, 503):
        return None
    return next((name for name, explains in DIFFERENCES.items() if explains(case)), None)
