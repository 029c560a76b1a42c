"""The scenario `import-from-minio`. `import_fixture.py` has the arguments."""

import datetime
import itertools
import json
import os
import pathlib
import shlex
import subprocess

from helpers import DFSCTL, dfsctl
from import_fixture import (
    FLAGS,
    GATEWAY_FILE,
    KEYS,
    MIB,
    NOW,
    assert_equal,
    gateway,
    listing,
    locked,
    proxy,
    put,
    put_parts,
    refused,
    run_cases,
    run_import,
    set_versioning,
)
from import_fixture import source as minio
from s3_helpers import connect


def killed_in(version):
    """The response with this version breaks off, and the import is killed when it asks for the rest."""

    def fault(target, headers, body):
        if version["VersionId"] not in target:
            return body
        if "content-range" in headers:
            process.kill()
        return body[:-1]

    with proxy.spoiling(fault):
        process = subprocess.Popen([DFSCTL, *shlex.split(f"import s3://photos --parallel 4 {FLAGS}")])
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
    put_parts(minio, "photos", "parts-with-gaps", {1: 5 * MIB + 1, 3: 5 * MIB + 3, 7: 9})
    put_parts(minio, "photos", "parts-with-gaps", {1: 5 * MIB + 1, 5: 5 * MIB + 3, 7: 9})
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
    assert "is finished" in dfsctl(f"import s3://photos {FLAGS}", code=4).stderr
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
    full = subprocess.run([DFSCTL, *shlex.split(f"import s3://plain dfs://renamed {FLAGS}")], capture_output=True)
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
    assert "was once" in dfsctl("s3key create again --from-file old.env", code=4).stderr
    found = subprocess.run(["grep", "-rlaF", secret, pathlib.Path(GATEWAY_FILE).parent], capture_output=True)
    assert not found.stdout, found


run_cases([history, without_versioning, suspended, false_etags, no_lock_is_shortened, key_pair])
