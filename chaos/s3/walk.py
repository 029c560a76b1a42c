"""What the scenario `s3` does with boto3: each operation once as it should be, and once as it must not be.

The environment has the endpoint and the keys, as s3.env says. OTHER_ENDPOINT is a second gateway of the same cluster,
and OTHER_KEY and OTHER_SECRET belong to another user.
"""

import base64
import hashlib
import json
import os
import pathlib
import random
import sys

import boto3
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import ClientError

import lifecycle
import locks
import versions
from access import access
from failures import case, report, step

MIB = 1024 * 1024
KEYS = ["a b", "a+b", "a%2Fb", "ä/ö €", "folder/", "x//y", "./z", "<&>\"'", "\t", "?versionId"]


def client(endpoint=None, **settings):
    retries = Config(retries={"max_attempts": 3}, **settings.pop("config", {}))
    return boto3.client("s3", endpoint_url=endpoint or os.environ["AWS_ENDPOINT_URL"], config=retries, **settings)


def refused(code, call, **arguments):
    """The call must fail with this code, or with this status if the answer has no body."""
    with case(call.__name__):
        try:
            call(**arguments)
        except ClientError as error:
            found = error.response["Error"]["Code"], error.response["ResponseMetadata"]["HTTPStatusCode"]
            assert code in found, f"{found} and not {code}"
            return error.response
        raise AssertionError(f"it was not refused with {code}")


def keys(page):
    return [entry["Key"] for entry in page.get("Contents", [])]


def prefixes(page):
    return [entry["Prefix"] for entry in page.get("CommonPrefixes", [])]


def buckets(s3, other_user):
    s3.create_bucket(Bucket="walk")
    s3.create_bucket(Bucket="walk")  # one's own, again
    refused("BucketAlreadyExists", other_user.create_bucket, Bucket="walk")
    refused("InvalidBucketName", s3.create_bucket, Bucket="Walk")
    s3.head_bucket(Bucket="walk")
    refused(404, s3.head_bucket, Bucket="nobodys")
    refused(403, other_user.head_bucket, Bucket="walk")
    assert "walk" in [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]
    assert "walk" not in [bucket["Name"] for bucket in other_user.list_buckets()["Buckets"]]
    assert s3.get_bucket_location(Bucket="walk")["LocationConstraint"] == os.environ["AWS_REGION"]
    refused("NoSuchBucket", s3.get_bucket_location, Bucket="nobodys")
    # What cannot be set is said, and not ignored.
    refused("NotImplemented", s3.put_bucket_accelerate_configuration, Bucket="walk", AccelerateConfiguration={})
    refused("NoSuchBucketPolicy", s3.get_bucket_policy, Bucket="walk")
    s3.delete_bucket_policy(Bucket="walk")
    refused("AccessDenied", other_user.delete_bucket_policy, Bucket="walk")
    unsigned = client(config={"signature_version": UNSIGNED})
    refused("AccessDenied", unsigned.list_objects_v2, Bucket="walk")


def objects(s3):
    put = s3.put_object(
        Bucket="walk", Key="file", Body=b"0123456789", Metadata={"colour": "red"}, CacheControl="no-cache"
    )
    assert put["ETag"] == f'"{hashlib.md5(b"0123456789").hexdigest()}"', put
    got = s3.get_object(Bucket="walk", Key="file", ResponseContentType="text/x")
    assert got["Body"].read() == b"0123456789"
    assert (got["Metadata"], got["CacheControl"], got["ContentType"]) == ({"colour": "red"}, "no-cache", "text/x")
    assert s3.get_object(Bucket="walk", Key="file", Range="bytes=2-4")["Body"].read() == b"234"
    refused("InvalidRange", s3.get_object, Bucket="walk", Key="file", Range="bytes=10-")
    assert s3.head_object(Bucket="walk", Key="file")["ContentLength"] == 10
    refused(404, s3.head_object, Bucket="walk", Key="nothing")
    refused("NoSuchKey", s3.get_object, Bucket="walk", Key="nothing")
    refused("NoSuchBucket", s3.put_object, Bucket="nobodys", Key="file", Body=b"")
    refused(304, s3.get_object, Bucket="walk", Key="file", IfNoneMatch=put["ETag"])
    refused("PreconditionFailed", s3.put_object, Bucket="walk", Key="file", Body=b"", IfNoneMatch="*")
    refused("NoSuchKey", s3.put_object, Bucket="walk", Key="nothing", Body=b"", IfMatch="*")
    refused("BadDigest", s3.put_object, Bucket="walk", Key="bad", Body=b"a", ContentMD5="1B2M2Y8AsgTpgAmY7PhCfg==")
    refused("NotImplemented", s3.put_object, Bucket="walk", Key="bad", Body=b"a", StorageClass="GLACIER")
    refused(404, s3.head_object, Bucket="walk", Key="bad")
    facts = s3.get_object_attributes(Bucket="walk", Key="file", ObjectAttributes=["ETag", "ObjectSize"])
    assert (facts["ETag"], facts["ObjectSize"]) == (put["ETag"].strip('"'), 10)
    s3.delete_object(Bucket="walk", Key="file")
    s3.delete_object(Bucket="walk", Key="file")  # not there any more, and no error
    refused(404, s3.head_object, Bucket="walk", Key="file")


def lists(s3, other):
    for key in KEYS:
        s3.put_object(Bucket="walk", Key=key, Body=key.encode())
    in_order = sorted(KEYS, key=str.encode)
    assert keys(s3.list_objects_v2(Bucket="walk")) == in_order
    assert keys(s3.list_objects(Bucket="walk")) == in_order
    assert [entry["Key"] for entry in s3.list_object_versions(Bucket="walk")["Versions"]] == in_order
    for key in KEYS:
        assert other.get_object(Bucket="walk", Key=key)["Body"].read() == key.encode(), key
    # Pages of one entry each, in both forms, and through both gateways in turn.
    whole = s3.list_objects_v2(Bucket="walk", Delimiter="/")
    assert prefixes(whole) == ["./", "folder/", "x/", "ä/"], whole
    for operation in ["list_objects", "list_objects_v2"]:
        pages = other.get_paginator(operation).paginate(Bucket="walk", Delimiter="/", PaginationConfig={"PageSize": 1})
        pages = list(pages)
        assert sum(map(prefixes, pages), []) == prefixes(whole), operation
        assert sum(map(keys, pages), []) == keys(whole), operation
    # MinIO's library for Go keeps the version of an earlier page. It got the same prefix for ever.
    page = s3.list_object_versions(Bucket="walk", Delimiter="/", KeyMarker="folder/", VersionIdMarker="7")
    assert prefixes(page) == ["x/", "ä/"], page
    refused("InvalidArgument", s3.list_objects_v2, Bucket="walk", ContinuationToken="strange")
    refused("NoSuchBucket", s3.list_objects_v2, Bucket="nobodys")


def copies(s3):
    s3.put_object(Bucket="walk", Key="source", Body=b"copied", Metadata={"a": "1"})
    source = {"Bucket": "walk", "Key": "source"}
    s3.copy_object(Bucket="walk", Key="ä copy", CopySource=source)
    got = s3.get_object(Bucket="walk", Key="ä copy")
    assert (got["Body"].read(), got["Metadata"]) == (b"copied", {"a": "1"})
    refused("InvalidRequest", s3.copy_object, Bucket="walk", Key="source", CopySource=source)
    s3.copy_object(Bucket="walk", Key="source", CopySource=source, MetadataDirective="REPLACE", Metadata={"b": "2"})
    assert s3.head_object(Bucket="walk", Key="source")["Metadata"] == {"b": "2"}
    refused("NoSuchKey", s3.copy_object, Bucket="walk", Key="x", CopySource={"Bucket": "walk", "Key": "nothing"})
    refused("PreconditionFailed", s3.copy_object, Bucket="walk", Key="x", CopySource=source, CopySourceIfMatch='"7"')


def tags(s3, other_user):
    one, two = [{"Key": "colour", "Value": "red"}], [{"Key": "a", "Value": ""}, {"Key": "ö", "Value": "1 + 1"}]
    target = {"Bucket": "walk", "Key": "tagged"}
    s3.put_object(**target, Body=b"tagged", Tagging="colour=red")
    assert s3.get_object_tagging(**target)["TagSet"] == one
    s3.put_object_tagging(**target, Tagging={"TagSet": two})
    assert s3.get_object_tagging(**target)["TagSet"] == two
    assert s3.get_object(**target)["TagCount"] == 2
    s3.copy_object(Bucket="walk", Key="tags copied", CopySource=target)
    assert s3.get_object_tagging(Bucket="walk", Key="tags copied")["TagSet"] == two
    s3.copy_object(
        Bucket="walk", Key="tags replaced", CopySource=target, TaggingDirective="REPLACE", Tagging="colour=red"
    )
    assert s3.get_object_tagging(Bucket="walk", Key="tags replaced")["TagSet"] == one
    eleven = [{"Key": str(number), "Value": ""} for number in range(11)]
    refused("InvalidTag", s3.put_object_tagging, **target, Tagging={"TagSet": eleven})
    refused("AccessDenied", other_user.get_object_tagging, **target)
    refused("NoSuchKey", s3.get_object_tagging, Bucket="walk", Key="nothing")
    s3.delete_object_tagging(**target)
    assert s3.get_object_tagging(**target)["TagSet"] == []

    refused("NoSuchTagSet", s3.get_bucket_tagging, Bucket="walk")
    s3.put_bucket_tagging(Bucket="walk", Tagging={"TagSet": eleven})
    assert len(s3.get_bucket_tagging(Bucket="walk")["TagSet"]) == 11
    refused("AccessDenied", other_user.get_bucket_tagging, Bucket="walk")
    s3.delete_bucket_tagging(Bucket="walk")
    refused("NoSuchTagSet", s3.get_bucket_tagging, Bucket="walk")


def parts(s3, other):
    target = {"Bucket": "walk", "Key": "in parts"}
    upload = s3.create_multipart_upload(**target, Metadata={"a": "1"}, Tagging="a=1")["UploadId"]
    target["UploadId"] = upload
    first, last = random.Random(1).randbytes(5 * MIB), b"the end"
    s3.put_object(Bucket="walk", Key="part", Body=first + b"not this")
    one = s3.upload_part_copy(
        **target, PartNumber=1, CopySource="walk/part", CopySourceRange=f"bytes=0-{len(first) - 1}"
    )
    two = other.upload_part(**target, PartNumber=2, Body=last)
    assert [part["Size"] for part in other.list_parts(**target)["Parts"]] == [len(first), len(last)]
    assert [open_one["UploadId"] for open_one in s3.list_multipart_uploads(Bucket="walk")["Uploads"]] == [upload]
    chosen = [
        {"PartNumber": 1, "ETag": one["CopyPartResult"]["ETag"]},
        {"PartNumber": 2, "ETag": two["ETag"]},
    ]
    complete = other.complete_multipart_upload
    wrong = [chosen[0], {"PartNumber": 2, "ETag": chosen[0]["ETag"]}]
    refused("InvalidPart", complete, **target, MultipartUpload={"Parts": wrong})
    refused("InvalidPartOrder", complete, **target, MultipartUpload={"Parts": chosen[::-1]})
    done = complete(**target, MultipartUpload={"Parts": chosen})
    assert done["Location"].startswith("https://") and done["Location"].endswith("/in%20parts"), done
    digests = hashlib.md5(first).digest() + hashlib.md5(last).digest()
    assert done["ETag"] == f'"{hashlib.md5(digests).hexdigest()}-2"', done
    again = s3.complete_multipart_upload(**target, MultipartUpload={"Parts": chosen})
    assert again["ETag"] == done["ETag"], "a repeated completion"
    refused("NoSuchUpload", s3.abort_multipart_upload, **target)
    got = s3.get_object(Bucket="walk", Key="in parts")
    assert got["Body"].read() == first + last and (got["Metadata"], got["TagCount"]) == ({"a": "1"}, 1)
    assert s3.get_object(Bucket="walk", Key="in parts", PartNumber=2)["Body"].read() == last

    dropped = {"Bucket": "walk", "Key": "x", "UploadId": s3.create_multipart_upload(Bucket="walk", Key="x")["UploadId"]}
    small = [s3.upload_part(**dropped, PartNumber=number, Body=b"small") for number in (1, 2)]
    small = [{"PartNumber": number, "ETag": part["ETag"]} for number, part in enumerate(small, start=1)]
    refused("EntityTooSmall", s3.complete_multipart_upload, **dropped, MultipartUpload={"Parts": small})
    s3.abort_multipart_upload(**dropped)
    refused("NoSuchUpload", s3.list_parts, **dropped)


def checksums_of_parts(s3, other):
    """The checksum of the whole follows from those of its parts. `gateway/tests/suite/s3.rs` has all kinds for single objects."""

    def sha256(content):
        return base64.b64encode(hashlib.sha256(content).digest()).decode()

    whole = {"Bucket": "walk", "Key": "with checksums"}
    target = {**whole, "UploadId": s3.create_multipart_upload(**whole, ChecksumAlgorithm="SHA256")["UploadId"]}
    refused("BadDigest", s3.upload_part, **target, PartNumber=1, Body=b"a", ChecksumSHA256=sha256(b"b"))
    assert "Parts" not in s3.list_parts(**target)
    bodies, chosen = [random.Random(4).randbytes(5 * MIB), b"the end"], []
    for number, body in enumerate(bodies, start=1):
        part = s3.upload_part(**target, PartNumber=number, Body=body, ChecksumAlgorithm="SHA256")
        assert part["ChecksumSHA256"] == sha256(body), part
        chosen.append({"PartNumber": number, "ETag": part["ETag"], "ChecksumSHA256": sha256(body)})
    complete = other.complete_multipart_upload
    wrong = [chosen[0], {**chosen[1], "ChecksumSHA256": sha256(b"b")}]
    refused("InvalidPart", complete, **target, MultipartUpload={"Parts": wrong})
    refused("BadDigest", complete, **target, MultipartUpload={"Parts": chosen}, ChecksumSHA256=sha256(b"b"))
    refused(404, s3.head_object, **whole)
    want = sha256(b"".join(hashlib.sha256(body).digest() for body in bodies)) + "-2"
    assert complete(**target, MultipartUpload={"Parts": chosen})["ChecksumSHA256"] == want
    got = s3.get_object(**whole, ChecksumMode="ENABLED")
    assert got["Body"].read() == b"".join(bodies)
    assert (got["ChecksumSHA256"], got["ChecksumType"]) == (want, "COMPOSITE"), got


def deletes(s3):
    names = sum(map(keys, s3.get_paginator("list_objects_v2").paginate(Bucket="walk")), [])
    refused("BucketNotEmpty", s3.delete_bucket, Bucket="walk")
    many = [{"Key": str(number)} for number in range(1001)]
    refused("MalformedXML", s3.delete_objects, Bucket="walk", Delete={"Objects": many})
    other = [{"Key": names[0], "ETag": "0" * 32}, {"Key": "nothing", "ETag": "0" * 32}]
    done = s3.delete_objects(Bucket="walk", Delete={"Objects": other})
    assert [error["Code"] for error in done["Errors"]] == ["PreconditionFailed"], done
    objects = [{"Key": name} for name in [*names, "nothing"]]
    objects[0]["ETag"] = s3.head_object(Bucket="walk", Key=names[0])["ETag"]
    done = s3.delete_objects(Bucket="walk", Delete={"Objects": objects})
    assert "Errors" not in done and len(done["Deleted"]) == len(objects), done
    s3.delete_bucket(Bucket="walk")
    refused("NoSuchBucket", s3.delete_bucket, Bucket="walk")


def operations():
    s3, other = client(), client(os.environ["OTHER_ENDPOINT"])
    somebody = client(
        aws_access_key_id=os.environ["OTHER_KEY"], aws_secret_access_key=os.environ["OTHER_SECRET"]
    )
    step(buckets, s3, somebody)
    step(objects, s3)
    step(lists, s3, other)
    step(copies, s3)
    step(tags, s3, somebody)
    step(parts, s3, other)
    step(checksums_of_parts, s3, other)
    step(deletes, s3)
    step(access, s3, somebody, client(config={"signature_version": UNSIGNED}), refused)
    step(versions.walk, s3, other, refused)
    step(locks.walk, s3, somebody, refused)
    step(lifecycle.walk, s3, refused)


def begin(note):
    """Puts the first parts of an upload, and notes what is needed to complete it."""
    s3, target = client(), {"Bucket": "kept", "Key": "film"}
    s3.create_bucket(Bucket="kept")
    target["UploadId"] = s3.create_multipart_upload(**target)["UploadId"]
    content = random.Random(2).randbytes(12 * MIB)
    listed = []
    for number in (1, 2):
        body = content[(number - 1) * 6 * MIB : number * 6 * MIB]
        listed.append({"PartNumber": number, "ETag": s3.upload_part(**target, PartNumber=number, Body=body)["ETag"]})
    note.write_text(json.dumps({"target": target, "parts": listed}))


def end(note):
    """Puts the last part and completes the upload, through the other gateway."""
    s3, noted = client(os.environ["OTHER_ENDPOINT"]), json.loads(note.read_text())
    last = random.Random(3).randbytes(MIB)
    part = {"PartNumber": 3, "ETag": s3.upload_part(**noted["target"], PartNumber=3, Body=last)["ETag"]}
    s3.complete_multipart_upload(**noted["target"], MultipartUpload={"Parts": [*noted["parts"], part]})
    got = s3.get_object(Bucket="kept", Key="film")["Body"].read()
    assert got == random.Random(2).randbytes(12 * MIB) + last


def presign(seconds):
    """Prints a URL for a file that everybody may get for so long."""
    s3 = client(os.environ["OTHER_ENDPOINT"], config={"signature_version": "s3v4"})
    s3.put_object(Bucket="kept", Key="a link", Body=b"for you")
    print(s3.generate_presigned_url("get_object", Params={"Bucket": "kept", "Key": "a link"}, ExpiresIn=int(seconds)))


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["operations"]:
            operations()
        case ["begin", note]:
            begin(pathlib.Path(note))
        case ["end", note]:
            end(pathlib.Path(note))
        case ["presign", seconds]:
            presign(seconds)
        case _:
            sys.exit("usage: walk.py operations | begin NOTE | end NOTE | presign SECONDS")
    report()
