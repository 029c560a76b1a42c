"""Requests as real tools send them. The environment is that of walk.py, and a lifecycle day has two seconds."""

import base64
import datetime
import email.header
import hashlib
import json
import os
import re
import time
import urllib.parse

from abuse import answer
from botocore import UNSIGNED
from botocore.exceptions import ClientError
from by_hand import HOST, Request, signed, signed_url
from failures import report, step
from walk import MIB, client, keys, prefixes

BUCKET = "real-clients"
OK, DENIED, INVALID = (200, None), (403, "AccessDenied"), (400, "InvalidArgument")
# The scenario looks for this key on the disks afterwards.
KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": b"only the customer has this key.."}
OTHER_KEY = {**KEY, "SSECustomerKey": b"o" * 32}


def unsigned(target, *headers):
    return Request("GET", target, [("host", HOST), *headers], b"")


def error_of(call, **arguments):
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]
    raise AssertionError(f"{arguments} was not refused")


def put_policy(s3, bucket, *statements):
    def statement(effect, principal, actions, resource, condition=None):
        fields = {"Effect": effect, "Principal": principal, "Action": actions, "Condition": condition or {}}
        return {**fields, "Resource": f"arn:aws:s3:::{bucket}{resource}"}

    document = {"Version": "2012-10-17", "Statement": [statement(*one) for one in statements]}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps(document))


def encodings_of_a_key(s3):
    key = "day=1//a+b ü(~).txt"
    s3.put_object(Bucket=BUCKET, Key=key, Body=b"content")
    for version in ["s3", "s3v4"]:
        signer = client(config={"signature_version": version})
        url = urllib.parse.urlsplit(signer.generate_presigned_url("get_object", {"Bucket": BUCKET, "Key": key}))
        same = [("%3D", "="), ("%2B", "+"), ("%C3%BC", "%c3%bc"), ("~", "%7E"), ("%28", "("), ("1//", "1%2F/")]
        for old, new in same:
            assert old in url.path and unsigned(f"{url.path.replace(old, new)}?{url.query}").send()[2] == b"content"
        for old, new in [("1//", "1/"), ("%20", "+"), ("%3D", "%253D")]:
            assert unsigned(f"{url.path.replace(old, new)}?{url.query}").send()[0] == 403, (version, new)


def names_and_values_of_metadata(s3):
    own = {"c++": "1", "a!#$%&'*^`|~": "2", "run_id": "3"}
    s3.put_object(Bucket=BUCKET, Key="names", Metadata=own)
    assert s3.head_object(Bucket=BUCKET, Key="names")["Metadata"] == own
    s3.put_object(Bucket=BUCKET, Key="words", Metadata={"title": "=?utf-8?Q?Gr=C3=BC=C3=9Fe?="})
    title = s3.head_object(Bucket=BUCKET, Key="words")["Metadata"]["title"]
    assert title == "=?UTF-8?B?R3LDvMOfZQ==?=" and email.header.decode_header(title) == [("Grüße".encode(), "utf-8")]


def unknown_names_in_queries(s3):
    s3.put_object(Bucket=BUCKET, Key="font.woff", Body=b"font", ACL="public-read")
    path = f"/{BUCKET}/font.woff"
    for read in [unsigned(f"{path}?v=4&iefix"), signed("HEAD", f"{path}?v=4"), signed_url("GET", path, {"v": "4"})]:
        assert answer(read) == OK, read
    assert answer(signed("GET", f"/{BUCKET}?versioning=&withUpdatedAt=true")) == OK
    assert BUCKET in [one["Name"] for one in s3.list_buckets(BucketRegion="us-east-1")["Buckets"]]
    assert answer(signed("GET", f"/{BUCKET}?analytics=&id=1")) == (501, "NotImplemented")
    assert [answer(signed(method, f"{path}?v=4")) for method in ["PUT", "DELETE"]] == [INVALID] * 2


def headers_in_the_query_of_a_put(s3):
    """ejabberd's mod_s3_upload signs the first three, and its uploads were refused for the length."""

    def put(key, parameters, body=b"photo"):
        return answer(signed_url("PUT", f"/{BUCKET}/{key}", parameters, body))

    slot = {"Content-Type": "image/png", "Content-Length": "5", "X-Amz-Acl": "public-read"}
    assert put("slot", slot) == OK
    _, headers, body = unsigned(f"/{BUCKET}/slot?content-length=1").send()
    assert (headers["content-type"], body) == ("image/png", b"photo")
    large = b"a" * 3 * MIB
    assert put("slot", {"Content-Length": str(len(large))}, large) == OK
    for length, body in [("5", b""), ("5", b"four"), ("5", b"longer"), ("0", b"a"), (str(MIB), b"short")]:
        assert put("refused", {"Content-Length": length}, body) == (400, "IncompleteBody"), (length, body)
    kept = {"Content-Disposition": "attachment", "Content-Encoding": "br", "Content-Language": "de"}
    assert put("slot", {**kept, "Host": "elsewhere", "User-Agent": "signer"}) == OK
    headers = signed("HEAD", f"/{BUCKET}/slot").send()[1]
    assert {name: headers[name] for name in kept} == kept
    for protection, want in [
        ({"Content-Length": "five"}, INVALID),
        ({"If-None-Match": "*"}, INVALID),
        ({"If-Match": '"0"'}, INVALID),
        ({"Content-Range": "bytes 5-9/10"}, INVALID),
        ({"X-Amz-Server-Side-Encryption": "aws:kms"}, (501, "NotImplemented")),
    ]:
        assert put("refused", {**slot, **protection}) == want, protection
    assert error_of(s3.head_object, Bucket=BUCKET, Key="refused")["Code"] == "404"


def lists(s3):
    for key in ["lists/a/1", "lists/a/2", "lists/b/1"]:
        s3.put_object(Bucket=BUCKET, Key=key, Metadata={"colour": "red"}, Tagging="team=blue")
    folded = {"Bucket": BUCKET, "Prefix": "lists/", "Delimiter": "/"}
    assert prefixes(s3.list_objects_v2(**folded, StartAfter="lists/a/1")) == ["lists/b/"]
    assert prefixes(s3.list_objects(**folded, Marker="lists/a/1")) == ["lists/b/"]
    assert prefixes(s3.list_object_versions(**folded, KeyMarker="lists/a/1")) == ["lists/b/"]
    for listed in s3.list_objects_v2(Bucket=BUCKET, Prefix="lists/")["Contents"]:
        assert listed["LastModified"] == s3.head_object(Bucket=BUCKET, Key=listed["Key"])["LastModified"]
    for query in ["list-type=2&metadata=true&prefix=lists", "metadata=true&prefix=lists&versions="]:
        body = signed("GET", f"/{BUCKET}?{query}").send()[2].decode()
        assert body.count("<X-Amz-Meta-Colour>red<") == body.count("<UserTags>team=blue<") == 3, body


def listed_metadata_needs_the_right_to_read(s3):
    s3.create_bucket(Bucket="listed", ACL="public-read")
    s3.delete_public_access_block(Bucket="listed")
    for key, acl in [("open", "public-read"), ("closed", "private")]:
        s3.put_object(Bucket="listed", Key=key, Metadata={"of": key}, ACL=acl)
    body = unsigned("/listed?list-type=2&metadata=true").send()[2].decode()
    assert re.findall("<X-Amz-Meta-Of>(.*?)<", body) == ["open"], body


def failed_conditions(s3):
    file = {"Bucket": BUCKET, "Key": "conditional"}
    etag = s3.put_object(**file)["ETag"]
    copy = {"Bucket": BUCKET, "Key": "copy", "CopySource": file}
    for call, arguments, condition in [
        (s3.put_object, {**file, "IfNoneMatch": "*"}, "If-None-Match"),
        (s3.get_object, {**file, "IfMatch": '"0"', "IfNoneMatch": etag}, "If-Match"),
        (s3.get_object, {**file, "IfUnmodifiedSince": datetime.datetime(2015, 1, 1)}, "If-Unmodified-Since"),
        (s3.copy_object, {**copy, "CopySourceIfNoneMatch": etag}, "x-amz-copy-source-If-None-Match"),
    ]:
        assert error_of(call, **arguments)["Condition"] == condition
    assert error_of(s3.get_object, Bucket=BUCKET, Key="absent")["Key"] == "absent"


def copies(s3):
    content, file = os.urandom(11 * MIB), {"Bucket": BUCKET, "Key": "source"}
    s3.put_object(**file, Body=content, Metadata={"a": "1"}, Tagging="b=2")
    assert error_of(s3.copy_object, **file, CopySource=file)["Code"] == "InvalidRequest"
    s3.copy_object(**file, CopySource=file, StorageClass="STANDARD")
    copied = s3.copy_object(**file, CopySource=file, ChecksumAlgorithm="SHA256")["CopyObjectResult"]
    assert base64.b64decode(copied["ChecksumSHA256"]) == hashlib.sha256(content).digest()
    found = s3.get_object(**file)
    assert (found["Body"].read(), found["Metadata"], found["TagCount"]) == (content, {"a": "1"}, 1)

    s3.copy(file, BUCKET, "in parts", ExtraArgs={"ChecksumAlgorithm": "SHA256"})
    digests = b"".join(hashlib.sha256(part).digest() for part in [content[: 8 * MIB], content[8 * MIB :]])
    expected = base64.b64encode(hashlib.sha256(digests).digest()).decode() + "-2"
    assert s3.head_object(Bucket=BUCKET, Key="in parts", ChecksumMode="ENABLED")["ChecksumSHA256"] == expected


def generated_policies(s3):
    bucket = "homes"
    s3.create_bucket(Bucket=bucket)
    bob = client(aws_access_key_id=os.environ["OTHER_KEY"], aws_secret_access_key=os.environ["OTHER_SECRET"])
    anonymous = client(config={"signature_version": UNSIGNED})
    own_folder = {"StringLike": {"s3:prefix": "home/${aws:username}/*"}, "StringEquals": {"s3:delimiter": "/"}}
    put_policy(
        s3,
        bucket,
        ("Allow", "*", ["s3:GetBucketLocation", "s3:ListBucketMultipartUploads"], ""),
        ("Allow", "*", "s3:ListBucket", "", own_folder),
        ("Allow", "*", ["s3:GetObject", "s3:PutObject"], "/home/${aws:username}/*"),
        ("Allow", "*", "s3:GetObject", "/web/*", {"StringLikeIfExists": {"aws:Referer": "https://example.com/*"}}),
    )
    assert answer(lambda: anonymous.get_bucket_location(Bucket=bucket)) == OK
    assert answer(lambda: bob.list_multipart_uploads(Bucket=bucket)) == OK
    assert answer(lambda: bob.get_bucket_versioning(Bucket=bucket)) == DENIED
    bob.put_object(Bucket=bucket, Key="home/bob/a")
    assert keys(bob.list_objects_v2(Bucket=bucket, Prefix="home/bob/", Delimiter="/")) == ["home/bob/a"]
    assert error_of(bob.list_objects_v2, Bucket=bucket, Prefix="home/bob/")["Code"] == "AccessDenied"
    for caller, name in [(bob, "eve"), (bob, "${aws:username}"), (anonymous, ""), (anonymous, "(anonymous)")]:
        assert error_of(caller.put_object, Bucket=bucket, Key=f"home/{name}/a")["Code"] == "AccessDenied", name
    s3.put_object(Bucket=bucket, Key="web/a")
    pages = [[], [("referer", "https://example.com/page")], [("referer", "https://example.org/")]]
    assert [answer(unsigned(f"/{bucket}/web/a", *page)) for page in pages] == [OK, OK, DENIED]
    put_policy(s3, bucket, ("Deny", "*", ["s3:GetBucketLocation", "s3:ListBucketMultipartUploads"], ""))
    calls = [s3.get_bucket_location, s3.list_multipart_uploads]
    assert [error_of(call, Bucket=bucket)["Code"] for call in calls] == ["AccessDenied"] * 2


def new_buckets(s3):
    tags = [{"Key": "team", "Value": "blue"}]
    s3.create_bucket(Bucket="elsewhere", CreateBucketConfiguration={"LocationConstraint": "eu-west-1", "Tags": tags})
    assert s3.get_bucket_tagging(Bucket="elsewhere")["TagSet"] == tags
    excluded = b"<Status>Enabled</Status><ExcludedPrefixes><Prefix>tmp/</Prefix></ExcludedPrefixes>"
    body = b"<VersioningConfiguration>%s</VersioningConfiguration>" % excluded
    assert answer(signed("PUT", "/elsewhere?versioning=", body=body)) == (501, "NotImplemented")


def bucket_in_an_unknown_host_name(s3):
    hosted = client(config={"s3": {"addressing_style": "path"}})

    def move_bucket(request, **_):
        request.headers["Host"] = f"{BUCKET}.localhost"
        request.url = request.url.replace(f"/{BUCKET}", "")
        request.auth_path = None

    hosted.meta.events.register("before-sign.s3", move_bucket)
    for body in [b"", b"text", b"<a/>"]:
        assert "s3_hosts" in error_of(hosted.put_object, Bucket=BUCKET, Key="the-key", Body=body)["Message"]
    assert "s3_hosts" in error_of(hosted.list_objects_v2, Bucket=BUCKET)["Message"]
    assert "the-key" not in [one["Name"] for one in s3.list_buckets()["Buckets"]]


def expiration(s3):
    bucket = {"Bucket": "expiring"}
    s3.create_bucket(**bucket, ObjectLockEnabledForBucket=True)
    late = {"ID": "all of it", "Status": "Enabled", "Expiration": {"Days": 9000}}
    late["AbortIncompleteMultipartUpload"] = {"DaysAfterInitiation": 9000}
    soon = {"ID": "tmp", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 1}}
    soon["NoncurrentVersionExpiration"] = {"NoncurrentDays": 1}
    s3.put_bucket_lifecycle_configuration(**bucket, LifecycleConfiguration={"Rules": [late, soon]})
    found = s3.get_bucket_lifecycle_configuration(**bucket)
    assert found["TransitionDefaultMinimumObjectSize"] == "all_storage_classes_128K"

    file = {**bucket, "Key": "kept"}
    begun = s3.create_multipart_upload(**file)
    upload = {**file, "UploadId": begun["UploadId"]}
    assert begun["AbortRuleId"] == s3.list_parts(**upload)["AbortRuleId"] == "all%20of%20it"
    parts = {"Parts": [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"a")["ETag"]}]}
    for response in [
        s3.complete_multipart_upload(**upload, MultipartUpload=parts),
        s3.put_object(**file, Body=b"small"),
        s3.put_object(**file, Body=b"large" * MIB),
        s3.copy_object(**bucket, Key="copy", CopySource=file),
        s3.head_object(**file),
    ]:
        date = re.fullmatch('expiry-date="(.*)", rule-id="all%20of%20it"', response["Expiration"])[1]
        left = datetime.datetime.strptime(date, "%a, %d %b %Y %H:%M:%S GMT") - datetime.datetime.now()
        assert abs(left.days - 9000) <= 2 and response["VersionId"]

    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
    s3.put_object_lock_configuration(**bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
    s3.put_object(**bucket, Key="tmp/locked")
    s3.put_object_lock_configuration(**bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    assert 'rule-id="tmp"' in s3.put_object(**bucket, Key="tmp/unlocked")["Expiration"]
    end = time.monotonic() + 90
    while len(left := s3.list_object_versions(**bucket, Prefix="tmp/")["Versions"]) > 1:
        assert time.monotonic() < end, left
        time.sleep(0.5)
    assert left[0]["Key"] == "tmp/locked", "a lock has real days"


def customer_keys(s3):
    bucket, content = {"Bucket": "customer"}, os.urandom(5 * MIB + 7)
    s3.create_bucket(**bucket)

    def read(key, **more):
        return s3.get_object(**bucket, Key=key, **more)["Body"].read()

    for key, body in [("empty", b""), ("small", b"small"), ("large", content), ("again", content)]:
        put = s3.put_object(**bucket, Key=key, Body=body, **KEY)
        assert put["SSECustomerAlgorithm"] == "AES256" and hashlib.md5(body).hexdigest() not in put["ETag"]
        assert read(key, **KEY) == body and s3.head_object(**bucket, Key=key, **KEY)["ContentLength"] == len(body)
        for wrong in [{}, OTHER_KEY]:
            assert error_of(s3.get_object, **bucket, Key=key, **wrong)["Code"] == "InvalidArgument"
            assert error_of(s3.head_object, **bucket, Key=key, **wrong)["Code"] == "400"
    assert read("large", Range=f"bytes={4 * MIB - 3}-{4 * MIB + 2}", **KEY) == content[4 * MIB - 3 :][:6]

    def source(key, used):
        return {"CopySource": {**bucket, "Key": key}, **{f"CopySource{name}": value for name, value in used.items()}}

    upload = {**bucket, "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload, **OTHER_KEY)["UploadId"]
    for wrong in [{}, KEY]:
        assert error_of(s3.upload_part, **upload, PartNumber=1, Body=b"a", **wrong)["Code"] == "InvalidArgument"
    first = s3.upload_part_copy(**upload, PartNumber=1, **source("large", KEY), **OTHER_KEY)["CopyPartResult"]
    second = s3.upload_part(**upload, PartNumber=2, Body=b"end", **OTHER_KEY)
    parts = [{"PartNumber": number, "ETag": part["ETag"]} for number, part in [(1, first), (2, second)]]
    upload["MultipartUpload"] = {"Parts": parts}
    assert error_of(s3.complete_multipart_upload, **upload, **KEY)["Code"] == "InvalidArgument"
    s3.complete_multipart_upload(**upload)
    assert read("parts", **OTHER_KEY) == content + b"end"

    assert error_of(s3.copy_object, **bucket, Key="plain", **source("small", {}))["Code"] == "InvalidArgument"
    s3.copy_object(**bucket, Key="plain", **source("small", KEY))
    s3.copy_object(**bucket, Key="small", **source("small", KEY), **OTHER_KEY)
    assert read("plain") == read("small", **OTHER_KEY) == b"small"
    assert error_of(s3.get_object, **bucket, Key="plain", **KEY)["Code"] == "InvalidArgument"


def main():
    s3 = client()
    s3.create_bucket(Bucket=BUCKET)
    s3.delete_public_access_block(Bucket=BUCKET)
    for check in [
        encodings_of_a_key,
        names_and_values_of_metadata,
        unknown_names_in_queries,
        headers_in_the_query_of_a_put,
        lists,
        listed_metadata_needs_the_right_to_read,
        failed_conditions,
        copies,
        generated_policies,
        new_buckets,
        bucket_in_an_unknown_host_name,
        expiration,
        customer_keys,
    ]:
        step(check, s3)
    for key in ["t/", "t/a", "t/empty/"]:
        s3.put_object(Bucket=BUCKET, Key=key)
    report()


if __name__ == "__main__":
    main()
