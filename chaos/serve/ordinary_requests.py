"""The scenario serve-ordinary-requests: requests that work at MinIO meet `dfsctl serve`. Arguments name cases."""

import http.client
import json
import os
import shlex
import socket
import sys
import threading
import time
import traceback
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import boto3
from access import PORTS, running, serving
from botocore import UNSIGNED
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from helpers import checked, dfsctl, dfsctl_json, until

ROOT, APP = ("ann", "seven-ripe-quinces"), "https://app.example.com"
ADDRESS, MINIO = f"127.0.0.1:{PORTS['s3']}", f"127.0.0.1:{PORTS['proxy']}"
VARIABLES = {"MINIO_ROOT_USER": ROOT[0], "MINIO_ROOT_PASSWORD": ROOT[1]}
QUIET = dict.fromkeys(["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER", "MC_UPDATE"], "off")
QUIET |= {"HOME": os.getcwd(), "GOMAXPROCS": "1"}
ARN, EVENTS = "arn:minio:sqs::hook:webhook", []


class Hook(BaseHTTPRequestHandler):
    def do_POST(self):
        records = json.loads(self.rfile.read(int(self.headers["content-length"])))["Records"]
        EVENTS.extend(record["s3"]["object"]["key"] for record in records)
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


def client(key=ROOT, address=ADDRESS, service="s3"):
    """Without a key it is anonymous."""
    config = Config(retries={"total_max_attempts": 1}, signature_version=None if key else UNSIGNED, proxies={})
    config = config.merge(Config(signature_version="s3v4")) if key and service == "s3" else config
    return boto3.client(service, "us-east-1", None, False, None, f"http://{address}", *(key or ()), config=config)


def status(call, **arguments):
    try:
        return call(**arguments)["ResponseMetadata"]["HTTPStatusCode"]
    except ClientError as error:
        return error.response["ResponseMetadata"]["HTTPStatusCode"]


def exchange(connection, method, path, headers=None, body=b"", key=ROOT):
    request = AWSRequest(method, f"http://{ADDRESS}{path}", headers or {}, body)
    if key:
        S3SigV4Auth(Credentials(*key), "s3", "us-east-1").add_auth(request)
    connection.request(method, path, body, dict(request.headers))
    response = connection.getresponse()
    response.body = response.read()
    return response


def send(*arguments, **options):
    with closing(http.client.HTTPConnection(ADDRESS, timeout=60)) as connection:
        return exchange(connection, *arguments, **options)


def post_form(bucket, fields, content):
    parts = [f'name="{name}"\r\n\r\n{value}'.encode() for name, value in fields.items()]
    parts.append(b'name="file"; filename="f"\r\n\r\n' + content)
    body = b"".join(b"--edge\r\nContent-Disposition: form-data; " + part + b"\r\n" for part in parts) + b"--edge--\r\n"
    return send("POST", f"/{bucket}", {"Content-Type": "multipart/form-data; boundary=edge"}, body, key=None).status


def mc(line, code=0):
    variables = QUIET | {"MC_HOST_dfs": f"http://{':'.join(ROOT)}@{ADDRESS}", "MC_HOST_anybody": f"http://{ADDRESS}"}
    command = [os.environ["MC"], "--config-dir=mc", "--json", *shlex.split(line)]
    return checked(*command, code=code, env=variables, text=True, timeout=60).stdout


def document(*statements):
    """Each statement is an effect, an action and a resource."""
    names = ("Effect", "Action", "Resource")
    rows = [dict(zip(names, (effect, action, f"arn:aws:s3:::{on}"), strict=True)) for effect, action, on in statements]
    return json.dumps({"Version": "2012-10-17", "Statement": rows})


def user(name, *statements):
    Path(f"{name}.json").write_text(document(*statements))
    mc(f"admin user add dfs {name} secret-of-{name}")
    mc(f"admin policy create dfs {name} {name}.json")
    mc(f"admin policy attach dfs {name} --user {name}")
    return name, f"secret-of-{name}"


def keys(bucket, server=None):
    return [entry["Key"] for entry in (server or s3).list_objects_v2(Bucket=bucket).get("Contents", [])]


def read(bucket, key):
    return s3.get_object(Bucket=bucket, Key=key)["Body"].read()


def in_parts(caller, bucket, key, content, **condition):
    upload = {"Bucket": bucket, "Key": key}
    upload["UploadId"] = caller.create_multipart_upload(**upload)["UploadId"]
    parts = [{"PartNumber": 1, "ETag": caller.upload_part(**upload, PartNumber=1, Body=content)["ETag"]}]
    return status(caller.complete_multipart_upload, **upload, MultipartUpload={"Parts": parts}, **condition)


def a_writer_creates_only_once():
    s3.create_bucket(Bucket="once")
    writer = client(user("writer", ("Allow", "s3:PutObject", "once/in/*")))
    for size in (1, 100_000, 2_000_000):
        put = {"Bucket": "once", "Key": f"in/{size}", "IfNoneMatch": "*"}
        assert [status(writer.put_object, **put, Body=byte * size) for byte in (b"a", b"b")] == [200, 412]
        assert read("once", put["Key"]) == b"a" * size
    assert [in_parts(writer, "once", "in/parts", b"a", IfNoneMatch="*") for _ in range(2)] == [200, 412]
    assert status(writer.put_object, Bucket="once", Key="outside", IfNoneMatch="*") == 403
    etag = s3.head_object(Bucket="once", Key="in/1")["ETag"]
    assert status(writer.put_object, Bucket="once", Key="in/1", IfMatch=etag) == 403


def anybody_uploads_within_the_quota():
    s3.create_bucket(Bucket="inbox")
    mc("anonymous set upload dfs/inbox/in")
    anybody, content = client(None), os.urandom(100_000)
    for key, body in (("in/short", content), ("in/long", content * 30)):
        assert status(anybody.put_object, Bucket="inbox", Key=key, Body=body) == 200
        assert read("inbox", key) == body
    assert in_parts(anybody, "inbox", "in/parts", content) == 200
    assert post_form("inbox", {"key": "in/form"}, content) == 204
    Path("mc.bin").write_bytes(content)
    mc("cp mc.bin anybody/inbox/in/short")
    assert read("inbox", "in/parts") == read("inbox", "in/form") == content
    assert status(anybody.put_object, Bucket="inbox", Key="outside", Body=content) == 403
    assert post_form("inbox", {"key": "outside"}, content) == 403
    assert status(anybody.create_multipart_upload, Bucket="inbox", Key="outside") == 403
    assert status(anybody.get_object, Bucket="inbox", Key="in/short") == 403
    assert status(anybody.list_multipart_uploads, Bucket="inbox") == 403
    for owner, wanted in ((s3, 404), (anybody, 204)):
        upload = {"Bucket": "inbox", "Key": "in/open"}
        upload["UploadId"] = owner.create_multipart_upload(**upload)["UploadId"]
        assert status(anybody.abort_multipart_upload, **upload) == wanted
    dfsctl("quota set --bucket inbox --bytes 4MiB")
    assert b"Quota" in send("PUT", "/inbox/in/more", body=content * 10, key=None).body
    assert keys("inbox") == ["in/form", "in/long", "in/parts", "in/short"]


def every_response_obeys_cors():
    s3.create_bucket(Bucket="images")
    etag = s3.put_object(Bucket="images", Key="a", Body=b"a")["ETag"]
    requests = [("GET", path, {}) for path in ("/images/a", "/images/none", "/images/%00", "/", "/No", "/absent/a")]
    requests += [("HEAD", "/images/a", {}), ("GET", "/images/a", {"If-None-Match": etag}), ("POST", "/", {})]
    requests += [("GET", "/images/a?" + "a" * 17_000, {}), ("GET", "/minio/health/live", {})]
    for method, path, headers in requests:
        for origin in (None, APP, "https://other.test"):
            got = send(method, path, headers | ({"Origin": origin} if origin else {})).headers
            assert "Origin" in got.get("vary", ""), (method, path[:20], origin)
            assert got["access-control-allow-origin"] == (APP if origin == APP else None), (method, path[:20], origin)
    for path in ("/", "/absent", "/images/%00"):
        assert send("OPTIONS", path, {"Origin": APP, "Access-Control-Request-Method": "GET"}, key=None).status == 200


def a_cors_rule_matches_or_is_refused():
    def put(origin, header):
        rule = {"AllowedOrigins": [origin], "AllowedMethods": ["PUT"], "AllowedHeaders": [header]}
        return status(s3.put_bucket_cors, Bucket="rules", CORSConfiguration={"CORSRules": [rule]})

    s3.create_bucket(Bucket="rules")
    assert put("https://App.Example.com:443", "Content-Type, Authorization") == 200
    asks = {"Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "authorization,content-type"}
    for origin, wanted in ((APP, 200), (f"{APP}:8443", 403), ("http://app.example.com", 403)):
        assert send("OPTIONS", "/rules/a", asks | {"Origin": origin}, key=None).status == wanted, origin
    assert [put("app.example.com", "*"), put(f"{APP}/*", "*"), put(APP, "Content-Type Authorization")] == [400] * 3
    assert "no browser sends" in dfsctl("bucket cors rules --set a --origin app.example.com", code=None).stderr


def no_limit_of_a_write_is_ignored():
    s3.create_bucket(Bucket="limits")
    s3.put_object(Bucket="limits", Key="a", Body=b"whole")
    for wanted, method, path, headers in [
        (400, "PUT", "b", {"x-amz-copy-source": "limits/a", "x-amz-copy-source-range": "bytes=0-1"}),
        (400, "PUT", "a", {"x-amz-copy-source-range": "bytes=0-1"}),
        (501, "PUT", "a", {"x-amz-if-match-size": "1"}),
        (501, "DELETE", "a", {"If-None-Match": "*"}),
        (501, "DELETE", "a?tagging", {"If-Match": '"other"'}),
    ]:
        assert send(method, f"/limits/{path}", headers).status == wanted, headers
    assert (keys("limits"), read("limits", "a")) == (["a"], b"whole")


def a_suffix_with_a_star_fires():
    s3.create_bucket(Bucket="stars")
    mc(f"event add dfs/stars {ARN} --event put --suffix '*.jpg'")
    mc(f"event add dfs/stars {ARN} --event put --prefix last")
    for key in ("a.txt", "a.jpg", "last"):
        s3.put_object(Bucket="stars", Key=key)
    until("the last event", lambda: "last" in EVENTS)
    assert EVENTS == ["a.jpg", "last"]


def a_repeated_rule_is_one():
    s3.create_bucket(Bucket="twice")
    for events in ("put,delete", "put,delete", "delete,put"):
        mc(f"event add -p dfs/twice {ARN} --event {events} --prefix in/")
    assert len(s3.get_bucket_notification_configuration(Bucket="twice")["QueueConfigurations"]) == 1
    mc(f"event rm dfs/twice {ARN} --event put,delete --prefix in/")
    assert "QueueConfigurations" not in s3.get_bucket_notification_configuration(Bucket="twice")


def use_slashes(server):
    """What an application sees that begins its keys with a slash."""
    seen = [server.get_object(Bucket="moved", Key=key)["Body"].read() for key in ("/up/a", "up/a", "//up//a")]
    server.put_object(Bucket="moved", Key="/up/b", Body=b"b")
    server.copy_object(Bucket="moved", Key="/up/c", CopySource="moved//up/b")
    seen += [in_parts(server, "moved", "/up/d", b"d"), keys("moved", server)]
    seen += [server.list_objects_v2(Bucket="moved", Prefix="/up/")["KeyCount"]]
    server.delete_object(Bucket="moved", Key="/up/b")
    server.delete_objects(Bucket="moved", Delete={"Objects": [{"Key": "/up/c"}, {"Key": "/up/d"}]})
    return [*seen, keys("moved", server)]


def an_imported_bucket_drops_slashes():
    command = [os.environ["MINIO"], "server", "--quiet", "--address", MINIO, "minio"]
    with running(command, env=VARIABLES | QUIET | {"MINIO_CI_CD": "on"}):
        ready = ["curl", "--silent", "--fail", "--noproxy", "*", f"http://{MINIO}/minio/health/cluster"]
        until("MinIO", lambda: checked(*ready, code=None).returncode == 0)
        minio = client(address=MINIO)
        minio.create_bucket(Bucket="moved")
        for key in ("/up/a", "/secret/a"):
            minio.put_object(Bucket="moved", Key=key, Body=b"a")
        at_minio = use_slashes(minio)
        Path("minio.env").write_text(f"AWS_ACCESS_KEY_ID={ROOT[0]}\nAWS_SECRET_ACCESS_KEY={ROOT[1]}\n")
        for command in ("import", "import finish --yes --allow-hidden"):
            dfsctl(f"{command} s3://moved dfs://moved --s3-endpoint http://{MINIO} --s3-credentials minio.env")
    assert use_slashes(s3) == at_minio, at_minio
    assert post_form("moved", s3.generate_presigned_post("moved", "/up/form")["fields"], b"form") == 204
    assert "begins with a slash" in dfsctl("put minio.env dfs://moved//up/a", code=None).stderr

    rights = [("Allow", "s3:*", "moved/*"), ("Deny", "s3:*", "moved/secret/*")]
    role = {"RoleArn": "arn:aws:iam::0:role/any", "RoleSessionName": "any", "Policy": document(*rights)}
    session = client(service="sts").assume_role(**role)["Credentials"]
    folder = dfsctl_json("s3key create folder --bucket moved --prefix up/ --env")
    for key in (
        user("limited", *rights),
        [session[part] for part in ("AccessKeyId", "SecretAccessKey", "SessionToken")],
        (folder["access_key"], folder["secret_key"]),
    ):
        caller = client(key)
        assert status(caller.get_object, Bucket="moved", Key="/up/a") == 200
        for call in (caller.get_object, caller.put_object, caller.delete_object):
            assert [status(call, Bucket="moved", Key=name) for name in ("/secret/a", "//secret//a")] == [403, 403]
        assert status(caller.copy_object, Bucket="moved", Key="up/stolen", CopySource="moved//secret/a") == 403
        status(caller.delete_objects, Bucket="moved", Delete={"Objects": [{"Key": "/secret/a"}]})
    assert (keys("moved"), read("moved", "secret/a")) == (["secret/a", "up/a", "up/form"], b"a")

    s3.create_bucket(Bucket="native")
    s3.copy_object(Bucket="native", Key="/up/a", CopySource="moved//up/a")
    assert keys("native") == ["/up/a"]


def mc_ends_what_it_has_made():
    def listed(owner):
        return sorted(json.loads(line)["accessKey"] for line in mc(f"admin user svcacct ls dfs {owner}").splitlines())

    def working():
        return [status(client(key).list_objects_v2, Bucket="shop") == 200 for key in (shop, *accounts)]

    s3.create_bucket(Bucket="shop")
    shop, accounts = user("shop", ("Allow", "s3:ListBucket", "shop")), [("one", "secret-one"), ("two", "secret-two")]
    for name, secret in accounts:
        mc(f"admin user svcacct add dfs shop --access-key {name} --secret-key {secret}")
    assert (listed("shop"), listed(ROOT[0])) == (["one", "two"], [])
    assert '"two"' in mc("admin accesskey ls dfs shop")
    mc("admin user disable dfs shop")
    assert working() == [False, False, False]
    mc("admin user enable dfs shop")
    mc("admin user svcacct rm dfs one")
    for refused in ("svcacct rm dfs one", "svcacct rm dfs shop", f"svcacct rm dfs {ROOT[0]}", f"disable dfs {ROOT[0]}"):
        mc(f"admin user {refused}", code=1)
    assert (working(), listed("shop")) == ([True, False, True], ["two"])


def only_a_slow_head_ends_a_connection_early():
    time.sleep(max(0, idle_since + 12 - time.monotonic()))
    assert exchange(idle, "GET", "/").status == 200
    assert slow.recv(1) == b""


CASES = [
    a_writer_creates_only_once,
    anybody_uploads_within_the_quota,
    every_response_obeys_cors,
    a_cors_rule_matches_or_is_refused,
    no_limit_of_a_write_is_ignored,
    a_suffix_with_a_star_fires,
    a_repeated_rule_is_one,
    an_imported_bucket_drops_slashes,
    mc_ends_what_it_has_made,
    only_a_slow_head_ends_a_connection_early,
]

hook, targets, failed = HTTPServer(("127.0.0.1", 0), Hook), Path("targets.toml").absolute(), []
threading.Thread(target=hook.serve_forever, daemon=True).start()
targets.touch(0o600)
targets.write_text(f'[hook]\nurl = "http://127.0.0.1:{hook.server_port}/"\nsecret = "{"a" * 44}"\n')
settings = {"DFS_CORS_ORIGINS": APP, "DFS_NOTIFICATION_TARGETS_FILE": str(targets)}
with serving("--plain-http", "--listen=127.0.0.1", **VARIABLES, **settings):
    s3, idle = client(), http.client.HTTPConnection(ADDRESS, timeout=60)
    assert exchange(idle, "GET", "/").status == 200
    slow, idle_since = socket.create_connection(("127.0.0.1", PORTS["s3"]), timeout=5), time.monotonic()
    slow.sendall(b"GET / HTTP/1.1\r\nhost:")
    for case in (case for case in CASES if case.__name__ in sys.argv or not sys.argv[1:]):
        try:
            case()
            print(f"ok: {case.__name__}", flush=True)
        except Exception:
            traceback.print_exc(limit=2)
            failed.append(case.__name__)
assert not failed, failed
