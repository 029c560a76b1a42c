"""The scenario `events-parity`. Arguments, or the words of CASES, name the cases to run; the default is all."""

import itertools
import json
import os
import random
import sys
import traceback
import urllib.parse

import botocore.auth
import botocore.awsrequest
import botocore.credentials
import operations
import urllib3
from aws_lambda_powertools.utilities.parser.models import S3Model
from clients import ADDRESSES, CLUSTER, DATA_DIR, add_user, get, until
from helpers import dfsctl
from receiver import WebhookReceiver
from s3_helpers import connect, read_variables

SEED = os.environ.get("SEED", "1")
USUAL = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]
ATTRIBUTES = [f"s3:ObjectCreated:{name}" for name in ("PutTagging", "DeleteTagging", "PutRetention", "PutLegalHold")]
END = "end"
receiver = WebhookReceiver()
http = urllib3.PoolManager(ca_certs=CLUSTER["ca"])


def client(file, endpoint=None):
    return connect(file, endpoint, "us-east-1", CLUSTER["ca"], signature_version="s3v4")


ours = client(DATA_DIR / "s3.env", f"https://{ADDRESSES['g1']['s3']}")
minio = client(os.environ["MINIO_CREDENTIALS"])


def notify(s3, bucket, **events_by_target):
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=bucket == "attributes")
    rules = [
        {"Id": target, "QueueArn": f"arn:minio:sqs::{target}:webhook", "Events": events}
        for target, events in events_by_target.items()
    ]
    s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={"QueueConfigurations": rules})


def messages(path, bucket):
    """Each once, when the one about the key END has come."""

    def arrived():
        bodies = {repr(one.body): one.body for one in list(receiver.deliveries) if one.path == path}.values()
        found = [body for body in bodies if body["Records"][0]["s3"]["bucket"]["name"] == bucket]
        return found if found and found[-1]["Records"][0]["s3"]["object"]["key"] == END else None

    return until(f"the events of {bucket} at {path}", arrived)


def named(path, bucket):
    records = (body["Records"][0] for body in messages(path, bucket)[:-1])
    return [(record["eventName"], record["s3"]["object"].get("versionId")) for record in records]


def fields(value, path=""):
    if not isinstance(value, dict):
        return {path}
    return {field for name, inner in value.items() for field in fields(inner, f"{path}/{name}")}


def comparable(bodies):
    """Without what differs from server to server, and without the differences that docs/guides/events.md lists."""
    numbers = {}
    for body in bodies:
        (record,) = body["Records"]
        file, is_created = dict(record["s3"]["object"]), "Created:" in record["eventName"]
        assert file.pop("sequencer")
        file["key"] = urllib.parse.unquote_plus(file["key"])
        if is_created:
            file.setdefault("size", 0)
            kept = file.get("userMetadata", {}).items()
            file["userMetadata"] = {name: value for name, value in kept if "object-lock" not in name}
        # Whether an object without an id of its own is called "null" depends on when its event is sent.
        if (version := file.pop("versionId", None)) and not (is_created and version == "null"):
            file["versionId"] = version if version == "null" else numbers.setdefault(version, len(numbers))
        others = fields(record | {"s3": record["s3"] | {"object": None}})
        yield {
            "names": (body["EventName"], record["eventName"], body["Key"]),
            "object": file,
            "fields": sorted(one for one in others if "x-minio-" not in one and "content-length" not in one),
            "address": record["requestParameters"].get("sourceIPAddress"),
            "agent": record.get("source", {}).get("userAgent", "")[:6],
        }


def compare(bucket):
    notify(minio, bucket, hook=USUAL)
    named_too = ATTRIBUTES if bucket == "attributes" else []
    notify(ours, bucket, single=USUAL + named_too, aws=[*USUAL, "s3:ObjectTagging:*"])
    for s3 in (minio, ours):
        operations.CASES[bucket](s3, http, bucket, random.Random(SEED))
        s3.put_object(Bucket=bucket, Key=END, ContentType="text/plain")
    # DeleteObjects deletes its keys in no order.
    wanted, found = (
        sorted(comparable(messages(path, bucket)), key=lambda one: one["names"][2]) for path in ("/minio", "/single")
    )
    here, there = ([(*one["names"][1:], one["object"].get("versionId")) for one in side] for side in (found, wanted))
    assert here == there, f"\nhere:  {here}\nMinIO: {there}"
    for one, other in zip(found, wanted, strict=True):
        assert one == other, f"\nhere:  {one}\nMinIO: {other}"
    bodies = messages("/aws", bucket)
    for body in bodies:
        (record,) = S3Model.model_validate(body).Records
        assert list(body) == ["Records"] and str(record.requestParameters.sourceIPAddress) == "127.0.0.1/32", body
        assert set(body["Records"][0]["s3"]["object"]) <= {"key", "size", "eTag", "versionId", "sequencer"}, body
    if not named_too:
        names = sorted(f"s3:{body['Records'][0]['eventName']}" for body in bodies)
        assert names == sorted(name for name, _, _ in there), names


def markers(bucket):
    """MinIO stacks no delete markers, and announces their removal as their creation."""
    notify(ours, bucket, single=USUAL)
    ours.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    file = {"Bucket": bucket, "Key": "file"}
    first, version = ours.delete_object(**file)["VersionId"], ours.put_object(**file)["VersionId"]
    lower, upper = (ours.delete_object(**file)["VersionId"] for _ in range(2))
    for marker in (first, upper, lower):
        ours.delete_object(**file, VersionId=marker)
    ours.put_object(Bucket=bucket, Key=END)
    made, removed = "s3:ObjectRemoved:DeleteMarkerCreated", "s3:ObjectRemoved:Delete"
    wanted = [(made, first), ("s3:ObjectCreated:Put", version), (made, lower), (made, upper)]
    found = named("/single", bucket)
    assert found == wanted + [(removed, marker) for marker in (first, upper, lower)], found


def rules(bucket):
    every_name = ours.meta.service_model.shape_for("Event").enum
    notify(ours, bucket, single=["s3:ObjectCreated:Put"], aws=every_name)
    operations.post_form(ours, http, bucket, "form")
    ours.put_object_acl(Bucket=bucket, Key="form", ACL="private")
    dfsctl(f"mv dfs://{bucket}/form dfs://{bucket}/moved")
    # The gateway reads and writes the content of such copies.
    for rewriting in ({"ChecksumAlgorithm": "SHA256"}, {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}):
        ours.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/moved", **rewriting)
    request_id = ours.put_object(Bucket=bucket, Key=END)["ResponseMetadata"]["RequestId"]
    assert named("/single", bucket) == []
    records = [S3Model.model_validate(body).Records[0] for body in messages("/aws", bucket)]
    wanted = ["Created:Post", "Acl:Put", "Removed:Delete", *["Created:Copy"] * 3, "Created:Put"]
    assert [record.eventName for record in records] == [f"Object{name}" for name in wanted], records
    assert records[-1].responseElements.x_amz_request_id == request_id


def late(bucket):
    """The version is purged before its event is sent."""
    notify(ours, bucket, single=USUAL)
    receiver.status = 500
    try:
        ours.put_object(Bucket=bucket, Key="first")
        ours.put_object(Bucket=bucket, Key="gone", Body=b"x" * 200_000, **operations.DESCRIBED)
        dfsctl(f"rm --purge --force dfs://{bucket}/gone")
        ours.put_object(Bucket=bucket, Key=END)
    finally:
        receiver.status = 200
    file = messages("/single", bucket)[1]["Records"][0]["s3"]["object"]
    assert (file["contentType"], file["userMetadata"]["X-Amz-Meta-Colour"]) == ("image/png", "red"), file


def backlog(bucket):
    """Its metadata is more than a page of the feed takes."""
    notify(ours, bucket, batched=USUAL)
    keys, metadata = [f"{number:03}" for number in range(100)], {"long": "x" * 1900}
    receiver.status = 500
    try:
        for key in keys:
            ours.put_object(Bucket=bucket, Key=key, Metadata=metadata)
    finally:
        receiver.status = 200
    until("the backlog", lambda: len(receiver.events(bucket)) >= len(keys))
    assert [key for _, key in receiver.events(bucket)] == keys
    assert max(len(one.body["Records"]) for one in receiver.deliveries) < 70


def lifecycle(bucket):
    notify(ours, bucket, aws=["s3:LifecycleExpiration:*"])
    ours.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    old, new = (ours.put_object(Bucket=bucket, Key="file")["VersionId"] for _ in range(2))
    expiry = [{"Expiration": {"Days": 1}}, {"NoncurrentVersionExpiration": {"NoncurrentDays": 1}}]
    expiry = [rule | {"ID": str(number), "Status": "Enabled", "Filter": {}} for number, rule in enumerate(expiry)]
    ours.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": expiry})

    def expired():
        bodies = (one.body for one in list(receiver.deliveries) if one.path == "/aws")
        records = (S3Model.model_validate(body).Records[0] for body in bodies)
        found = {(one.eventName, one.s3.object.versionId) for one in records if one.s3.bucket.name == bucket}
        return found if len(found) >= 4 else None

    found = until("the expiry of both versions and their delete marker", expired)
    (marker,) = (version for name, version in found if name == "LifecycleExpiration:DeleteMarkerCreated")
    deleted = {version for name, version in found if name == "LifecycleExpiration:Delete"}
    assert deleted == {old, new, marker}, found


def listen(bucket):
    """The bucket has no rules. Who may only list gets no metadata, and only a manager the writer's address."""
    ours.create_bucket(Bucket=bucket)
    ours.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for user in ("reader", "lister"):
        add_user(user)
    dfsctl(f"bucket share {bucket} reader --read")
    statement = {"Effect": "Allow", "Action": "s3:ListBucket", "Resource": f"arn:aws:s3:::{bucket}"}
    statement["Principal"] = {"AWS": "arn:aws:iam:::user/lister"}
    ours.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    streams = [listener(bucket, file) for file in (DATA_DIR / "s3.env", "reader.env", "lister.env")]
    operations.post_form(ours, http, bucket, "form")
    ours.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/form", ChecksumAlgorithm="SHA256")
    old, _ = (ours.put_object(Bucket=bucket, Key="file")["VersionId"] for _ in range(2))
    ours.delete_object(Bucket=bucket, Key="file", VersionId=old)
    ours.put_object(Bucket=bucket, Key=END)
    created = [f"s3:ObjectCreated:{name}" for name in ("Post", "Copy", "Put", "Put")]
    wanted = [
        ([*created, "s3:ObjectRemoved:Delete"], "text/html", "127.0.0.1"),
        (created, "text/html", ""),
        (created, None, ""),
    ]
    for stream, seen in zip(streams, wanted, strict=True):
        records = list(itertools.takewhile(lambda record: record["s3"]["object"]["key"] != END, stream))
        names, form = [record["eventName"] for record in records], records[0]
        assert (names, form["s3"]["object"].get("contentType"), form["source"]["host"]) == seen, records


def listener(bucket, key_file):
    """The records of MinIO's listen API, from now on."""
    variables, address = read_variables(key_file), ADDRESSES["g1"]["s3"]
    pair = botocore.credentials.Credentials(variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"])
    target = f"/{bucket}?{urllib.parse.urlencode([('events', name) for name in USUAL])}"
    request = botocore.awsrequest.AWSRequest("GET", f"https://{address}{target}")
    botocore.auth.S3SigV4Auth(pair, "s3", "us-east-1").add_auth(request)
    response = get(address, target, None, request.headers)
    assert response.status == 200, response.read()
    return (record for line in response for record in json.loads(line)["Records"])


ONLY_HERE = (markers, rules, late, backlog, lifecycle, listen)
CASES = dict.fromkeys(operations.CASES, compare) | {case.__name__: case for case in ONLY_HERE}
failed = []
for name in sys.argv[1:] or os.environ.get("CASES", "").split() or CASES:
    try:
        CASES[name](name)
    except Exception:
        failed.append(name)
        print(f"--- {name}\n{traceback.format_exc()}", file=sys.stderr)
sys.exit(f"failed with seed {SEED}: {failed}" if failed else 0)
