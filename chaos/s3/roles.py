"""STS AssumeRole and its session policies. The environment is that of walk.py, with dfsctl. CHAOS_CASES names cases."""

import datetime
import itertools
import json
import os
import pathlib
import sys
import unittest.mock
import urllib.parse

import boto3
import requests
from botocore import xform_name
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from by_hand import signed, signed_in_pieces
from catalogue_policies import KMS, allow, deny, lakekeeper, listing, nessie, polaris
from failures import case, report, step
from helpers import checked, dfsctl, until
from model import ALIASES, GOOD, LATER, SERVED, outcome, sample
from s3_helpers import read_variables

ENDPOINT, CA = os.environ["AWS_ENDPOINT_URL"], os.environ["AWS_CA_BUNDLE"]
ROLE = {"RoleArn": "arn:aws:iam::000000000000:role/any", "RoleSessionName": "test"}
EVERYTHING = {"Effect": "Allow", "Action": "*", "Resource": "*"}
# The answer to a HEAD has only a status.
DENIED = ("AccessDenied", "403")
# The action that AWS documents for an operation, if it has another name.
ACTIONS = {
    "ListAllMyBuckets": "ListBuckets",
    "ListBucket": "HeadBucket ListObjects ListObjectsV2",
    "ListBucketVersions": "ListObjectVersions",
    "ListBucketMultipartUploads": "ListMultipartUploads",
    "ListMultipartUploadParts": "ListParts",
    "GetObject": "HeadObject",
    "PutObject": "CopyObject CreateMultipartUpload UploadPart UploadPartCopy CompleteMultipartUpload",
    "GetAccelerateConfiguration": "GetBucketAccelerateConfiguration",
    "GetBucketNotification": "GetBucketNotificationConfiguration",
    "PutBucketNotification": "PutBucketNotificationConfiguration",
    "GetBucketObjectLockConfiguration": "GetObjectLockConfiguration",
    "PutBucketObjectLockConfiguration": "PutObjectLockConfiguration",
    "GetBucketPublicAccessBlock": "GetPublicAccessBlock",
    "PutBucketPublicAccessBlock": "PutPublicAccessBlock DeletePublicAccessBlock",
    "GetEncryptionConfiguration": "GetBucketEncryption",
    "PutEncryptionConfiguration": "PutBucketEncryption DeleteBucketEncryption",
    "GetLifecycleConfiguration": "GetBucketLifecycleConfiguration",
    "PutLifecycleConfiguration": "PutBucketLifecycleConfiguration DeleteBucketLifecycle",
    "GetReplicationConfiguration": "GetBucketReplication",
    "PutReplicationConfiguration": "DeleteBucketReplication",
    "PutBucketCORS": "DeleteBucketCors",
    "PutBucketOwnershipControls": "DeleteBucketOwnershipControls",
    "PutBucketTagging": "DeleteBucketTagging",
}


def client(service, keys=(), **config):
    options = {"retries": {"total_max_attempts": 1}, "inject_host_prefix": False, "signature_version": "s3v4"}
    options = {**options, "s3": {"addressing_style": "path"}} if service == "s3" else {"parameter_validation": False}
    names = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"]
    given = dict(zip(names, keys, strict=False))
    return boto3.client(service, endpoint_url=ENDPOINT, config=Config(**options | config), **given)


def document(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def assume(*statements, parent=()):
    """Access key, secret key and session token."""
    policy = {"Policy": document(*statements)} if statements else {}
    given = (client("sts", parent) if parent else STS).assume_role(**ROLE, **policy)["Credentials"]
    return given["AccessKeyId"], given["SecretAccessKey"], given["SessionToken"]


def session(*statements, parent=(), **config):
    return client("s3", assume(*statements, parent=parent), **config)


def send(keys, method, target, **options):
    request = AWSRequest(method, ENDPOINT + target)
    S3SigV4Auth(Credentials(*keys), "s3", "us-east-1").add_auth(request)
    return requests.request(method, request.url, headers=dict(request.headers), verify=CA, timeout=30, **options)


def new_bucket(name, *keys, **options):
    ADMIN.create_bucket(Bucket=name, **options)
    for key in keys:
        ADMIN.put_object(Bucket=name, Key=key, Body=key.encode(), Metadata={"note": f"about-{key}"})
    return name


def names(bucket):
    return [one["Key"] for one in ADMIN.list_objects_v2(Bucket=bucket).get("Contents", [])]


def deleted(s3, bucket, objects, **options):
    """The keys that DeleteObjects has deleted. All others must have been denied."""
    done = s3.delete_objects(Bucket=bucket, Delete={"Objects": objects}, **options)
    assert {error["Code"] for error in done.get("Errors", [])} <= {"AccessDenied"}, done
    assert len(done.get("Errors", []) + done.get("Deleted", [])) == len(objects), done
    return [one["Key"] for one in done.get("Deleted", [])]


def out_of_reach(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        assert "ACCESS_DENIED" in str(error) or isinstance(error, PermissionError), error
    else:
        raise AssertionError(f"{arguments} was reached")


def iceberg():
    # Arrow reads it when it is imported.
    os.environ["SSL_CERT_FILE"] = CA
    import pyarrow
    from pyiceberg.catalog.sql import SqlCatalog

    bucket = new_bucket("lake")
    rows = pyarrow.table({"id": range(1000), "name": [f"row {number}" for number in range(1000)]})
    for policy in [polaris, lakekeeper, nessie]:
        name = policy.__name__
        parts = ["access-key-id", "secret-access-key", "session-token"]
        keys = zip(parts, assume(*policy(bucket, f"db/{name}")), strict=True)
        settings = {f"s3.{part}": value for part, value in keys} | {"s3.endpoint": ENDPOINT, "s3.region": "us-east-1"}
        settings |= {"s3.connect-timeout": "30", "s3.request-timeout": "60"}
        catalog = SqlCatalog("test", uri="sqlite:///catalog.db", **settings)
        catalog.create_namespace_if_not_exists("db")
        table = catalog.create_table(f"db.{name}", rows.schema, f"s3://{bucket}/db/{name}")
        table.append(rows)
        table.delete("id >= 10")
        assert catalog.load_table(f"db.{name}").scan().to_arrow().to_pydict() == rows.slice(0, 10).to_pydict()
        out_of_reach(catalog.create_table, "db.beside", rows.schema, f"s3://{bucket}/db/{name}2")
        if policy is not polaris:
            out_of_reach(catalog.load_table, "db.polaris")
    catalog.purge_table("db.nessie")
    # Arrow leaves a marker in each folder that it has emptied.
    assert {key.split("/")[1] for key in names(bucket) if not key.endswith("/")} == {"polaris", "lakekeeper"}


def command_line():
    bucket = new_bucket("profile")
    pathlib.Path("aws-config").write_text(
        f"[profile key]\naws_access_key_id = {os.environ['AWS_ACCESS_KEY_ID']}\n"
        f"aws_secret_access_key = {os.environ['AWS_SECRET_ACCESS_KEY']}\n"
        f"[profile role]\nsource_profile = key\nrole_arn = {ROLE['RoleArn']}\nduration_seconds = 900\n"
    )
    pathlib.Path("large").write_bytes(b"a" * 9_000_000)
    env = os.environ | {"AWS_CONFIG_FILE": "aws-config", "HOME": os.getcwd()}

    def aws(*words):
        return checked(pathlib.Path(sys.executable).with_name("aws"), "--profile", "role", *words, env=env).stdout

    assert ":assumed-role/" in json.loads(aws("sts", "get-caller-identity"))["Arn"]
    aws("s3", "cp", "large", f"s3://{bucket}/")
    assert names(bucket) == ["large"]


def minio_sdk():
    import urllib3
    from minio import Minio
    from minio.credentials import AssumeRoleProvider

    bucket, http = new_bucket("sdk", "in/a", "out/a"), urllib3.PoolManager(ca_certs=CA)
    provider = AssumeRoleProvider(
        sts_endpoint=ENDPOINT,
        access_key=os.environ["AWS_ACCESS_KEY_ID"],
        secret_key=os.environ["AWS_SECRET_ACCESS_KEY"],
        policy=document(*polaris(bucket, "in")),
        region="us-east-1",
        http_client=http,
    )
    sdk = Minio(endpoint=urllib.parse.urlsplit(ENDPOINT).netloc, credentials=provider, http_client=http)
    assert [one.object_name for one in sdk.list_objects(bucket_name=bucket, prefix="in/")] == ["in/a"]


def calls(bucket, key):
    """Name and arguments of each operation in botocore's model, for this object."""
    upload = ADMIN.create_multipart_upload(Bucket=bucket, Key=key)["UploadId"]
    real = {"Bucket": bucket, "Key": key, "UploadId": upload, "CopySource": f"{bucket}/in/a"}
    model = ADMIN.meta.service_model
    for name in sorted(set(model.operation_names) - ALIASES - {"DeleteObjects"}):
        arguments = sample(model.operation_model(name).input_shape)
        yield name, {part: real.get(part, value) for part, value in arguments.items()} | GOOD.get(name, {})


def no_call_reaches_outside():
    bucket, other = new_bucket("walled", "in/a", "out/a"), new_bucket("beside", "in/a")
    s3 = session(allow("*", f"{bucket}/in/*"), listing(bucket, "in/*", actions="List*"))
    count = 0
    for place in [(bucket, "out/a"), (other, "in/a")]:
        for name, arguments in calls(*place):
            with case(f"{name} at {place}"):
                found = outcome(getattr(s3, xform_name(name)), **arguments)
                assert found in (DENIED if name in SERVED else (*DENIED, "NotImplemented")), found
                count += 1
    assert count > 200 and (names(bucket), names(other)) == (["in/a", "out/a"], ["in/a"])


def each_call_needs_its_action():
    bucket = new_bucket("named", "in/a", "kept")
    for name, arguments in calls(bucket, "a"):
        if name not in SERVED:
            continue
        action = next((action for action, operations in ACTIONS.items() if name in operations.split()), name)
        with case(f"{name} needs {action}"):
            call = xform_name(name)
            assert outcome(getattr(session(EVERYTHING, deny(action, "*")), call), **arguments) in DENIED
            # Two of them read an object too, and one names objects.
            also = {"GetObjectAttributes": "GetObject", "CopyObject": "GetObject", "UploadPartCopy": "GetObject"}
            also |= {"PutBucketNotificationConfiguration": "ListBucket"}
            only = session(allow(f"{action} {also.get(name, '')}", "*"))
            assert outcome(getattr(only, call), **arguments) not in DENIED


def copies():
    bucket, other = new_bucket("copies", "in/a", "out/a"), new_bucket("source", "in/a")
    ADMIN.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    version = ADMIN.put_object(Bucket=bucket, Key="in/a", Body=b"old")["VersionId"]
    ADMIN.put_object(Bucket=bucket, Key="in/a", Body=b"new")
    s3, to = session(*lakekeeper(bucket, "in")), {"Bucket": bucket, "Key": "in/copy"}
    part = {**to, "UploadId": s3.create_multipart_upload(**to)["UploadId"], "PartNumber": 1}
    old = {"Bucket": bucket, "Key": "in/a", "VersionId": version}
    for source in [f"{bucket}/out/a", f"{other}/in/a", old]:
        assert outcome(s3.copy_object, **to, CopySource=source) in DENIED, source
        assert outcome(s3.upload_part_copy, **part, CopySource=source) in DENIED, source
    assert outcome(s3.copy_object, **to, CopySource=f"{bucket}/in/../out/a") != "accepted"
    assert outcome(s3.get_object, **old) in DENIED
    # Both values are signed as one, in which the version was overlooked. The gateway copied the first.
    access, secret, token = assume(*lakekeeper(bucket, "in"))
    name, first = "x-amz-copy-source", f"{bucket}/in/a?versionId={version}"
    with unittest.mock.patch.dict(os.environ, AWS_ACCESS_KEY_ID=access, AWS_SECRET_ACCESS_KEY=secret):
        twice = signed("PUT", f"/{bucket}/in/copy", [(name, f"{first},%"), ("x-amz-security-token", token)])
    assert twice.without(name).adding(name, first).adding(name, "%").send()[0] == 403
    assert session(*polaris(bucket, "in")).get_object(**old)["Body"].read() == b"old"
    s3.copy_object(**to, CopySource=f"{bucket}/in/a")
    copied = s3.upload_part_copy(**part, CopySource=f"{bucket}/in/a")["CopyPartResult"]
    parts = [{"PartNumber": 1, "ETag": copied["ETag"]}]
    s3.complete_multipart_upload(**to, UploadId=part["UploadId"], MultipartUpload={"Parts": parts})
    assert s3.get_object(**to)["Body"].read() == b"new"
    foreign = ADMIN.create_multipart_upload(Bucket=bucket, Key="out/upload")["UploadId"]
    assert outcome(s3.upload_part, **part | {"UploadId": foreign}, Body=b"a") == "NoSuchUpload"


def delete_objects():
    keys = ["in/a", "in/b", "in/kept", "in2/a", "out/a"]
    for bucket, locks in [("deletes", False), ("deletes-policy", False), ("deletes-locks", True)]:
        new_bucket(bucket, *keys, ObjectLockEnabledForBucket=locks)
        if bucket == "deletes-policy":
            # What a bucket policy allows does not widen a session.
            ADMIN.put_bucket_policy(Bucket=bucket, Policy=document(allow("*Object", f"{bucket}/*", Principal="*")))
        s3 = session(*lakekeeper(bucket, "in"), deny("DeleteObject", f"{bucket}/in/kept"))
        objects = [{"Key": key} for key in [*keys, "in/missing", "out/missing"]]
        for _ in range(2):
            assert deleted(s3, bucket, objects) == ["in/a", "in/b", "in/missing"], bucket
        assert names(bucket) == keys[2:]
        assert deleted(s3, bucket, [{"Key": "out/a", "Size": 1}]) == []
    lock = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": LATER}
    plain, locked = (
        [{"Key": "in/c", "VersionId": ADMIN.put_object(Bucket=bucket, Key="in/c", **more)["VersionId"]}]
        for more in [{}, lock]
    )
    assert deleted(s3, bucket, plain) == []
    s3 = session(allow("DeleteObjectVersion", f"{bucket}/in/*"))
    assert deleted(s3, bucket, plain) == ["in/c"]
    assert deleted(s3, bucket, locked, BypassGovernanceRetention=True) == []
    assert outcome(s3.delete_object, Bucket=bucket, **locked[0], BypassGovernanceRetention=True) in DENIED
    s3 = session(allow("DeleteObjectVersion BypassGovernanceRetention", f"{bucket}/in/*"))
    assert deleted(s3, bucket, locked, BypassGovernanceRetention=True) == ["in/c"]


def lists():
    bucket = new_bucket("lists", "in/a", "in/closed", "in2/a", "out/a")
    actions = "ListBucket ListBucketVersions ListBucketMultipartUploads ListenBucketNotification"
    keys = assume(listing(bucket, "in/*", actions=actions), allow("GetObject", f"{bucket}/in/a"))
    s3 = client("s3", keys)
    for call in [s3.list_objects, s3.list_objects_v2, s3.list_object_versions, s3.list_multipart_uploads]:
        found = [outcome(call, Bucket=bucket, Prefix=prefix) for prefix in ["in/", "in", "out/", ""]]
        assert found == ["accepted", *["AccessDenied"] * 3], (call, found)
    token = ADMIN.list_objects_v2(Bucket=bucket, MaxKeys=3)["NextContinuationToken"]
    assert "out/a" not in send(keys, "GET", f"/{bucket}?continuation-token={token}&list-type=2&prefix=in%2F").text
    assert send(keys, "GET", f"/{bucket}?prefix=out%2F&prefix=in%2F").status_code == 403
    listed = send(keys, "GET", f"/{bucket}?list-type=2&metadata=true&prefix=in%2F").text
    assert "about-in/a" in listed and "in/closed" in listed and "about-in/closed" not in listed, listed
    # SigV2 does not sign the prefix.
    assert outcome(client("s3", keys, signature_version="s3").list_objects, Bucket=bucket, Prefix="in/") in DENIED

    listen = f"/{bucket}?events=s3%3AObjectCreated%3A%2A&ping=1&prefix="
    assert send(keys, "GET", listen).status_code == 403
    with send(keys, "GET", listen + "in%2F", stream=True) as events:
        for key in ["out/a", "in/closed"]:
            ADMIN.put_object(Bucket=bucket, Key=key, Metadata={"note": "unseen"})
        first = next(line for line in itertools.islice(events.iter_lines(1), 20) if b"eventName" in line)
    assert b"closed" in first and b"unseen" not in first, first


def headers_that_do_more():
    bucket = new_bucket("headers", ObjectLockEnabledForBucket=True)
    file, put = {"Bucket": bucket, "Key": "a"}, allow("PutObject", f"{bucket}/*")
    s3 = session(put)
    s3.put_object(**file, ACL="private", IfNoneMatch="*")
    for action, more in [
        ("PutObjectAcl", {"ACL": "public-read"}),
        ("PutObjectAcl", {"GrantRead": 'uri="http://acs.amazonaws.com/groups/global/AllUsers"'}),
        ("PutObjectTagging", {"Tagging": "a=b"}),
        ("PutObjectLegalHold", {"ObjectLockLegalHoldStatus": "ON"}),
        ("PutObjectRetention", {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": LATER}),
    ]:
        assert {outcome(call, **file, **more) for call in [s3.put_object, s3.create_multipart_upload]} == {DENIED[0]}
        session(put, allow(action, f"{bucket}/*")).put_object(**file, **more)
    for address, want in [("127.0.0.0/8", "accepted"), ("192.0.2.0/24", "AccessDenied")]:
        s3 = session(put | {"Condition": {"IpAddress": {"aws:SourceIp": address}}})
        assert outcome(s3.put_object, **file) == want, address


def urls_and_forms():
    bucket = new_bucket("urls", "in/a", "out/a")
    # Nearly the largest policy, so that its token is tried everywhere.
    keys = assume(*polaris(bucket, "in"), allow("GetObject", f"{bucket}/{'x' * 2700}"))
    for version in ["s3v4", "s3"]:
        s3 = client("s3", keys, signature_version=version)
        for key, fields, want in [("in/a", {}, 200), ("out/a", {}, 403), ("in/a", {"acl": "public-read"}, 403)]:
            parameters = {"Bucket": bucket, "Key": key} | ({"ACL": fields["acl"]} if fields else {})
            url = s3.generate_presigned_url("put_object", parameters)
            headers = {"x-amz-acl": fields["acl"]} if fields else {}
            assert requests.put(url, b"url", headers=headers, verify=CA).status_code == want, (version, key)
            form = s3.generate_presigned_post(bucket, key, fields, [fields] if fields else [])
            posted = requests.post(form["url"], form["fields"], files={"file": b"form"}, verify=CA)
            assert posted.status_code == (204 if want == 200 else want), (version, key, posted.text)
    s3 = client("s3", keys)
    assert s3.get_object(Bucket=bucket, Key="in/a")["Body"].read() == b"form"
    assert s3.list_objects_v2(Bucket=bucket, Prefix="in/")["KeyCount"] == 1
    assert ADMIN.get_object(Bucket=bucket, Key="out/a")["Body"].read() == b"out/a"


def signed_pieces():
    """Java's SDK signs each piece of a body, and these signatures come without the token."""
    bucket = new_bucket("pieces")
    access, secret, token = assume(*lakekeeper(bucket, "in"))
    with unittest.mock.patch.dict(os.environ, AWS_ACCESS_KEY_ID=access, AWS_SECRET_ACCESS_KEY=secret):
        for key, want in [("in/a", 200), ("out/a", 403)]:
            put = signed_in_pieces(f"/{bucket}/{key}", [b"a" * 9000, b"b"], headers=[("x-amz-security-token", token)])
            assert put.send()[0] == want, key
    assert names(bucket) == ["in/a"]


def tokens():
    file = {"Bucket": new_bucket("tokens", "a"), "Key": "a"}
    access, secret, token = assume(KMS)
    assert outcome(client("s3", (access, secret, token)).get_object, **file) == "AccessDenied"
    mac, wide = token.split(".")[0], assume(EVERYTHING)[2]
    for other in [None, mac, wide, f"{mac}.{wide.split('.')[1]}", assume()[2]]:
        assert outcome(client("s3", (access, secret, other)).get_object, **file) == "InvalidAccessKeyId", other
    for keys in [(access, secret, token), assume()]:
        assert outcome(client("sts", keys).assume_role, **ROLE) == "AccessDenied"


def refused_calls():
    get = allow("GetObject", "a/*")
    for statement in [
        get | {"Principal": "*"},
        {"Effect": "Deny", "NotAction": "s3:GetObject", "Resource": "*"},
        {"Effect": "Deny", "Action": "s3:GetObject", "NotResource": "arn:aws:s3:::a/*"},
        deny("DeleteObjects", "a/*"),
        deny("GetObject", "a/*") | {"Action": " s3:GetObject"},
        deny("PutObject", "a/*", Condition={"StringEquals": {"s3:x-amz-metadata-directive": "REPLACE"}}),
        deny("GetObject", "a/?"),
        deny("GetObject", "a/${aws:PrincipalTag/team}/*"),
        get | {"Resource": "a/*"},
        get | {"Condition": {"DateLessThan": {"aws:CurrentTime": "2030-01-01T00:00:00Z"}}},
        get | {"Condition": {"Bool": {"aws:SecureTransport": "true"}}},
        get | {"Condition": {"StringEquals": {"s3:ExistingObjectTag/team": "red"}}},
        get | {"Condition": {"NotIpAddress": {"aws:SourceIp": "office"}}},
    ]:
        found = outcome(STS.assume_role, **ROLE, Policy=document(get, statement))
        assert found == "MalformedPolicyDocument", (statement, found)
    for more, want in [
        ({"Policy": ""}, "MalformedPolicyDocument"),
        ({"Policy": document()}, "MalformedPolicyDocument"),
        ({"Policy": document(allow("GetObject", "a" * 3100))}, "PackedPolicyTooLarge"),
        ({"PolicyArns": [{"arn": "arn:aws:iam::aws:policy/ReadOnlyAccess"}]}, "ValidationError"),
        ({"SerialNumber": "device", "TokenCode": "123456"}, "ValidationError"),
        ({"Policy": json.dumps({"ID": "as MinIO spells it", "Statement": get})}, "accepted"),
        ({"DurationSeconds": 899}, "ValidationError"),
        ({"DurationSeconds": 43201}, "ValidationError"),
        ({"ExternalId": "catalogue", "Tags": [{"Key": "a", "Value": "b"}], "TransitiveTagKeys": ["a"]}, "accepted"),
    ]:
        assert outcome(STS.assume_role, **ROLE, **more) == want, more
    wrong = client("sts", (os.environ["AWS_ACCESS_KEY_ID"], "wrong"))
    assert outcome(wrong.assume_role, **ROLE) == "SignatureDoesNotMatch"


def the_parent_bounds_its_sessions():
    bucket = new_bucket("parents", "app/a", "other/a")
    inside, outside = {"Bucket": bucket, "Key": "app/a"}, {"Bucket": bucket, "Key": "other/a"}
    bob = session(EVERYTHING, parent=(os.environ["OTHER_KEY"], os.environ["OTHER_SECRET"]))
    assert outcome(bob.get_object, **inside) in DENIED
    dfsctl(f"bucket share {bucket} bob --read")
    assert (outcome(bob.get_object, **inside), outcome(bob.put_object, **inside)) == ("accepted", "AccessDenied")
    dfsctl("user disable bob")
    until("the end of bob's session", lambda: outcome(bob.get_object, **inside) in DENIED, 10)

    pathlib.Path("old.env").write_text("AWS_ACCESS_KEY_ID=catalogue\nAWS_SECRET_ACCESS_KEY=secret-from-minio\n")
    limits = f"--bucket {bucket} --prefix app/ --read"
    dfsctl(f"s3key create issued --expires 20m {limits}")
    dfsctl(f"s3key create imported --from-file old.env {limits}")
    for label, file in [("issued", "issued.s3.env"), ("imported", "old.env")]:
        variables = read_variables(file)
        parent = variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"]
        end = client("sts", parent).assume_role(**ROLE)["Credentials"]["Expiration"]
        minutes = (end - datetime.datetime.now(datetime.UTC)).total_seconds() / 60
        assert round(minutes / 10) == (6 if file == "old.env" else 2), minutes
        sessions = [session(parent=parent), session(EVERYTHING, parent=parent)]
        for s3 in sessions:
            assert outcome(s3.get_object, **inside) == "accepted"
            assert outcome(s3.get_object, **outside) in DENIED and outcome(s3.put_object, **inside) in DENIED
        dfsctl("s3key revoke", label)
        for s3 in sessions:
            until("the end of a session", lambda s3=s3: outcome(s3.get_object, **inside) == "InvalidAccessKeyId", 10)
    records = dfsctl("audit search --operation AssumeRole --user bob").stdout
    assert "AssumeRole" in records, records


if __name__ == "__main__":
    ADMIN, STS = client("s3"), client("sts")
    chosen = os.environ.get("CHAOS_CASES", "").replace(",", " ").split()
    for check in [
        iceberg,
        command_line,
        minio_sdk,
        no_call_reaches_outside,
        each_call_needs_its_action,
        copies,
        delete_objects,
        lists,
        headers_that_do_more,
        urls_and_forms,
        signed_pieces,
        tokens,
        refused_calls,
        the_parent_bounds_its_sessions,
    ]:
        if not chosen or check.__name__ in chosen:
            step(check)
    report()
