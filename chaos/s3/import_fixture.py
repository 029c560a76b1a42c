"""Both ends of an import, for the scripts that test it. They print each report, whose fields the caller checks.

Arguments: SOURCE.env GATEWAY.env KEYS SEED [CASE...]
"""

import datetime
import json
import os
import pathlib
import shlex
import sys
import traceback
import xml.etree.ElementTree as ElementTree

import botocore.exceptions
from faulty_proxy import FaultyProxy
from helpers import dfsctl
from s3_helpers import connect, without_expect

SOURCE_FILE, GATEWAY_FILE, KEYS, SEED, *CASES = sys.argv[1:]
MIB = 1 << 20
NOW = datetime.datetime.now(datetime.UTC).replace(microsecond=0)
ATTRIBUTES = """ETag LastModified ContentType CacheControl ContentDisposition ContentEncoding Metadata ObjectLockMode
    ObjectLockRetainUntilDate""".split()

source, gateway = without_expect(connect(SOURCE_FILE)), connect(GATEWAY_FILE)
proxy = FaultyProxy(source.meta.endpoint_url)
FLAGS = f"--s3-credentials {shlex.quote(SOURCE_FILE)} --s3-endpoint {proxy.url} --output json"


def run_import(line, status=0, page_size=7, waiver="--allow-hidden"):
    """Most keys of the tests have no extension, so at MinIO they could hide others."""
    if line.startswith("finish"):
        line += f" {waiver}"
    report = dfsctl(f"import {line} {FLAGS} --page-size {page_size}", code=status).stdout
    print(report, end="")
    return json.loads(report)


def refused(code, call, **arguments):
    try:
        call(**arguments)
    except botocore.exceptions.ClientError as error:
        assert error.response["Error"]["Code"] == code, error
    else:
        raise AssertionError(f"not refused: {arguments}")


def put(bucket, key, body=None, **more):
    return source.put_object(Bucket=bucket, Key=key, Body=os.urandom(50) if body is None else body, **more)


def put_parts(s3, bucket, key, sizes):
    upload = {"Bucket": bucket, "Key": key}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    parts = [
        {"PartNumber": number, "ETag": s3.upload_part(**upload, PartNumber=number, Body=os.urandom(size))["ETag"]}
        for number, size in sizes.items()
    ]
    return s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


def set_versioning(bucket, status):
    source.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


def locked(mode, days):
    return {"ObjectLockMode": mode, "ObjectLockRetainUntilDate": NOW + datetime.timedelta(days=days)}


def listing(s3, bucket):
    """Versions and markers in the order of the XML, which boto3 does not keep."""
    kinds, entries = [], []

    def note(http_response, **_):
        kinds[:] = [element.tag.split("}")[-1] + "s" for element in ElementTree.fromstring(http_response.content)]

    s3.meta.events.register("after-call.s3.ListObjectVersions", note)
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket):
        entries += [page[kind].pop(0) for kind in kinds if kind in ("Versions", "DeleteMarkers")]
    return entries


def described(s3, bucket, entry):
    found = {name: entry.get(name) for name in ("Key", "IsLatest", "LastModified", "Size", "ETag")}
    if "ETag" in entry:
        version = {"Bucket": bucket, "Key": entry["Key"], "VersionId": entry["VersionId"]}
        got = s3.get_object(**version)
        found["headers"] = {name: got.get(name) for name in ATTRIBUTES}
        found["legal hold"] = got.get("ObjectLockLegalHoldStatus", "OFF")
        found["content"] = hash(got["Body"].read())
        found["tags"] = {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(**version)["TagSet"]}
    return found


def assert_equal(bucket, here=None):
    here = here or bucket
    ids = [json.loads(line) for line in pathlib.Path(f"{here}.import-map.jsonl").read_text().splitlines()]
    for old, new, mapped in zip(listing(source, bucket), listing(gateway, here), ids, strict=True):
        both = described(source, bucket, old), described(gateway, here, new)
        assert both[0] == both[1], both
        assert (mapped["source_version_id"], mapped["version_id"]) == (old["VersionId"], new["VersionId"]), mapped
    assert source.get_bucket_versioning(Bucket=bucket).get("Status") == (
        gateway.get_bucket_versioning(Bucket=here).get("Status")
    )


def run_cases(cases):
    """One run shows all cases that fail."""
    by_name, failures = {case.__name__: case for case in cases}, ""
    for name in CASES or by_name:
        try:
            by_name[name]()
        except Exception:
            failures += f"{name}, seed {SEED}: {traceback.format_exc()}"
    sys.exit(failures or None)
