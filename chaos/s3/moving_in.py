"""The scenario `import-from-minio`. It prints each report of `dfsctl import`, whose fields the caller checks."""

import datetime
import itertools
import json
import os
import pathlib
import shlex
import subprocess
import sys
import traceback
import xml.etree.ElementTree as ElementTree

import boto3
import botocore.config
import botocore.exceptions
from faulty_proxy import FaultyProxy

DFSCTL, MINIO_FILE, GATEWAY_FILE, KEYS = sys.argv[1:]
MIB = 1 << 20
NOW = datetime.datetime.now(datetime.UTC).replace(microsecond=0)
ATTRIBUTES = """ETag LastModified ContentType CacheControl ContentDisposition ContentEncoding Metadata ObjectLockMode
    ObjectLockRetainUntilDate""".split()


def connect(file):
    variables = dict(word.split("=", 1) for word in shlex.split(pathlib.Path(file).read_text(), True) if "=" in word)
    return boto3.client(
        "s3",
        endpoint_url=variables["AWS_ENDPOINT_URL"],
        region_name=variables["AWS_REGION"],
        verify=variables.get("AWS_CA_BUNDLE"),
        aws_access_key_id=variables["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=variables["AWS_SECRET_ACCESS_KEY"],
        config=botocore.config.Config(proxies={}),
    )


minio, gateway = connect(MINIO_FILE), connect(GATEWAY_FILE)
# After an empty PUT with this header, boto3's next request to MinIO stalls.
minio.meta.events.register("before-sign.s3", lambda request, **_: request.headers.__delitem__("Expect"))
proxy = FaultyProxy(minio.meta.endpoint_url)
SOURCE = f"--s3-credentials {shlex.quote(MINIO_FILE)} --s3-endpoint {proxy.url} --page-size 7 --output json"


def dfsctl(line, status=0):
    done = subprocess.run([DFSCTL, *shlex.split(line)], capture_output=True, text=True)
    assert done.returncode == status, (line, done.returncode, done.stdout, done.stderr)
    return done


def run_import(line, status=0):
    report = dfsctl(f"import {line} {SOURCE}", status).stdout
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
    return minio.put_object(Bucket=bucket, Key=key, Body=os.urandom(50) if body is None else body, **more)


def put_parts(s3, bucket, key, sizes):
    upload = {"Bucket": bucket, "Key": key}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    parts = [
        {"PartNumber": number, "ETag": s3.upload_part(**upload, PartNumber=number, Body=os.urandom(size))["ETag"]}
        for number, size in sizes.items()
    ]
    return s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


def set_versioning(bucket, status):
    minio.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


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
    for old, new, mapped in zip(listing(minio, bucket), listing(gateway, here), ids, strict=True):
        both = described(minio, bucket, old), described(gateway, here, new)
        assert both[0] == both[1], both
        assert (mapped["source_version_id"], mapped["version_id"]) == (old["VersionId"], new["VersionId"]), mapped
    assert minio.get_bucket_versioning(Bucket=bucket).get("Status") == (
        gateway.get_bucket_versioning(Bucket=here).get("Status")
    )


def killed_in(version):
    """The response with this version breaks off, and the import is killed when it asks for the rest."""

    def fault(target, headers, body):
        if version["VersionId"] not in target:
            return body
        if "content-range" in headers:
            process.kill()
        return body[:-1]

    with proxy.spoiling(fault):
        process = subprocess.Popen([DFSCTL, *shlex.split(f"import s3://photos --parallel 4 {SOURCE}")])
        assert process.wait() == -9
    return len(listing(gateway, "photos"))


def history():
    minio.create_bucket(Bucket="photos", ObjectLockEnabledForBucket=True)
    for key in ["a b+c%41&<ü>.txt", "dir/", "dir/x", "dir-x", "dir.x/y", " spaces "]:
        put("photos", key, b"")
    headers = {"ContentType": "text/plain", "CacheControl": "no-cache", "ContentEncoding": "gzip"}
    put("photos", "attributes", os.urandom(20_000), Metadata={"colour": "dark red"}, Tagging="a=b%20c&d=", **headers)
    for _ in range(6):
        first = put("photos", "busy")
        minio.delete_object(Bucket="photos", Key="busy")
    put("photos", "compliance", **locked("COMPLIANCE", 30))
    put("photos", "compliance", **locked("COMPLIANCE", 2))
    put("photos", "governance", ObjectLockLegalHoldStatus="ON", **locked("GOVERNANCE", 5))
    minio.delete_object(Bucket="photos", Key="governance")
    gone = put("photos", "lone-marker")
    minio.delete_object(Bucket="photos", Key="lone-marker")
    minio.delete_object(Bucket="photos", Key="lone-marker", VersionId=gone["VersionId"])
    for number in range(int(KEYS)):
        put("photos", f"many/{number}")
    put_parts(minio, "photos", "parts", {1: 100})
    second = put_parts(minio, "photos", "parts", {1: 5 * MIB + 1, 2: 5 * MIB, 3: 7})
    put_parts(minio, "photos", "parts-with-gaps", {2: 5 * MIB, 7: 9})
    total = len(listing(minio, "photos"))

    report = run_import("s3://photos/ --dry-run")
    assert report["versions"] + report["delete_markers"] == total, report
    refused("404", gateway.head_bucket, Bucket="photos")
    assert 0 < killed_in(first) <= killed_in(second) < total
    with proxy.spoiling(lambda _target, _headers, body: body[: 4 * MIB]):
        report = run_import("s3://photos")
    assert report["versions"] + report["delete_markers"] + report["unchanged"] == total, report
    assert report["read_twice"]["count"] == report["only_here"]["count"] == 0, report
    assert run_import("s3://photos")["unchanged"] == total
    refused("AccessDenied", gateway.put_object, Bucket="photos", Key="early", Body=b"")

    # The source is still in use.
    put("photos", "busy")
    minio.put_object_tagging(Bucket="photos", Key="many/0", Tagging={"TagSet": [{"Key": "late", "Value": "1"}]})
    minio.put_object_legal_hold(Bucket="photos", Key="many/1", LegalHold={"Status": "ON"})
    rule = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 3}}}
    minio.put_object_lock_configuration(Bucket="photos", ObjectLockConfiguration=rule)
    make_public("photos")
    locks = run_import("finish s3://photos", 1)["locks"]
    assert (locks["compliance"]["count"], locks["governance"]["count"], locks["legal_holds"]) == (2, 1, 2), locks
    assert locks["compliance"]["longest_until"] == f"{NOW + datetime.timedelta(days=30):%Y-%m-%dT%H:%M:%SZ}", locks
    assert "ObjectLockMode" not in gateway.head_object(Bucket="photos", Key="compliance")
    assert run_import("finish s3://photos --yes")["finished"]

    assert_equal("photos")
    assert gateway.get_object_lock_configuration(Bucket="photos")["ObjectLockConfiguration"] == rule
    assert gateway.head_object(Bucket="photos", Key="parts", PartNumber=2)["ContentLength"] == 5 * MIB
    refused("NoSuchBucketPolicy", gateway.get_bucket_policy, Bucket="photos")
    gateway.put_object(Bucket="photos", Key="late", Body=b"")
    assert "is finished" in dfsctl(f"import s3://photos {SOURCE}", 4).stderr
    for key in ["attributes", "lone-marker", "many/0"]:
        written = next(entry["LastModified"] for entry in listing(minio, "photos") if entry["Key"] == key)
        records = dfsctl(f"audit search --path dfs://photos/{key} --output json").stdout
        assert f"origin_unix_ms={round(written.timestamp() * 1000)}" in records, records


def make_public(bucket):
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}
    minio.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))


def without_versioning():
    minio.create_bucket(Bucket="plain")
    for number in range(10):
        put("plain", str(number))
    dfsctl("bucket create renamed")
    dfsctl("quota set --bucket renamed --files 3")
    full = subprocess.run([DFSCTL, *shlex.split(f"import s3://plain dfs://renamed {SOURCE}")], capture_output=True)
    assert b"quota_exceeded" in full.stderr, full
    dfsctl("quota set --bucket renamed --files 100")
    run_import("s3://plain dfs://renamed")
    put("plain", "1")
    minio.delete_object(Bucket="plain", Key="2")
    report = run_import("s3://plain dfs://renamed")
    assert (report["versions"], [item["path"] for item in report["only_here"]["items"]]) == (1, ["/renamed/2"]), report
    dfsctl(f"rm --version {report['only_here']['items'][0]['version']} dfs://renamed/2")
    make_public("plain")
    tags = [{"Key": "team", "Value": "a"}]
    minio.put_bucket_tagging(Bucket="plain", Tagging={"TagSet": tags})

    def public_acl(target, headers, body):
        """MinIO has no ACLs of its own."""
        if target != "/plain/3?acl=":
            return body
        headers.pop("content-length", None)
        uri = b"<URI>http://acs.amazonaws.com/groups/global/AllUsers</URI>"
        return body.replace(b"</Grantee>", uri + b"</Grantee>").replace(b"FULL_CONTROL", b"READ")

    def is_public():
        return "AllUsers" in str(gateway.get_object_acl(Bucket="renamed", Key="3")["Grants"])

    with proxy.spoiling(public_acl):
        run_import("finish s3://plain dfs://renamed", 1)
        assert not is_public()
        run_import("finish s3://plain dfs://renamed --with-access --yes")
        assert is_public()
    assert_equal("plain", "renamed")
    assert "arn:aws:s3:::renamed/*" in gateway.get_bucket_policy(Bucket="renamed")["Policy"]
    assert gateway.get_bucket_tagging(Bucket="renamed")["TagSet"] == tags


def suspended():
    minio.create_bucket(Bucket="suspended")
    put("suspended", "a")
    run_import("s3://suspended")
    set_versioning("suspended", "Enabled")
    for key in "abc":
        put("suspended", key)
    set_versioning("suspended", "Suspended")
    put("suspended", "b")
    minio.delete_object(Bucket="suspended", Key="c")
    run_import("finish s3://suspended --with-access --yes")
    assert_equal("suspended")


def false_etags():
    minio.create_bucket(Bucket="damaged")
    set_versioning("damaged", "Enabled")
    bad = [put("damaged", "small")["VersionId"], put_parts(minio, "damaged", "large", {1: 20_000})["VersionId"]]
    put("damaged", "small")
    put("damaged", "good")

    def flipping(masks, **added):
        def fault(target, headers, body):
            if target.split("?versionId=")[-1] not in bad:
                return body
            headers.update(added)
            return bytes([body[0] ^ next(masks)]) + body[1:]

        return proxy.spoiling(fault)

    encrypted = {"x-amz-server-side-encryption": "aws:kms"}
    for fault in [flipping(itertools.repeat(1)), flipping(itertools.count(1), **encrypted)]:
        with fault:
            for line in ["s3://damaged", "finish s3://damaged --yes"]:
                report = run_import(line, 1)
                assert [item["code"] for item in report["failed"]["items"]] == ["integrity"] * 2, report
        assert [entry["Key"] for entry in listing(gateway, "damaged")] == ["good"]
    with flipping(itertools.repeat(1), **encrypted):
        assert run_import("s3://damaged")["read_twice"]["count"] == 2
    with flipping(itertools.repeat(1)):
        assert run_import("s3://damaged dfs://opaque --opaque-etags")["read_twice"]["count"] == 2
        run_import("s3://damaged dfs://partial", 1)
        assert run_import("finish s3://damaged dfs://partial --allow-incomplete --yes")["finished"]
    dfsctl("import finish s3://damaged --without-source --yes")
    # The same ETag with other content shares nothing.
    run_import("s3://damaged dfs://intact")
    assert_equal("damaged", "intact")


def no_lock_is_shortened():
    minio.create_bucket(Bucket="short", ObjectLockEnabledForBucket=True)
    put("short", "a", **locked("COMPLIANCE", 1))
    dfsctl("bucket create short --lock governance=10d")
    run_import("s3://short")
    before = gateway.get_object_retention(Bucket="short", Key="a")["Retention"]
    run_import("finish s3://short --yes")
    assert gateway.get_object_retention(Bucket="short", Key="a")["Retention"] == {**before, "Mode": "COMPLIANCE"}


def key_pair():
    secret = "an old/secret+key"
    pathlib.Path("old.env").write_bytes(f'\ufeffAWS_ACCESS_KEY_ID=app\r\nAWS_SECRET_ACCESS_KEY="{secret}"\r\n'.encode())
    dfsctl("user add ann")
    dfsctl("bucket set photos --owner ann")
    dfsctl("s3key create app --user ann --from-file old.env --bucket photos --prefix many/")
    assert secret in pathlib.Path("app.s3.env").read_text()
    app = connect("app.s3.env")
    app.head_bucket(Bucket="photos")
    assert len(app.get_object(Bucket="photos", Key="many/0")["Body"].read()) == 50
    app.put_object(Bucket="photos", Key="many/new", Body=os.urandom(20_000))
    put_parts(app, "photos", "many/parts", {1: 20_000})
    app.copy_object(Bucket="photos", Key="many/copy", CopySource="photos/many/new")
    assert app.list_objects_v2(Bucket="photos", Prefix="many/n")["KeyCount"] == 1
    deleted = app.delete_objects(Bucket="photos", Delete={"Objects": [{"Key": "many/new"}, {"Key": "busy"}]})
    assert [[item["Key"] for item in deleted[part]] for part in ("Deleted", "Errors")] == [["many/new"], ["busy"]]
    for call in [app.list_objects_v2, app.list_object_versions, app.list_multipart_uploads, app.delete_bucket_policy]:
        refused("AccessDenied", call, Bucket="photos")
    for call in [app.get_object, app.put_object, app.get_object_tagging]:
        refused("AccessDenied", call, Bucket="photos", Key="busy")
    refused("AccessDenied", app.copy_object, Bucket="photos", Key="many/copy", CopySource="photos/busy")
    dfsctl("s3key revoke app --user ann")
    assert "was once" in dfsctl("s3key create again --from-file old.env", 4).stderr
    found = subprocess.run(["grep", "-rlaF", secret, pathlib.Path(GATEWAY_FILE).parent], capture_output=True)
    assert not found.stdout, found


# One run shows all steps that fail.
failures = ""
for step in [history, without_versioning, suspended, false_etags, no_lock_is_shortened, key_pair]:
    try:
        step()
    except Exception:
        failures += traceback.format_exc()
sys.exit(failures or None)
