"""A narrowed key reaches only its folder, and learns nothing of content that it may not read. Arguments name cases."""

import json
import os
import ssl
import sys
import urllib.error
import urllib.request
from pathlib import Path

import boto3
from audience.bucket import Bucket
from audience.users import Users
from botocore.config import Config
from botocore.exceptions import ClientError
from helpers import dfsctl_json, result_of
from own_cluster import own_cluster
from s3_helpers import first_gateway, read_variables

SIZE = 300_000


def data_dir():
    return Path(os.environ["DFSCTL_CONFIG"]).parent


def cluster():
    return json.loads((data_dir() / "cluster.json").read_text())


def rest(key_file, method, path, body):
    """Returns the status and the JSON."""
    address = next(one["addresses"]["api"] for one in cluster()["processes"] if one["id"] == "m1")
    headers = {"authorization": f"Bearer {Path(key_file).read_text().strip()}", "content-type": "application/json"}
    request = urllib.request.Request(f"https://{address}{path}", json.dumps(body).encode(), headers, method=method)
    tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=cluster()["ca"]))
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(request) as response:
            return response.status, json.load(response)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def is_allowed(call, **arguments):
    try:
        call(**arguments)
    except ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error
        return False
    return True


def s3_key(users, label, limits):
    users.dfsctl("owner", f"s3key create {label} {limits}", code=0)
    return first_gateway(data_dir(), f"{label}.s3.env")


def api_key(users, label, limits):
    """Afterwards the label serves as a role."""
    users.dfsctl("owner", f"apikey create {label} {limits} --key-file {label}.key", code=0)
    Path(f"{label}.toml").write_text(Path("owner.toml").read_text().replace('"owner.key"', f'"{label}.key"'))
    return label


def new_content():
    Path("content").write_bytes(os.urandom(SIZE))


def sent(users, role, address):
    return result_of(users.dfsctl(role, f"--output json put content {address}", code=0))["sent_bytes"]


def only_chunk(address):
    return dfsctl_json("stat", address)["worst_chunk"]["chunk_id"]


def a_prefix_is_a_folder(users):
    bucket = Bucket(users, "default").name
    others = ["apple-payroll/x", "app.bak", "app"]
    for key in ["app/x", *others]:
        users.s3["owner"].put_object(Bucket=bucket, Key=key, Body=key)
    status, made = rest("owner.key", "POST", "/s3_keys", {"label": "by-rest", "prefix": "app"})
    assert status == 201, made
    pair = f"AWS_ACCESS_KEY_ID={made['key']['access_key']} AWS_SECRET_ACCESS_KEY={made['secret_key']}"
    Path("rest.env").write_text(pair)
    for s3 in [s3_key(users, "app", f"--bucket {bucket} --prefix app --write"), first_gateway(data_dir(), "rest.env")]:
        assert s3.get_object(Bucket=bucket, Key="app/x")["Body"].read() == b"app/x"
        assert s3.list_objects_v2(Bucket=bucket, Prefix="app/")["KeyCount"] == 1
        s3.put_object(Bucket=bucket, Key="app/x", Body="app/x")
        for key in others:
            for call in [s3.get_object, s3.put_object, s3.create_multipart_upload, s3.delete_object]:
                assert not is_allowed(call, Bucket=bucket, Key=key), f"{call.__name__} {key}"
            assert not is_allowed(s3.copy_object, Bucket=bucket, Key="app/y", CopySource=f"{bucket}/{key}"), key
            assert not is_allowed(s3.list_objects_v2, Bucket=bucket, Prefix=key), key
    assert "--policy" in users.dfsctl("owner", "s3key create pattern --prefix app*", code=2).stderr


def a_key_for_one_bucket_cannot_confirm_a_guess(users):
    for realm in ["private", "shared"]:
        secret, own = f"secret-{realm}", f"own-{realm}"
        for name in [secret, own]:
            users.dfsctl("owner", f"bucket create {name} --realm {realm}", code=0)
        new_content()
        assert sent(users, "owner", f"dfs://{secret}/a") >= SIZE and sent(users, "owner", f"dfs://{own}/wide") == 0
        users.dfsctl("owner", f"rm -f --purge dfs://{own}/wide", code=0)
        for label in [f"first-{realm}", f"second-{realm}"]:
            key = api_key(users, label, f"--bucket {own} --write")
            assert sent(users, key, f"dfs://{own}/{label}") >= SIZE, f"{label} has confirmed the guess"
            assert sent(users, key, f"dfs://{own}/{label}-again") == 0, f"{label} sends its own content twice"
            users.dfsctl("owner", f"get dfs://{own}/{label}-again {label}.back", code=0)
            assert Path(f"{label}.back").read_bytes() == Path("content").read_bytes()


def a_key_cannot_probe_through_an_upload_of_its_user(users):
    bucket = Bucket(users, "default")
    key = api_key(users, "joiner", f"--bucket {bucket.name} --write")
    for beginner, is_own in [(key, True), ("owner", False)]:
        status, begun = rest(f"{beginner}.key", "POST", "/init_upload", {"path": bucket.path("x"), "size": SIZE})
        assert status in (200, 201), begun
        more = {"upload_id": begun["upload_id"], "first_chunk": 0, "size": SIZE}
        status, plan = rest(f"{key}.key", "POST", "/init_upload", more)
        assert (status < 300) == is_own, f"begun by {beginner}: {status} {plan}"


def s3_keys_and_sessions_share_no_chunks_with_what_they_cannot_read(users):
    """An S3 client sees only how long a put takes, so the chunks' ids stand in."""
    bucket = Bucket(users, "default")
    new_content()
    body = Path("content").read_bytes()

    def stored_by(s3, key):
        s3.put_object(Bucket=bucket.name, Key=f"t/{key}", Body=body)
        return only_chunk(bucket.address(key))

    def policy(action):
        statement = {"Effect": "Allow", "Action": action, "Resource": f"arn:aws:s3:::{bucket.name}/t/in/*"}
        return json.dumps({"Version": "2012-10-17", "Statement": [statement]})

    owner, pair = users.s3["owner"], read_variables("owner.s3.env")
    where = {"endpoint_url": owner.meta.endpoint_url, "region_name": "us-east-1", "verify": cluster()["ca"]}
    where["config"] = Config(proxies={})
    parent = boto3.Session(pair["AWS_ACCESS_KEY_ID"], pair["AWS_SECRET_ACCESS_KEY"]).client("sts", **where)
    role = {"RoleArn": "arn:aws:iam::000000000000:role/any", "RoleSessionName": "narrow"}
    given = parent.assume_role(**role, Policy=policy("s3:*"))["Credentials"]
    session = boto3.Session(given["AccessKeyId"], given["SecretAccessKey"], given["SessionToken"]).client("s3", **where)
    Path("write-only.json").write_text(policy("s3:PutObject"))
    private = stored_by(owner, "private")
    assert stored_by(owner, "private-again") == private
    for name, s3, deduplicates in [
        ("prefix", s3_key(users, "folder", "--prefix t/in/"), True),
        ("write-only", s3_key(users, "drop", "--policy write-only.json"), False),
        ("session", session, False),
    ]:
        first = stored_by(s3, f"in/{name}")
        assert first != private, name
        assert (stored_by(s3, f"in/{name}-again") == first) == deduplicates, name
        # S3 lets another key of the user send the parts.
        upload = {"Bucket": bucket.name, "Key": f"t/in/{name}-parts"}
        for beginner in [owner, s3]:
            upload_id = beginner.create_multipart_upload(**upload)["UploadId"]
            etag = s3.upload_part(**upload, UploadId=upload_id, PartNumber=1, Body=body)["ETag"]
            part = {"PartNumber": 1, "ETag": etag}
            s3.complete_multipart_upload(**upload, UploadId=upload_id, MultipartUpload={"Parts": [part]})
            assert owner.get_object(**upload)["Body"].read() == body, name


def the_server_refuses_a_restore_to_new_readers(users):
    bucket, as_owner = Bucket(users, "default"), {"authorization": f"Bearer {users.keys['owner']}"}
    old = {}
    for key in ["p/rest", "p/http", "p/known"]:
        bucket.put("owner", key)
        old[key] = result_of(users.dfsctl("owner", "--output json stat", bucket.address(key), code=0))
        if key != "p/known":
            bucket.put("owner", key)
    assert bucket.share("owner", "p/", "viewer", "read").is_done
    bucket.put("owner", "p/known")

    def by_rest(key, consent):
        source = {"file_id": old[key]["file_id"], "version": old[key]["version"]}
        source |= {"allow_shared": True} if consent else {}
        return rest("owner.key", "POST", "/files", {"path": bucket.path(key), "source": source})[0]

    def by_http(key, consent):
        query = f"restore={old[key]['version']}" + "&allow_shared=true" * consent
        return users.request("web", "POST", f"/b{bucket.path(key)}?{query}", as_owner)[0].status

    for key, restore in [("p/rest", by_rest), ("p/http", by_http)]:
        current = users.get(f"/b{bucket.path(key)}", "viewer")
        assert restore(key, False) == 409 and users.get(f"/b{bucket.path(key)}", "viewer") == current, key
        assert restore(key, True) == 201 and users.get(f"/b{bucket.path(key)}", "viewer") != current, key
        assert restore("p/known", False) == 201, "the viewer has had this version"


CASES = {
    case.__name__: case
    for case in [
        a_prefix_is_a_folder,
        a_key_for_one_bucket_cannot_confirm_a_guess,
        a_key_cannot_probe_through_an_upload_of_its_user,
        s3_keys_and_sessions_share_no_chunks_with_what_they_cannot_read,
        the_server_refuses_a_restore_to_new_readers,
    ]
}

if __name__ == "__main__":
    failed = False
    with own_cluster(gateways=1):
        users = Users()
        for name in sys.argv[1:] or CASES:
            try:
                CASES[name](users)
                print(f"  ok      {name}")
            except (AssertionError, ClientError) as error:
                failed = True
                print(f"  FAILED  {name}: {error}")
    sys.exit(failed)
