"""Imports from Ceph or MinIO, also through a server with faults. `import_fixture.py` has the arguments."""

import gzip
import json
import os
import random
import re
from pathlib import Path

import botocore
from faulty_proxy import BreakOff, FlipByte, Gunzip, Headers, Refuse, Rewrite, Throttle
from helpers import dfsctl
from import_fixture import (
    FLAGS,
    GATEWAY_FILE,
    KEYS,
    MIB,
    SEED,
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
    source,
)
from s3_helpers import connect

IS_MINIO = source.list_buckets()["ResponseMetadata"]["HTTPHeaders"].get("server") == "MinIO"
BLOCKS = ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"]
anonymous = connect(GATEWAY_FILE, signature_version=botocore.UNSIGNED)


def create(bucket, versioned=True):
    source.create_bucket(Bucket=bucket)
    if versioned:
        set_versioning(bucket, "Enabled")


def read(key, bucket, s3=gateway, **more):
    return s3.get_object(Bucket=bucket, Key=key, **more)["Body"].read()


def histories(bucket):
    """The content of each key's versions here, oldest first. None is a delete marker."""
    found = {}
    for entry in reversed(listing(gateway, bucket)):
        content = read(entry["Key"], bucket, VersionId=entry["VersionId"]) if "ETag" in entry else None
        found.setdefault(entry["Key"], []).append(content)
    return found


def paths(report, name):
    return sorted(item["path"] for item in report[name]["items"])


def is_content(request):
    return request.path.count("/") > 1 and re.fullmatch(r"[^?]*(\?versionId=[^&]*)?", request.target)


def replacing(pattern, replacement, match):
    def rewrite(_request, response):
        response.replace_body(re.sub(pattern, replacement, response.body))

    return Rewrite(rewrite, match=match)


def odd_keys():
    """The model is what was written, because boto3 misreads Ceph's markers too."""
    rng = random.Random(SEED)
    keys = ["t=10%3A00/a", "t=10%3A00/b", "t=10%3A30/a", "z", "a+b", "a b", " blanks ", "100%", "_low", "é&<"]
    keys += ["r" + "".join(rng.choices(["%", "%41", "+", " ", "é", "a", "=", "~"], k=4)) for _ in range(6)]
    for bucket, versioned in [("odd", True), ("odd-plain", False)]:
        create(bucket, versioned)
        model = {}
        for key in keys + (rng.choices(keys, k=12) if versioned else []):
            # Unlike S3, neither Ceph nor MinIO puts a delete marker on top of another.
            can_delete = versioned and key in model and model[key][-1] is not None
            content = None if can_delete and rng.random() < 0.4 else rng.randbytes(9)
            if content is None:
                source.delete_object(Bucket=bucket, Key=key)
            else:
                put(bucket, key, content)
            model[key] = [*(model.get(key, []) if versioned else []), content]
        run_import(f"s3://{bucket}", page_size=1)
        assert histories(bucket) == model
        assert run_import(f"finish s3://{bucket} --yes", page_size=rng.randint(1, 3))["versions"] == 0


def a_listing_that_hides_keys():
    create("hiding")
    for key in ["a", "b", "c", "gone"]:
        put("hiding", key, b"old")
    source.delete_object(Bucket="hiding", Key="gone")
    hidden = rb"<Version>(?:(?!</Version>).)*<Key>b</Key>.*?</Version>|<DeleteMarker>.*?</DeleteMarker>"
    with proxy.faults(replacing(hidden, b"", lambda request: "versions=" in request.target)):
        run_import("s3://hiding")
        assert paths(run_import("finish s3://hiding --yes", 1), "failed") == ["/hiding/b", "/hiding/gone"]
        assert paths(run_import("finish s3://hiding --yes --allow-incomplete"), "hidden") == ["/hiding/gone"]
    refused("NoSuchKey", gateway.get_object, Bucket="hiding", Key="gone")


def a_faulty_second_listing():
    create("second", versioned=False)
    put("second", "a", b"1")
    run_import("s3://second")
    with proxy.faults(replacing(rb"<Contents>.*</Contents>", b"", lambda r: "/second?encoding-type=" in r.target)):
        assert run_import("finish s3://second --allow-incomplete --yes")["failed"]["count"] == 0
    assert any(r.path == "/second/a" and r.method == "HEAD" for r in proxy.requests)
    assert histories("second") == {"a": [b"1"]}


def withdrawn_versions():
    create("undone")
    keys = ["rolled-back", "undeleted", "purged", "expired"]
    first = {key: put("undone", key, b"1")["VersionId"] for key in keys}
    removed = {"purged": first["purged"], "expired": first["expired"]}
    removed["rolled-back"] = put("undone", "rolled-back", b"22")["VersionId"]
    removed["undeleted"] = source.delete_object(Bucket="undone", Key="undeleted")["VersionId"]
    put("undone", "expired", b"22")
    for name in ["undone", "undone-too"]:
        run_import(f"s3://undone dfs://{name}")
    for key, version in removed.items():
        source.delete_object(Bucket="undone", Key=key, VersionId=version)
    report = run_import("finish s3://undone --yes", 1)
    assert paths(report, "failed") == ["/undone/rolled-back", "/undone/undeleted"], report
    for item in report["only_here"]["items"]:
        if item["path"] in paths(report, "failed"):
            dfsctl(f"rm --version {item['version']} dfs:/{item['path']}")
    assert paths(run_import("finish s3://undone --yes"), "only_here") == ["/undone/expired", "/undone/purged"]
    assert [read(key, "undone") for key in keys] == [b"1", b"1", b"1", b"22"]
    run_import("finish s3://undone dfs://undone-too --allow-incomplete --yes")
    assert histories("undone-too")["rolled-back"] == [b"1", b"22", None]


def deleted_files():
    """Without versioning the source has no delete markers, and its deleted files came back."""
    create("shrunk", versioned=False)
    for key in "abcde":
        put("shrunk", key, b"1")
    dfsctl("bucket create no-trash --trash-retention 0s")
    for name in ["shrunk", "no-trash", "emptied"]:
        run_import(f"s3://shrunk dfs://{name}")
    source.delete_object(Bucket="shrunk", Key="a")
    assert paths(run_import("s3://shrunk"), "only_here") == ["/shrunk/a"]
    summary = run_import("finish s3://shrunk", 1)
    assert "a" in histories("shrunk"), "nothing is deleted before the answer"
    unlisted = rb"<Contents>(?:(?!</Contents>).)*<Key>b</Key>.*?</Contents>"
    with proxy.faults(replacing(unlisted, b"", lambda request: "max-keys=" in request.target)):
        report = run_import("finish s3://shrunk --yes")
    assert histories("shrunk").keys() == set("bcde")
    assert paths(summary, "deleted_at_source") == paths(report, "deleted_at_source") == ["/shrunk/a"], report
    assert paths(report, "only_here") == ["/shrunk/b"], report
    dfsctl("restore dfs://shrunk/a")
    assert read("a", "shrunk") == b"1"

    assert paths(run_import("finish s3://shrunk dfs://no-trash --yes", 1), "only_here") == ["/no-trash/a"]
    run_import("finish s3://shrunk dfs://no-trash --yes --force --allow-incomplete")
    assert len(histories("no-trash")) == 5
    for key in "bc":
        source.delete_object(Bucket="shrunk", Key=key)
    assert run_import("finish s3://shrunk dfs://emptied --yes", 1)["only_here"]["count"] == 3
    assert len(histories("emptied")) == 5
    run_import("finish s3://shrunk dfs://emptied --yes --force")
    assert histories("emptied").keys() == set("de")
    run_import("s3://shrunk --reopen")
    run_import("finish s3://shrunk --yes --force")
    assert len(histories("shrunk")) == 5, "after a first finish the files belong to the bucket's users"


def keys_behind_an_object():
    """MinIO lists nothing below notes/ while it has the object notes."""
    for bucket, versioned in [("behind", True), ("behind-plain", False)]:
        create(bucket, versioned)
        for key in ["notes/changed", "notes/same"]:
            put(bucket, key, b"1")
        run_import(f"s3://{bucket}")
        put(bucket, "notes/changed", b"22")
        put(bucket, "notes", b"3")
        report = run_import(f"finish s3://{bucket} --yes")
        assert [read(key, bucket) for key in ["notes/same", "notes/changed", "notes"]] == [b"1", b"22", b"3"]
        assert report["unlisted"]["count"] == (2 if IS_MINIO else 0), report


def keys_that_no_run_has_seen():
    """`finish` exited with 0 without the objects below a deleted `data`."""
    for bucket, versioned, name in [("unseen", True, "data"), ("dotted", True, "t.db"), ("living", False, "logs")]:
        create(bucket, versioned)
        put(bucket, name, b"file")
        if versioned:
            source.delete_object(Bucket=bucket, Key=name)
        keys = ["cat.jpg", *(f"{name}/{number} ü.txt" for number in range(3))]
        for key in keys:
            put(bucket, key, key.encode())
        source.put_object_tagging(Bucket=bucket, Key=keys[1], Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
        run_import(f"s3://{bucket}")
        finish = f"finish s3://{bucket} --yes"
        if IS_MINIO:
            assert run_import(finish, 1, waiver="")["may_hide"]["items"] == [f"/{bucket}/{name}"]
            Path("keys.txt").write_text("\r\n".join([*keys[:2], "misspelt"]), "utf-8-sig")
            assert paths(run_import(finish, 1, waiver="--keys keys.txt"), "failed") == [f"/{bucket}/misspelt"]
            Path("keys.txt").write_text("\n".join(keys))
        assert run_import(finish, waiver="--keys keys.txt" if IS_MINIO else "")["finished"]
        assert [read(key, bucket) for key in keys] == [key.encode() for key in keys]
        assert gateway.get_object_tagging(Bucket=bucket, Key=keys[1])["TagSet"] == [{"Key": "a", "Value": "b"}]
    create("ordinary")
    put("ordinary", "2026/cat.jpg", b"1")
    run_import("s3://ordinary")
    assert run_import("finish s3://ordinary --yes", waiver="")["finished"]


def acl_headers_of_applications():
    """MinIO ignores public-read, and here it published the uploads."""
    create("uploads", versioned=False)
    denied = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::uploads/*"}
    if IS_MINIO:
        source.put_bucket_policy(Bucket="uploads", Policy=json.dumps({"Version": "2012-10-17", "Statement": [denied]}))
    with proxy.faults(Headers({"server": "nginx"})):
        for name, flags in [("uploads", ""), ("uploads-access", "--with-access"), ("uploads-gone", "--without-source")]:
            run_import(f"s3://uploads dfs://{name}")
            report = run_import(f"finish s3://uploads dfs://{name} --yes {flags}")
            gateway.put_object(Bucket=name, Key="new", Body=b"1", ACL="public-read")
            refused("AccessDenied", anonymous.get_object, Bucket=name, Key="new")
            assert report["ignores_public_acls"], report


def null_versions():
    create("nulls", versioned=False)
    for key in ["a%41", "b", "c"]:
        put("nulls", key, b"1")
    set_versioning("nulls", "Enabled")
    for key in ["a%41", "b", "d"]:
        put("nulls", key, b"2")
    set_versioning("nulls", "Suspended")
    put("nulls", "d", b"3")
    put("nulls", "e", b"3")
    run_import("s3://nulls", page_size=1)
    run_import("finish s3://nulls --yes", page_size=2)
    assert histories("nulls") == {"a%41": [b"1", b"2"], "b": [b"1", b"2"], "c": [b"1"], "d": [b"2", b"3"], "e": [b"3"]}
    gateway.put_bucket_versioning(Bucket="nulls", VersioningConfiguration={"Status": "Enabled"})
    run_import("s3://nulls --reopen", page_size=2)
    run_import("finish s3://nulls --yes", page_size=2)
    assert gateway.get_bucket_versioning(Bucket="nulls")["Status"] == "Enabled"


def reopening():
    create("again")
    put("again", "a", b"1")
    put("again", "both", b"1")
    run_import("s3://again")
    run_import("finish s3://again --yes")
    gateway.put_object(Bucket="again", Key="both", Body=b"here")
    gateway.put_object_tagging(Bucket="again", Key="a", Tagging={"TagSet": [{"Key": "own", "Value": "1"}]})
    put("again", "both", b"there")
    put("again", "late", b"2")
    assert "--reopen" in dfsctl(f"import s3://again --take-over {FLAGS}", code=4).stderr
    assert paths(run_import("s3://again --reopen", 1), "failed") == ["/again/both"]
    refused("AccessDenied", gateway.put_object, Bucket="again", Key="early", Body=b"")
    run_import("finish s3://again --yes --allow-incomplete")
    assert histories("again") == {"a": [b"1"], "both": [b"1", b"here"], "late": [b"2"]}
    assert gateway.get_object_tagging(Bucket="again", Key="a")["TagSet"]


def archived_versions():
    create("cold")
    cold = []
    written = {"middle": [b"10", b"cold", b"30"], "head": [b"10", b"cold"], "gone": [b"10", b"cold"]}
    for key, contents in written.items():
        ids = [put("cold", key, content)["VersionId"] for content in contents]
        cold.append(ids[1])
    source.delete_object(Bucket="cold", Key="gone")
    listed = replacing(rb"(<Size>4</Size>.*?<StorageClass>)STANDARD", rb"\1GLACIER", lambda r: "versions=" in r.target)
    frozen = Refuse(403, code="InvalidObjectState", match=lambda r: is_content(r) and r.target.split("=")[-1] in cold)
    expected = {"middle": [b"10", b"30"], "head": [b"10", None], "gone": [b"10", None]}
    with proxy.faults(listed, frozen):
        assert run_import("s3://cold --dry-run")["archived"]["count"] == 3
        assert run_import("s3://cold", 1)["failed"]["count"] == 3
        run_import("finish s3://cold --allow-incomplete", 1)
        assert histories("cold") == {key: [b"10"] for key in expected}, "nothing is given up before the answer"
        report = run_import("finish s3://cold --allow-incomplete --yes")
        assert (report["skipped"]["count"], paths(report, "hidden")) == (3, ["/cold/head"]), report
        assert histories("cold") == expected
        assert run_import("s3://cold dfs://skipping --skip-unreadable")["skipped"]["count"] == 3
        assert histories("skipping") == expected
    assert paths(run_import("s3://cold dfs://skipping", 1), "skipped") == ["/skipping/gone", "/skipping/middle"]
    run_import("finish s3://cold dfs://skipping --skip-unreadable --yes")
    assert histories("skipping") == {**expected, "head": [b"10", b"cold"]}


def an_unreadable_overwrite():
    create("stale", versioned=False)
    put("stale", "a", b"old")
    run_import("s3://stale")
    put("stale", "a", b"newer")
    with proxy.faults(Refuse(403, match=is_content)):
        run_import("finish s3://stale --allow-incomplete --yes")
    refused("NoSuchKey", gateway.get_object, Bucket="stale", Key="a")


def wrong_bytes():
    create("wrong")
    put("wrong", "a")
    put("wrong", "b")
    with proxy.faults(FlipByte(match=is_content), Headers({"x-amz-server-side-encryption": "AES256"})):
        assert [item["code"] for item in run_import("s3://wrong", 1)["failed"]["items"]] == ["integrity"] * 2
        assert not histories("wrong")
        report = run_import("s3://wrong --opaque-key a", 1)
        assert (paths(report, "read_twice"), paths(report, "failed")) == (["/wrong/a"], ["/wrong/b"]), report


def parts():
    create("parts")
    uploads = {"even": {1: 5 * MIB, 2: 9}, "uneven": {1: 5 * MIB + 1, 3: 5 * MIB + 3, 7: 9}, "single": {4: 99}}
    for key, sizes in uploads.items():
        put_parts(source, "parts", key, sizes)
    put("parts", "whole")
    with proxy.faults(FlipByte(match=lambda request: is_content(request) and request.path.endswith("whole"))):
        report = run_import("s3://parts", 1)
    assert paths(report, "failed") == ["/parts/whole"], report
    assert paths(report, "read_twice") == ([] if IS_MINIO else ["/parts/uneven"]), report
    for key in uploads:
        assert read(key, "parts") == read(key, "parts", source), key
        assert len({s3.head_object(Bucket="parts", Key=key)["ETag"] for s3 in (source, gateway)}) == 1, key


def another_time_than_listed():
    """Ceph sends that of an object's last tag or ACL."""
    create("touched", versioned=False)
    put("touched", "a", b"1")
    set_versioning("touched", "Enabled")
    with proxy.faults(Headers({"last-modified": "Fri, 01 Jan 2100 00:00:00 GMT"})):
        run_import("s3://touched")
    assert histories("touched") == {"a": [b"1"]}


def a_faulty_server():
    create("faulty")
    packed, large = gzip.compress(b"text " * 1000), os.urandom(MIB)
    put("faulty", "packed", packed, ContentEncoding="gzip")
    put("faulty", "large", large)
    put("faulty", "refused", b"1")
    broken = BreakOff(times=2, match=lambda request: is_content(request) and request.path.endswith("large"))
    with proxy.faults(Gunzip(), broken, Throttle(seconds=2, match="packed"), Refuse(500, match="refused")):
        assert paths(run_import("s3://faulty", 1), "failed") == ["/faulty/refused"]
    run_import("finish s3://faulty --yes")
    assert histories("faulty") == {"packed": [packed], "large": [large], "refused": [b"1"]}


def public_acls():
    def is_public(bucket):
        return "AllUsers" in str(gateway.get_object_acl(Bucket=bucket, Key="open")["Grants"])

    create("acls", versioned=False)
    put("acls", "private")
    put("acls", "open", **({} if IS_MINIO else {"ACL": "public-read"}))
    # MinIO has no ACLs of its own.
    grant = b"<URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee><Permission>READ"
    faked = replacing(b"</Grantee><Permission>FULL_CONTROL", grant, lambda r: IS_MINIO and "/open?acl" in r.target)
    block = dict.fromkeys(BLOCKS, True)
    with proxy.faults(faked):
        run_import("s3://acls")
        report = run_import("finish s3://acls --with-access", 1)
        assert not is_public("acls")
        assert report["access"]["public_versions"] == 1, report
        run_import("finish s3://acls --with-access --yes")
        assert is_public("acls")
        anonymous.get_object(Bucket="acls", Key="open")

        run_import("s3://acls dfs://blocked-here")
        gateway.put_public_access_block(Bucket="blocked-here", PublicAccessBlockConfiguration=block)
        assert run_import("finish s3://acls dfs://blocked-here --with-access --yes")["access"]["blocked"] == 1
        assert not is_public("blocked-here")
    if not IS_MINIO:
        source.put_public_access_block(Bucket="acls", PublicAccessBlockConfiguration=block)
        run_import("s3://acls dfs://blocked-there")
        assert run_import("finish s3://acls dfs://blocked-there --with-access --yes")["access"]["blocked"] == 1
        assert not is_public("blocked-there")
        assert gateway.get_public_access_block(Bucket="blocked-there")["PublicAccessBlockConfiguration"] == block


def a_short_stop():
    source.create_bucket(Bucket="stop", ObjectLockEnabledForBucket=True)
    for number in range(int(KEYS)):
        put("stop", f"still/{number}", **(locked("GOVERNANCE", 2) if number == 0 else {}))
    put("stop", "tagged")
    put("stop", "held")
    run_import("s3://stop")
    tags = [{"Key": "late", "Value": "1"}]
    source.put_object_tagging(Bucket="stop", Key="tagged", Tagging={"TagSet": tags})
    source.put_object_legal_hold(Bucket="stop", Key="held", LegalHold={"Status": "ON"})
    put("stop", "new")
    before = len(proxy.requests)
    report = run_import("finish s3://stop" + ("" if IS_MINIO else " --no-recheck"), 1)
    assert not [request.target for request in proxy.requests[before:] if "/still/" in request.path]
    assert report["locks"]["governance"]["count"] == 1, report
    # Only MinIO's listing shows the two changes.
    expected = (1, 0) if IS_MINIO else (0, int(KEYS) + 2)
    assert (report["locks"]["legal_holds"], report["not_rechecked"]) == expected, report
    assert gateway.get_object_tagging(Bucket="stop", Key="tagged")["TagSet"] == (tags if IS_MINIO else [])
    assert run_import("finish s3://stop", 1)["locks"]["legal_holds"] == 1, (
        "no lock is missed unless the operator says so"
    )
    assert gateway.get_object_tagging(Bucket="stop", Key="tagged")["TagSet"] == tags, "and no tag"
    if not IS_MINIO:
        # With old tags, the policy could publish `tagged`.
        statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::stop/*"}
        statement["Condition"] = {"StringNotEquals": {"s3:ExistingObjectTag/late": "1"}}
        source.put_bucket_policy(Bucket="stop", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
        line = f"import finish s3://stop --with-access --no-recheck --yes {FLAGS}"
        assert "without --no-recheck" in dfsctl(line, code=1).stderr
    report = run_import("finish s3://stop --recheck --yes")
    assert (report["locks"]["legal_holds"], report["not_rechecked"]) == (1, 0), report
    assert gateway.get_object_tagging(Bucket="stop", Key="tagged")["TagSet"] == tags
    assert any("/still/" in request.path for request in proxy.requests[before:])
    assert gateway.head_object(Bucket="stop", Key="still/0")["ObjectLockMode"] == "GOVERNANCE"


run_cases(
    [
        odd_keys,
        a_listing_that_hides_keys,
        a_faulty_second_listing,
        withdrawn_versions,
        deleted_files,
        keys_behind_an_object,
        keys_that_no_run_has_seen,
        acl_headers_of_applications,
        null_versions,
        reopening,
        archived_versions,
        an_unreadable_overwrite,
        wrong_bytes,
        parts,
        another_time_than_listed,
        a_faulty_server,
        public_acls,
        a_short_stop,
    ]
)
