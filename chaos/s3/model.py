"""Walks botocore's model of S3. Whatever a request can say is listed here as honoured, or answers NotImplemented.

So a newer botocore fails this test for each addition that the gateway accepts and drops. Other programs of this folder
test that the listed things work. The environment is that of walk.py.
"""

import base64
import datetime
import hashlib
import os
import pathlib
import re

import botocore.session
from botocore import xform_name
from botocore.config import Config
from botocore.exceptions import ClientError, FlexibleChecksumError, MissingDependencyException
from failures import case, report, step

BUCKET, KEY, CONTENT = "model", "object", b"content"
LATER = datetime.datetime.fromisoformat("2100-01-01T00:00:00+00:00")
TABLE = pathlib.Path(__file__).parent / "../../crates/s3-protocol/src/operation.rs"
SERVED = set(re.findall(r"^    (\w+): [A-Z]+ (?:Service|Bucket|Object) ", TABLE.read_text(), re.MULTILINE))
# Older names for the same requests.
ALIASES = {"GetBucketLifecycle", "PutBucketLifecycle", "GetBucketNotification", "PutBucketNotification"}

NEW = "PutObject|CopyObject|CreateMultipartUpload"
READS = "GetObject|HeadObject"
COPIES = "CopyObject|UploadPartCopy"
COMPLETE = "CompleteMultipartUpload"
CHECKSUMS = "CRC32|CRC32C|CRC64NVME|SHA1|SHA256"
# Headers and query parameters, and the operations that honour them. Both are regular expressions.
HONOURED = {
    "x-amz-expected-bucket-owner|x-amz-sdk-checksum-algorithm|content-md5|content-length": ".*",
    "cache-control|content-(disposition|encoding|language|type)|expires|x-amz-(meta-|tagging|storage-class)": NEW,
    "x-amz-object-lock-(mode|retain-until-date|legal-hold|event-hold)": NEW,
    "x-amz-server-side-encryption(-bucket-key-enabled)?": NEW,
    "x-amz-website-redirect-location": NEW,
    "x-amz-server-side-encryption-customer-(algorithm|key|key-md5)": (
        f"{NEW}|{READS}|{COMPLETE}|UploadPart(Copy)?|GetObjectAttributes|ListParts"
    ),
    "x-amz-acl|x-amz-grant-(read|write|read-acp|write-acp|full-control)": f"{NEW}|CreateBucket|Put(Bucket|Object)Acl",
    "if-match": f"{READS}|{COMPLETE}|PutObject|CopyObject|DeleteObject",
    "if-none-match": f"{READS}|{COMPLETE}|PutObject|CopyObject",
    "if-(un)?modified-since|range|x-amz-checksum-mode": READS,
    "response-(cache-control|content-(disposition|encoding|language|type)|expires)": READS,
    "x-amz-if-match-(size|last-modified-time)": "DeleteObject",
    "x-amz-if-match-initiated-time": "AbortMultipartUpload",
    f"x-amz-checksum-({CHECKSUMS})": f"PutObject|UploadPart|{COMPLETE}",
    "x-amz-checksum-algorithm": "CopyObject|CreateMultipartUpload",
    "x-amz-checksum-type": f"CreateMultipartUpload|{COMPLETE}",
    "x-amz-mp-object-size": COMPLETE,
    "x-amz-copy-source(-if-(match|none-match|(un)?modified-since))?|x-amz-source-expected-bucket-owner": COPIES,
    "x-amz-copy-source-server-side-encryption-customer-(algorithm|key|key-md5)": COPIES,
    "x-amz-copy-source-range": "UploadPartCopy",
    "x-amz-(metadata|tagging)-directive": "CopyObject",
    "x-amz-bypass-governance-retention": "DeleteObjects?|PutObjectRetention",
    "x-amz-(bucket-object-lock-enabled|object-ownership|bucket-namespace)": "CreateBucket",
    "x-amz-(object-attributes|max-parts|part-number-marker)": "GetObjectAttributes",
    "x-amz-transition-default-minimum-object-size": "PutBucketLifecycleConfiguration",
    "versionId": "(Get|Head|Delete)Object|(Get|Put|Delete)Object(Acl|Tagging|Attributes|Retention|LegalHold)",
    "partNumber": f"{READS}|UploadPart(Copy)?",
    "uploadId": f"UploadPart(Copy)?|ListParts|{COMPLETE}|AbortMultipartUpload",
    "max-parts|part-number-marker": "ListParts",
    # Every region is the cluster's one.
    "max-buckets|bucket-region|continuation-token|prefix": "ListBuckets",
    "prefix|delimiter|encoding-type|max-keys|marker": "ListObjects",
    "prefix|delimiter|encoding-type|max-keys|continuation-token|start-after|fetch-owner": "ListObjectsV2",
    "prefix|delimiter|encoding-type|max-keys|key-marker|version-id-marker": "ListObjectVersions",
    "prefix|delimiter|encoding-type|max-uploads|key-marker|upload-id-marker": "ListMultipartUploads",
    # These agree to something that is never demanded here: to pay, to be locked out, to do without a test message.
    "x-amz-request-payer": ".*",
    "x-amz-confirm-remove-self-bucket-access": "PutBucketPolicy",
    "x-amz-bucket-object-lock-token": "PutObjectLockConfiguration",
    "x-amz-skip-destination-validation": "PutBucketNotificationConfiguration",
    # No object has annotations to copy, or a restore to report.
    "x-amz-object-annotation-directive": "CopyObject",
    "x-amz-optional-object-attributes": "ListObjects(V2)?|ListObjectVersions",
}
# The honoured members of each XML structure.
ELEMENTS = {
    "AbortIncompleteMultipartUpload": "DaysAfterInitiation",
    "AccessControlPolicy": "Grants|Owner",
    "BlockedEncryptionTypes": "EncryptionType",
    "BucketLifecycleConfiguration": "Rules",
    "CORSConfiguration": "CORSRules",
    "CORSRule": "ID|Allowed(Headers|Methods|Origins)|ExposeHeaders|MaxAgeSeconds",
    "CompletedMultipartUpload": "Parts",
    "CompletedPart": f"ETag|PartNumber|Checksum({CHECKSUMS})",
    "CreateBucketConfiguration": "LocationConstraint|Tags",
    "DefaultRetention": "Mode|Days|Years",
    "Delete": "Objects|Quiet",
    "ErrorDocument": "Key",
    "FilterRule": "Name|Value",
    "Grant": "Grantee|Permission",
    # A mail address gets UnresolvableGrantByEmailAddress, as one that S3 does not know.
    "Grantee": "DisplayName|EmailAddress|ID|Type|URI",
    "IndexDocument": "Suffix",
    "LifecycleExpiration": "Date|Days|ExpiredObjectDeleteMarker",
    "LifecycleRule": "(NoncurrentVersion)?Expiration|ID|Prefix|Filter|Status|AbortIncompleteMultipartUpload",
    "LifecycleRuleAndOperator": "Prefix|Tags|ObjectSize(Greater|Less)Than",
    "LifecycleRuleFilter": "Prefix|Tag|ObjectSize(Greater|Less)Than|And",
    "NoncurrentVersionExpiration": "NoncurrentDays|NewerNoncurrentVersions",
    "NotificationConfiguration": "QueueConfigurations",
    "NotificationConfigurationFilter": "Key",
    "ObjectIdentifier": "Key|VersionId|ETag|LastModifiedTime|Size",
    "ObjectLockConfiguration": "ObjectLockEnabled|Rule",
    "ObjectLockLegalHold": "Status",
    "ObjectLockRetention": "Mode|RetainUntilDate|EventHold",
    "ObjectLockRule": "DefaultRetention",
    "Owner": "DisplayName|ID",
    "OwnershipControls": "Rules",
    "OwnershipControlsRule": "ObjectOwnership",
    "PublicAccessBlockConfiguration": "BlockPublicAcls|IgnorePublicAcls|BlockPublicPolicy|RestrictPublicBuckets",
    "QueueConfiguration": "Id|QueueArn|Events|Filter",
    "RedirectAllRequestsTo": "HostName|Protocol",
    "S3KeyFilter": "FilterRules",
    "ServerSideEncryptionByDefault": "SSEAlgorithm",
    "ServerSideEncryptionConfiguration": "Rules",
    "ServerSideEncryptionRule": "ApplyServerSideEncryptionByDefault|BlockedEncryptionTypes",
    "Tag": "Key|Value",
    "Tagging": "TagSet",
    "VersioningConfiguration": "MFADelete|Status",
    "WebsiteConfiguration": "IndexDocument|ErrorDocument|RedirectAllRequestsTo",
}
# The honoured values of each enumeration or flag.
VALUES = {
    "BucketCannedACL": "private|public-read(-write)?|authenticated-read",
    "BucketKeyEnabled": "False",
    "BucketLocationConstraint": ".*",
    "BucketNamespace": "global",
    "BucketVersioningStatus": "Enabled|Suspended",
    "AnnotationDirective": "COPY|EXCLUDE",
    "ChecksumAlgorithm": CHECKSUMS,
    "ChecksumMode": "ENABLED",
    "ChecksumType": "COMPOSITE|FULL_OBJECT",
    "EncodingType": "url",
    "EncryptionType": "NONE",
    "Event": "s3:(?!MultipartUpload|ObjectAnnotation|ObjectRetention).*",
    "ExpirationStatus": "Enabled|Disabled",
    "FilterRuleName": "prefix|suffix",
    "MFADelete": "Disabled",
    "MetadataDirective": "COPY|REPLACE",
    "ObjectAttributes": "ETag|Checksum|ObjectParts|StorageClass|ObjectSize",
    "ObjectCannedACL": "private|public-read(-write)?|authenticated-read|bucket-owner-(read|full-control)",
    "ObjectLockEnabled": "Enabled",
    "ObjectLockEventHold": "OFF",
    "ObjectLockLegalHoldStatus": "ON|OFF",
    "ObjectLockMode": "GOVERNANCE|COMPLIANCE",
    "ObjectLockRetentionMode": "GOVERNANCE|COMPLIANCE",
    "ObjectOwnership": "BucketOwnerPreferred|ObjectWriter|BucketOwnerEnforced",
    "OptionalObjectAttributes": "RestoreStatus",
    "Permission": "FULL_CONTROL|(READ|WRITE)(_ACP)?",
    "Protocol": "https?",
    "RequestPayer": "requester",
    "ServerSideEncryption": "AES256",
    "StorageClass": "STANDARD|REDUCED_REDUNDANCY",
    "TaggingDirective": "COPY|REPLACE",
    "TransitionDefaultMinimumObjectSize": "all_storage_classes_128K",
    "Type": "CanonicalUser|AmazonCustomerByEmail|Group",
}
AES = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
DAY = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
QUEUE = {"QueueArn": "arn:dfs:sqs::hook:webhook", "Events": ["s3:ObjectCreated:*"]}
# What a request needs beside its required members, so that nothing else is wrong with it.
GOOD = {
    "CompleteMultipartUpload": {"MultipartUpload": {"Parts": [{"PartNumber": 1, "ETag": "0" * 32}]}},
    "PutBucketEncryption": {"ServerSideEncryptionConfiguration": {"Rules": [AES]}},
    "PutBucketLifecycleConfiguration": {
        "LifecycleConfiguration": {"Rules": [{"Status": "Disabled", "Expiration": {"Days": 99}}]}
    },
    "PutBucketNotificationConfiguration": {"NotificationConfiguration": {"QueueConfigurations": [QUEUE]}},
    "PutBucketVersioning": {"VersioningConfiguration": {"Status": "Enabled"}},
    "PutBucketWebsite": {"WebsiteConfiguration": {"IndexDocument": {"Suffix": "index.html"}}},
    "PutObjectLockConfiguration": {"ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled", "Rule": DAY}},
    "PutObjectRetention": {"Retention": {"Mode": "GOVERNANCE", "RetainUntilDate": LATER}},
    # Without it, the request is a ListBuckets.
    "ListDirectoryBuckets": {"MaxDirectoryBuckets": 1},
}


def sample(shape, whole=False):
    """A value of this shape. A structure gets its required members, or all if `whole`."""
    if shape.type_name == "structure":
        names = list(shape.members) if whole else shape.required_members
        names = list(shape.members)[:1] if shape.is_tagged_union else names
        return {name: sample(shape.members[name], whole) for name in names}
    if shape.type_name == "list":
        return [sample(shape.member, whole)]
    if shape.type_name == "string":
        return shape.enum[0] if shape.enum else "x" * max(1, shape.metadata.get("min", 1))
    return {"boolean": True, "integer": 1, "long": 1, "timestamp": LATER, "blob": b"x", "map": {}}[shape.type_name]


def lacking_inside(shape):
    """Path and value of all that is not honoured inside of an honoured member."""
    if shape.type_name == "list":
        yield from (([0, *path], value) for path, value in lacking_inside(shape.member))
    elif shape.type_name == "structure":
        for name, member in shape.members.items():
            if (shape.name, name) == ("ServerSideEncryptionRule", "BucketKeyEnabled"):
                continue  # Without KMS it means nothing, in S3 too.
            if re.fullmatch(ELEMENTS.get(shape.name, ""), name):
                yield from (([name, *path], value) for path, value in lacking_inside(member))
            else:
                yield [name], sample(member, whole=True)
    else:
        is_listed_flag = shape.type_name == "boolean" and shape.name in VALUES
        values = [False, True] if is_listed_flag else getattr(shape, "enum", [])
        yield from (([], value) for value in values if not re.fullmatch(VALUES.get(shape.name, ""), str(value)))


def lacking(operation):
    """Path and value of all that a request can say, and that is not honoured."""
    for name, member in operation.input_shape.members.items():
        wire = member.serialization.get("name", name)
        is_honoured = member.serialization.get("location") in (None, "uri") or any(
            re.fullmatch(names, wire, re.IGNORECASE) and re.fullmatch(operations, operation.name)
            for names, operations in HONOURED.items()
        )
        if is_honoured:
            yield from (([name, *path], value) for path, value in lacking_inside(member))
        else:
            yield [name], sample(member, whole=True)


def having(container, path, value):
    """A copy of `container` with `value` at `path`."""
    if not path:
        return value
    if path[0] == 0:
        return [having(container[0] if container else None, path[1:], value)]
    return {**(container or {}), path[0]: having((container or {}).get(path[0]), path[1:], value)}


def outcome(call, **arguments):
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    except (FlexibleChecksumError, MissingDependencyException):
        # botocore cannot compute each checksum that it names. The walk also sends them as ready values.
        return "not sent"
    return "accepted"


def walk(s3):
    upload = s3.create_multipart_upload(Bucket=BUCKET, Key=KEY)["UploadId"]
    real = {"Bucket": BUCKET, "Key": KEY, "UploadId": upload, "CopySource": f"{BUCKET}/{KEY}"}
    model, count = s3.meta.service_model, 0
    for name in sorted(set(model.operation_names) - ALIASES):
        operation = model.operation_model(name)
        good = {key: real.get(key, value) for key, value in sample(operation.input_shape).items()} | GOOD.get(name, {})
        for path, value in lacking(operation) if name in SERVED else [([], good)]:
            arguments = having(good, path, value)
            if path == ["SSEKMSKeyId"]:
                arguments["ServerSideEncryption"] = "aws:kms"
            count += 1
            with case(f"{name} {path} = {value}"):
                found = outcome(getattr(s3, xform_name(name)), **arguments)
                # The answer to a HEAD has only a status.
                assert found in ("NotImplemented", "501", "not sent"), found
    assert len(SERVED) > 60 and count > 200, (len(SERVED), count)
    assert len(s3.list_object_versions(Bucket=BUCKET)["Versions"]) == 1, "a refused request has made a version"


def what_is_so_anyway(s3):
    rule = {**AES, "BucketKeyEnabled": True, "BlockedEncryptionTypes": {"EncryptionType": ["NONE"]}}
    s3.put_bucket_encryption(Bucket=BUCKET, ServerSideEncryptionConfiguration={"Rules": [rule]})
    for enabled in (True, False):
        # Terraform plans a change for as long as this differs from what it has set.
        (shown,) = s3.get_bucket_encryption(Bucket=BUCKET)["ServerSideEncryptionConfiguration"]["Rules"]
        assert shown["BucketKeyEnabled"] is enabled, shown
        s3.delete_bucket_encryption(Bucket=BUCKET)
    s3.put_object(Bucket=BUCKET, Key="other", ObjectLockEventHold="OFF")
    s3.copy_object(Bucket=BUCKET, Key="copy", CopySource=f"{BUCKET}/other", AnnotationDirective="EXCLUDE")
    s3.create_bucket(Bucket="model-global", BucketNamespace="global")


def an_event_hold_ends_no_retention(s3):
    file = {"Bucket": BUCKET, "Key": "retained"}
    s3.put_object(**file, ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=LATER)
    for status in ["ON", "OFF"]:
        hold = {"Retention": {"EventHold": status}, "BypassGovernanceRetention": True}
        found = outcome(s3.put_object_retention, **file, **hold)
        assert found == "NotImplemented", found
    assert s3.get_object_retention(**file)["Retention"]["RetainUntilDate"] == LATER


def the_condition_of_an_abort(s3):
    upload = {"Bucket": BUCKET, "Key": "aborted"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    assert outcome(s3.abort_multipart_upload, **upload, IfMatchInitiatedTime=LATER) == "PreconditionFailed"
    [listed] = s3.list_multipart_uploads(Bucket=BUCKET, Prefix="aborted")["Uploads"]
    s3.abort_multipart_upload(**upload, IfMatchInitiatedTime=listed["Initiated"])
    assert outcome(s3.list_parts, **upload) == "NoSuchUpload"


def customer_key(key):
    """For ListParts, botocore does not encode it by itself."""
    encoded, md5 = (base64.b64encode(value).decode() for value in (key, hashlib.md5(key).digest()))
    return {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": encoded, "SSECustomerKeyMD5": md5}


def the_key_of_a_list_of_parts(s3):
    upload = {"Bucket": BUCKET, "Key": "encrypted"}
    own, other = customer_key(b"a" * 32), customer_key(b"b" * 32)
    upload["UploadId"] = s3.create_multipart_upload(**upload, **own)["UploadId"]
    found = [outcome(s3.list_parts, **upload, **key) for key in ({}, own, other)]
    assert found == ["accepted", "accepted", "InvalidArgument"], found


def main():
    config = Config(
        retries={"total_max_attempts": 1},
        # Every request goes to the gateway, also that of an operation for which AWS has a host of its own.
        inject_host_prefix=False,
        s3={"addressing_style": "path"},
    )
    s3 = botocore.session.get_session().create_client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"], config=config)
    s3.create_bucket(Bucket=BUCKET, ObjectLockEnabledForBucket=True)
    s3.put_object(Bucket=BUCKET, Key=KEY, Body=CONTENT)
    step(walk, s3)
    step(what_is_so_anyway, s3)
    step(an_event_hold_ends_no_retention, s3)
    step(the_condition_of_an_abort, s3)
    step(the_key_of_a_list_of_parts, s3)
    report()


if __name__ == "__main__":
    main()
