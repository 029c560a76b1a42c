"""What people who mean harm try with S3: rows 20, 21 and 23 to 28 of `chaos/src/abuse/rows.rs`. browser.py has forms.

Each input must get its answer and change nothing. Then a similar request that is allowed must succeed, so that no refusal
comes from a mistake in the test. The environment is that of walk.py.
"""

import base64
import datetime
import hashlib
import itertools
import json
import os
import re
import urllib.parse
from functools import partial

from botocore.exceptions import ClientError

from by_hand import HOST, Request, signed, signed_in_pieces
from failures import case, report
from walk import client, keys

NAMES = (f"file-{number}" for number in itertools.count())
BYPASS = {"BypassGovernanceRetention": True}
DENIED = (403, "AccessDenied")
INVALID = (400, "InvalidArgument")
WRONG_SIGNATURE = (403, "SignatureDoesNotMatch")


def answer(request):
    """Status and error code for a request that was made by hand, or for a call of boto3."""
    if isinstance(request, Request):
        status, _, body = request.send()
        code = re.search(r"<Code>(.*?)</Code>", body.decode())
        return status, code and code[1]
    try:
        return request()["ResponseMetadata"]["HTTPStatusCode"], None
    except ClientError as error:
        return error.response["ResponseMetadata"]["HTTPStatusCode"], error.response["Error"]["Code"]


class Row:
    """One row of the table, with a bucket of its own."""

    def __init__(self, number, owner, **settings):
        self.number, self.owner, self.bucket, self.inputs = number, owner, f"row-{number}", 0
        self.has_locks = "ObjectLockEnabledForBucket" in settings
        owner.create_bucket(Bucket=self.bucket, **settings)

    def state(self):
        """All that a refused request must leave as it is."""
        s3, bucket = self.owner, {"Bucket": self.bucket}
        page = s3.list_object_versions(**bucket)
        versions = page.get("Versions", [])
        state = [[one["Name"] for one in s3.list_buckets()["Buckets"]], versions, page.get("DeleteMarkers")]
        for upload in s3.list_multipart_uploads(**bucket).get("Uploads", []):
            parts = s3.list_parts(**bucket, Key=upload["Key"], UploadId=upload["UploadId"])
            state.append((upload["UploadId"], parts.get("Parts")))
        if self.has_locks:
            state.append(s3.get_object_lock_configuration(**bucket)["ObjectLockConfiguration"])
            for version in versions:
                found = s3.head_object(**bucket, Key=version["Key"], VersionId=version["VersionId"])
                state.append((found.get("ObjectLockMode"), found.get("ObjectLockRetainUntilDate")))
        return state

    def input(self, name):
        self.inputs += 1
        return case(f"row {self.number}, {name}")

    def refuses(self, name, bad, want, good):
        with self.input(name):
            before, got, after = self.state(), answer(bad), self.state()
            allowed = answer(good)
            assert got == want, f"{got} and not {want}"
            assert after == before, f"something has changed: {before} became {after}"
            assert allowed in [(200, None), (204, None), (206, None)], f"the allowed request got {allowed}"

    def put(self, headers=(), hours=0):
        """A good request for a new file."""
        return signed("PUT", f"/{self.bucket}/{next(NAMES)}", headers, b"good", hours)


def allow_bob(s3, bucket, actions):
    statement = {
        "Effect": "Allow",
        "Principal": {"AWS": "arn:aws:iam:::user/bob"},
        "Action": actions,
        "Resource": f"arn:aws:s3:::{bucket}/*",
    }
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))


def changed_requests(s3, _bob):
    row = Row(20, s3)
    region = f"/{os.environ['AWS_REGION']}/"
    for name, change, want in [
        ("a changed header", lambda good: good.changing("x-amz-meta-colour", "red", "rex"), WRONG_SIGNATURE),
        ("a changed path", lambda good: good._replace(target=good.target + "x"), WRONG_SIGNATURE),
        ("a changed query", lambda good: good._replace(target=good.target + "?x-id=PutObject"), WRONG_SIGNATURE),
        ("a changed body", lambda good: good._replace(body=b"food"), (400, "BadDigest")),
        ("a header that is not signed", lambda good: good.adding("x-amz-acl", "public-read"), DENIED),
        ("a changed region", lambda good: good.changing("authorization", region, "/moon/"), WRONG_SIGNATURE),
        (
            "the scope of another day",
            lambda good: good.changing("authorization", f"/{good.header('x-amz-date')[:8]}/", "/20200101/"),
            (400, "AuthorizationHeaderMalformed"),
        ),
    ]:
        good = row.put([("x-amz-meta-colour", "red")])
        row.refuses(name, change(good), want, good)
    for hours in (-1, 1):
        row.refuses(f"a signature of {hours} hours", row.put(hours=hours), (403, "RequestTimeTooSkewed"), row.put())
    changed_pieces(row)
    return row


def changed_pieces(row):
    pieces = [b"x" * 65536, b"the last piece"]
    checksum = ("x-amz-checksum-sha256", base64.b64encode(hashlib.sha256(b"".join(pieces)).digest()).decode())
    for name, trailer, change in [
        ("a changed piece", None, lambda body: body.replace(b"last", b"lost")),
        ("a changed signature of the trailer", checksum, lambda body: body[:-68] + b"0" * 64 + body[-4:]),
    ]:
        key = next(NAMES)
        good = signed_in_pieces(f"/{row.bucket}/{key}", pieces, trailer)
        row.refuses(name, good._replace(body=change(good.body)), WRONG_SIGNATURE, good)
        assert row.owner.get_object(Bucket=row.bucket, Key=key)["Body"].read() == b"".join(pieces)


def two_signatures_or_none(s3, _bob):
    row = Row(21, s3)
    signer = client(config={"signature_version": "s3v4", "s3": {"addressing_style": "path"}})
    url = signer.generate_presigned_url("put_object", Params={"Bucket": row.bucket, "Key": "by-url"})
    url = urllib.parse.urlsplit(url)
    by_url = Request("PUT", f"{url.path}?{url.query}", [("host", HOST)], b"good")
    both = signed("PUT", url.path, body=b"good")._replace(target=by_url.target)
    row.refuses("signatures in a header and in the URL", both, INVALID, by_url)
    for name, change, want in [
        ("two headers", lambda good: good.adding("authorization", good.header("authorization")), INVALID),
        ("no signature", lambda good: good.without("authorization"), DENIED),
        ("an empty header", lambda good: good.without("authorization").adding("authorization", ""), DENIED),
        ("an unknown kind", lambda good: good.changing("authorization", "AWS4-HMAC-SHA256", "Bearer"), INVALID),
    ]:
        good = row.put()
        row.refuses(name, change(good), want, good)
    return row


def presigned(version, operation, method="PUT", body=b"", **parameters):
    """A request with a URL that the administrator has signed. `version` is "s3" for version 2, or "s3v4"."""
    signer = client(config={"signature_version": version, "s3": {"addressing_style": "path"}})
    url = urllib.parse.urlsplit(signer.generate_presigned_url(operation, Params=parameters))
    return Request(method, f"{url.path}?{url.query}", [("host", HOST)], body)


def changed_urls(s3, _bob):
    """Somebody who has got a presigned URL tries to do more with it than it was signed for."""
    row = Row("20-urls", s3, ObjectLockEnabledForBucket=True)
    source, target = {"Bucket": row.bucket, "Key": "source"}, {"Bucket": row.bucket, "Key": "target"}
    old = s3.put_object(**source, Body=b"old")["VersionId"]
    s3.put_object(**source, Body=b"current")

    # Such a URL was once taken for a plain put. It wrote its body over the target, or nothing at all.
    for body in (b"", b"forged"):
        with row.input(f"a copy by a URL of version 2, with the body {body}"):
            assert answer(presigned("s3", "copy_object", body=body, **target, CopySource=source)) == (200, None)
            assert s3.get_object(**target)["Body"].read() == b"current"
    with row.input("a part that is copied by such a URL"):
        upload = {**target, "UploadId": s3.create_multipart_upload(**target)["UploadId"]}
        assert answer(presigned("s3", "upload_part_copy", **upload, PartNumber=1, CopySource=source)) == (200, None)
        assert s3.list_parts(**upload)["Parts"][0]["Size"] == len(b"current")

    with row.input("metadata that is called checksum"):
        assert answer(presigned("s3", "put_object", **target, Metadata={"checksum": "1"})) == (200, None)
        assert s3.head_object(**target)["Metadata"] == {"checksum": "1"}

    good = presigned("s3", "get_object", "GET", **source, VersionId=old, ResponseContentDisposition="attachment")
    merged = re.sub(r"versionId=\d+&", "", good.target).replace("attachment", f"attachment%26versionId%3D{old}")
    row.refuses("the current version with a URL for an older one", good._replace(target=merged), DENIED, good)

    good = signed("GET", f"/{row.bucket}/source", [("range", "bytes=0-1")])
    for name, bad, want in [
        ("a range that nobody can read", good.changing("range", "0-1", "0-1\xa0"), WRONG_SIGNATURE),
        ("a range with a condition that was not signed", good.adding("if-range", "x"), DENIED),
    ]:
        row.refuses(name, bad, want, good)

    digest = hashlib.sha256(b"good").digest()
    good = presigned("s3", "put_object", body=b"good", **target, ChecksumSHA256=base64.b64encode(digest).decode())
    row.refuses("another body than the checksum in the URL", good._replace(body=b"food"), (400, "BadDigest"), good)
    with row.input("the checksum of an empty body in the URL"):
        assert answer(presigned("s3", "put_object", body=b"good", **target, ChecksumCRC32="AAAAAA==")) == (200, None)

    # The hash is all that such a URL says about its body. It was once not compared for these documents.
    def policy(action):
        statement = {"Effect": "Allow", "Principal": "*", "Action": action, "Resource": f"arn:aws:s3:::{row.bucket}/*"}
        return json.dumps({"Version": "2012-10-17", "Statement": [statement]})

    def hold(status):
        return f"<LegalHold><Status>{status}</Status></LegalHold>"

    part = s3.upload_part(**upload, PartNumber=2, Body=b"two")["ETag"]
    parts = f"<CompleteMultipartUpload><Part><PartNumber>2</PartNumber><ETag>{part}</ETag></Part></CompleteMultipartUpload>"
    for name, method, path, meant, other in [
        ("another policy", "PUT", "?policy=", policy("s3:GetObject"), policy("s3:DeleteObject")),
        ("another legal hold", "PUT", "/source?legal-hold=", hold("OFF"), hold("ON")),
        ("another list of parts", "POST", f"/target?uploadId={upload['UploadId']}", parts, parts + " "),
    ]:
        md5 = [("content-md5", base64.b64encode(hashlib.md5(meant.encode()).digest()).decode())]
        bad, good = (signed(method, f"/{row.bucket}{path}", md5, body.encode()) for body in (other, meant))
        row.refuses(name, bad, (400, "BadDigest"), good)
    return row


def forbidden_sources(s3, bob):
    """Bob may read the current versions in one bucket of the administrator, and nothing in another one."""
    row = Row(23, bob)
    closed, shown = {"Bucket": "row-23-closed", "Key": "a"}, {"Bucket": "row-23-shown", "Key": "a"}
    for source in (closed, shown):
        s3.create_bucket(Bucket=source["Bucket"])
    s3.put_bucket_versioning(Bucket=shown["Bucket"], VersioningConfiguration={"Status": "Enabled"})
    allow_bob(s3, shown["Bucket"], ["s3:GetObject"])
    s3.put_object(**closed, Body=b"secret")
    old = {**shown, "VersionId": s3.put_object(**shown, Body=b"secret")["VersionId"]}
    s3.put_object(**shown, Body=b"for bob")
    target = {"Bucket": row.bucket, "Key": "copy"}
    upload = bob.create_multipart_upload(**target)["UploadId"]
    for kind, copy in [
        ("a copy", partial(bob.copy_object, **target)),
        ("a part", partial(bob.upload_part_copy, **target, UploadId=upload, PartNumber=1)),
    ]:
        for name, source, want in [
            ("a closed bucket", closed, DENIED),
            ("an older version", old, DENIED),
            ("a path with two dots", f"{row.bucket}/../row-23-closed/a", (404, "NoSuchKey")),
        ]:
            # boto3 writes into the source that it gets.
            source = source if isinstance(source, str) else dict(source)
            good = partial(copy, CopySource=dict(shown))
            row.refuses(f"{kind} from {name}", partial(copy, CopySource=source), want, good)
    return row


def wrong_parts(s3, bob):
    row = Row(24, s3)
    gone = (404, "NoSuchUpload")
    bob.create_bucket(Bucket="row-24-bob")

    def begin():
        target = {"Bucket": row.bucket, "Key": next(NAMES)}
        target["UploadId"] = s3.create_multipart_upload(**target)["UploadId"]
        return target, {"PartNumber": 1, "ETag": s3.upload_part(**target, PartNumber=1, Body=b"one")["ETag"]}

    def part(caller, target, number):
        return partial(caller.upload_part, **target, PartNumber=number, Body=b"more")

    def complete(target, *parts):
        return partial(s3.complete_multipart_upload, **target, MultipartUpload={"Parts": list(parts)})

    target, one = begin()
    for number in (0, -1, 10_001):
        row.refuses(f"part {number}", part(s3, target, number), INVALID, part(s3, target, 10_000))
    row.refuses("the id of another file", part(s3, {**target, "Key": "other"}, 2), gone, part(s3, target, 2))
    stolen = {**target, "Bucket": "row-24-bob"}
    row.refuses("a part for another user's upload", part(bob, stolen, 1), gone, part(s3, target, 3))
    for call in ("list_parts", "abort_multipart_upload"):
        bad, good = partial(getattr(bob, call), **stolen), partial(getattr(s3, call), **target)
        row.refuses(f"{call} of another user's upload", bad, gone, good)

    # With the URL of another key, an upload was once aborted, or completed without a look at the conditions.
    target, one = begin()
    other = {**target, "Key": "other"}
    row.refuses("a completion under another key", complete(other, one), gone, part(s3, target, 2))
    for call in ("list_parts", "abort_multipart_upload"):
        bad, good = partial(getattr(s3, call), **other), partial(getattr(s3, call), **target)
        row.refuses(f"{call} under another key", bad, gone, good)

    target, one = begin()
    backwards = complete(target, {**one, "PartNumber": 2}, one)
    row.refuses("parts out of order", backwards, (400, "InvalidPartOrder"), complete(target, one))
    target, one = begin()
    wrong = complete(target, {**one, "ETag": "0" * 32})
    row.refuses("a wrong ETag", wrong, (400, "InvalidPart"), complete(target, one))
    # A completion may be repeated, and nothing else may follow it.
    row.refuses("a part after the completion", part(s3, target, 1), gone, complete(target, one))
    s3.put_object(Bucket=row.bucket, Key="taken", Body=b"")
    for key in ("other", "taken"):
        bad = complete({**target, "Key": key}, one)
        row.refuses(f"a repeated completion under the key {key}", bad, gone, complete(target, one))
    with row.input("a repeated completion by somebody who may only write"):
        allow_bob(s3, row.bucket, ["s3:PutObject"])
        his = {"Bucket": row.bucket, "Key": "taken"}
        his["UploadId"] = bob.create_multipart_upload(**his)["UploadId"]
        only = {"PartNumber": 1, "ETag": bob.upload_part(**his, PartNumber=1, Body=b"one")["ETag"]}
        for _ in range(2):
            bob.complete_multipart_upload(**his, MultipartUpload={"Parts": [only]})
    abort = partial(s3.abort_multipart_upload, **target)
    row.refuses("an abort after the completion", abort, gone, complete(target, one))
    return row


def internal_headers(s3, _bob):
    row = Row(25, s3)
    for name, want in [
        ("x-amz-server-side-encryption-context", (501, "NotImplemented")),
        ("x-amz-server-side-encryption-customer-key", INVALID),
        ("x-amz-server-side-encryption-aws-kms-key-id", INVALID),
    ]:
        row.refuses(name, row.put([(name, "AAAA")]), want, row.put())

    def is_dropped(put, value):
        path = put.target.partition("?")[0]
        assert answer(put) == (200, None)
        status, headers, body = signed("GET", path, [("x-amz-checksum-mode", "ENABLED")]).send()
        assert (status, body) == (200, b"good"), (status, body)
        assert value not in headers.values(), headers.items()

    for name in ["x-amz-replication-status", "x-amz-version-id", "x-minio-internal-server-side-encryption-iv"]:
        with row.input(name):
            is_dropped(row.put([(name, "forged")]), "forged")
    # The gateway keeps its own metadata under names that begin with a colon. No header can have one, but a query can.
    with row.input("the name under which a checksum is kept"):
        is_dropped(signed("PUT", f"/{row.bucket}/a?x-amz-meta-%3Achecksum-crc32=forged", body=b"good"), "forged")
    return row


def bucket_names(s3, _bob):
    row = Row(26, s3)
    for name in ["..", "%2E%2E", "a..b", "192.168.0.1", "Upper", "a.-b", "a%00b", "ab", "a" * 64]:
        good = signed("PUT", f"/{next(NAMES)}")
        row.refuses(name, signed("PUT", f"/{name}"), (400, "InvalidBucketName"), good)
    # The port for S3 has no routes of its own, so no name is reserved. Such a bucket is as closed as any other.
    for name in ["metrics", "api"]:
        s3.create_bucket(Bucket=name)
        good = signed("GET", f"/{name}")
        row.refuses(f"/{name} without a key", good.without("authorization"), DENIED, good)
    return row


def odd_lists(s3, _bob):
    row = Row(27, s3)
    s3.create_bucket(Bucket="row-27-other")
    for bucket, key in [(row.bucket, "a"), (row.bucket, "z"), ("row-27-other", "m"), ("row-27-other", "n")]:
        s3.put_object(Bucket=bucket, Key=key, Body=b"")
    for name, query, want, good in [
        ("max-keys below zero", "max-keys=-1", INVALID, "max-keys=1"),
        ("max-keys of 2^64", f"max-keys={2**64}", INVALID, "max-keys=0"),
        ("a marker that is not UTF-8", "marker=%FF", (400, "InvalidURI"), "marker=%C3%A4"),
        ("half a character", "list-type=2&start-after=%C3", (400, "InvalidURI"), "list-type=2&start-after=a"),
        ("a delimiter that no key can have", "delimiter=" + "d" * 1025, INVALID, "delimiter=" + "d" * 1024),
    ]:
        row.refuses(name, signed("GET", f"/{row.bucket}?{query}"), want, signed("GET", f"/{row.bucket}?{good}"))
    token = s3.list_objects_v2(Bucket="row-27-other", MaxKeys=1)["NextContinuationToken"]
    for name, asked, want in [
        ("max-keys of 2^31", {"MaxKeys": 2**31}, ["a", "z"]),
        ("a delimiter that is longer than the keys", {"Delimiter": "az"}, ["a", "z"]),
        ("a prefix with two dots", {"Prefix": "../row-27-other/"}, []),
        ("a start behind all keys", {"StartAfter": "\U0010ffff"}, []),
        ("the token of another bucket", {"ContinuationToken": token}, ["z"]),
    ]:
        with row.input(name):
            page = s3.list_objects_v2(Bucket=row.bucket, **asked)
            assert (keys(page), page["MaxKeys"]) == (want, 1000), page
    return row


def locked_versions(s3, bob):
    """Bob may write and delete versions, but he does not manage the bucket."""
    row = Row(28, s3, ObjectLockEnabledForBucket=True)
    allow_bob(s3, row.bucket, ["s3:GetObject", "s3:PutObject", "s3:DeleteObjectVersion", "s3:PutObjectRetention"])
    soon = datetime.datetime.now(datetime.timezone.utc).replace(microsecond=0) + datetime.timedelta(days=1)
    later = soon + datetime.timedelta(days=1)

    def version(mode=None):
        target = {"Bucket": row.bucket, "Key": next(NAMES)}
        lock = {"ObjectLockMode": mode, "ObjectLockRetainUntilDate": later} if mode else {}
        return {**target, "VersionId": s3.put_object(**target, Body=b"kept", **lock)["VersionId"]}

    def delete(caller, target, **more):
        return partial(caller.delete_object, **target, **more)

    locked, for_ever = version("GOVERNANCE"), version("COMPLIANCE")
    row.refuses("a bypass without the right", delete(bob, locked, **BYPASS), DENIED, delete(bob, version()))
    shorter = {**locked, "Retention": {"Mode": "GOVERNANCE", "RetainUntilDate": soon}, **BYPASS}
    bad, good = partial(bob.put_object_retention, **shorter), partial(s3.put_object_retention, **shorter)
    row.refuses("a shorter retention without the right", bad, DENIED, good)
    row.refuses("the right without a bypass", delete(s3, locked), DENIED, delete(s3, locked, **BYPASS))
    good = delete(s3, version("GOVERNANCE"), **BYPASS)
    row.refuses("a bypass of compliance", delete(s3, for_ever, **BYPASS), DENIED, good)

    def lock(mode):
        until = ("x-amz-object-lock-retain-until-date", later.strftime("%Y-%m-%dT%H:%M:%SZ"))
        return row.put([("x-amz-object-lock-mode", mode), until])

    def rule(days):
        retention = f"<DefaultRetention><Mode>GOVERNANCE</Mode><Days>{days}</Days></DefaultRetention>"
        inside = f"<ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>{retention}</Rule>"
        document = f"<ObjectLockConfiguration>{inside}</ObjectLockConfiguration>"
        return signed("PUT", f"/{row.bucket}?object-lock=", body=document.encode())

    row.refuses("an unknown mode", lock("FOREVER"), INVALID, lock("GOVERNANCE"))
    row.refuses("a rule that nobody can read", rule("<"), (400, "MalformedXML"), rule(1))
    row.refuses("a rule with days below zero", rule(-1), (400, "InvalidRetentionPeriod"), rule(2))
    with row.input("a write over a locked version"):
        bob.put_object(Bucket=row.bucket, Key=for_ever["Key"], Body=b"other")
        assert s3.get_object(**for_ever)["Body"].read() == b"kept"
    return row


ROWS = [
    changed_requests,
    two_signatures_or_none,
    changed_urls,
    forbidden_sources,
    wrong_parts,
    internal_headers,
    bucket_names,
    odd_lists,
    locked_versions,
]


def main():
    s3 = client()
    bob = client(aws_access_key_id=os.environ["OTHER_KEY"], aws_secret_access_key=os.environ["OTHER_SECRET"])
    for try_row in ROWS:
        with case(try_row.__name__):
            assert try_row(s3, bob).inputs >= 3, "a row needs three inputs"
    report()


if __name__ == "__main__":
    main()
