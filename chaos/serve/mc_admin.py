"""The scenario serve-mc-admin: the set-up container of a compose file for MinIO meets `dfsctl serve`."""

import http.client
import json
import os
import shlex
import socket
import threading
from contextlib import closing, contextmanager
from pathlib import Path

import boto3
import yaml
from access import PORTS, serving
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from helpers import checked, dfsctl, dfsctl_json, until

COMPOSE = yaml.safe_load(Path(__file__).with_name("compose-for-minio.yaml").read_text())["services"]
VARIABLES = COMPOSE["minio"]["environment"]
ROOT = VARIABLES["MINIO_ROOT_USER"], VARIABLES["MINIO_ROOT_PASSWORD"]
APP, READER = ("Shop-App", "secret-of-the-app"), ("shop-reader", "secret-of-the-reader")
ADDRESS = f"127.0.0.1:{PORTS['s3']}"
ENVIRONMENT = {"PATH": f"{Path(os.environ['MC']).parent}:/usr/bin:/bin", "HOME": os.getcwd(), "MC_UPDATE": "off"}


def mc(line, code=0, key=ROOT, address=ADDRESS):
    """What the command has printed. Its alias is `dfs`."""
    variables = ENVIRONMENT | {"MC_HOST_dfs": f"http://{':'.join(key)}@{address}"}
    done = checked("mc", *shlex.split(line), code=code, env=variables, text=True, timeout=60)
    return done.stdout + done.stderr


def client(key, service="s3"):
    options = {"endpoint_url": f"http://{ADDRESS}", "config": Config(retries={"total_max_attempts": 1})}
    return boto3.Session(*key, region_name="us-east-1").client(service, **options)


def rights(key):
    s3 = client(key)
    calls = {
        "put": lambda: s3.put_object(Bucket="uploads", Key="b", Body=b"b"),
        "get": lambda: s3.get_object(Bucket="uploads", Key="a"),
        "list": lambda: s3.list_objects_v2(Bucket="uploads"),
        "delete": lambda: s3.delete_object(Bucket="uploads", Key="b"),
        "other bucket": lambda: s3.get_object(Bucket="private", Key="a"),
        "settings": lambda: s3.delete_bucket_policy(Bucket="uploads"),
        "create": lambda: (s3.create_bucket(Bucket="new"), client(ROOT).delete_bucket(Bucket="new")),
    }
    allowed = set()
    for name, call in calls.items():
        try:
            call()
            allowed.add(name)
        except ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, (name, error)
    return allowed


def send(method, path, body=b"", headers=None):
    with closing(http.client.HTTPConnection(ADDRESS, timeout=60)) as connection:
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        return response.status, response.read()


def policy(file, *statements):
    Path(file).write_text(json.dumps({"Version": "2012-10-17", "Statement": statements}))


@contextmanager
def recording():
    """A proxy for one connection. Yields its address and the bytes that the client has sent."""
    sent = bytearray()

    def copy(source, target, kept):
        while data := source.recv(65536):
            kept += data
            target.sendall(data)

    def serve():
        with listener.accept()[0] as near, socket.create_connection(("127.0.0.1", PORTS["s3"])) as far:
            back = threading.Thread(target=copy, args=(far, near, bytearray()))
            back.start()
            copy(near, far, sent)
            far.shutdown(socket.SHUT_RDWR)
            back.join()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}", sent


def recorded(line, code=0):
    with recording() as (address, sent):
        mc(line, code, address=address)
    return bytes(sent)


def replay(request):
    with socket.create_connection(("127.0.0.1", PORTS["s3"])) as connection:
        connection.sendall(request)
        response = http.client.HTTPResponse(connection)
        response.begin()
        return response.status


def the_set_up_runs_twice():
    script = COMPOSE["setup"]["command"][0].replace("$$", "$").replace("minio:9000", ADDRESS)
    for _ in range(2):
        checked(*COMPOSE["setup"]["entrypoint"], script, env=ENVIRONMENT | COMPOSE["setup"]["environment"], timeout=60)
    mc("mb dfs/private")
    for bucket in ("uploads", "private", "assets"):
        client(ROOT).put_object(Bucket=bucket, Key="a", Body=b"a")
    assert rights(APP) == {"put", "get", "list", "delete"}
    assert rights(READER) == {"get"}
    assert [send("GET", path)[0] for path in ("/assets/a", "/uploads/a", "/minio/health/live")] == [200, 403, 200]
    assert dfsctl("user ls").stdout.count("shop-app") == 1
    log = dfsctl("audit tail -n 1000").stdout
    assert all(name in log for name in ("CreatePrincipal", "PutIamPolicy", "AttachIamPolicy", "CreateS3KeyWithPolicy"))


def it_shows_what_it_has_made():
    users = [json.loads(line) for line in mc("--json admin user list dfs").splitlines()]
    assert [(user["accessKey"], user["policyName"]) for user in users] == [(APP[0], "shop")]
    assert {"shop", "readwrite"} <= set(mc("admin policy list dfs").split())
    assert "arn:aws:s3:::uploads/*" in mc("admin policy info dfs shop")
    account = json.loads(mc(f"--json admin user svcacct info dfs {READER[0]}"))
    assert (account["parentUser"], account["name"]) == (APP[0], "reader")
    assert "s3:GetObject" in mc(f"admin user svcacct info dfs {READER[0]} --policy")
    assert "already taken" in mc(f"admin user svcacct add dfs {APP[0]} --access-key {READER[0]}", code=1)
    for line in ("user info dfs nobody", "policy info dfs none", f"user svcacct info dfs {APP[0]}"):
        assert "does not exist" in mc(f"admin {line}", code=1)


def only_the_root_key_may_call():
    made = json.loads(mc(f"--json admin user svcacct add dfs {ROOT[0]} --expiry 2099-01-01"))
    of_root = made["accessKey"], made["secretKey"]
    assert "other bucket" in rights(of_root)
    session = client(ROOT, "sts").assume_role(RoleArn="arn:aws:iam::0:role/any", RoleSessionName="any")["Credentials"]
    for key in (APP, of_root, [session[part] for part in ("AccessKeyId", "SecretAccessKey", "SessionToken")]):
        assert "only the root key" in mc("admin user add dfs other secret-of-other", code=1, key=key)
    assert "signature" in mc("admin user list dfs", code=1, key=(ROOT[0], "another-secret"))
    assert "other" not in dfsctl("user ls").stdout


def the_rest_names_dfsctl():
    assert "dfsctl" in mc("admin group list dfs", code=1)
    agent = {"User-Agent": "madmin-go/4"}
    for path, status in (("v4/info", 426), ("v3/info", 501), ("v3/list-users", 403)):
        assert send("GET", f"/minio/admin/{path}", headers=agent)[0] == status, path


def a_body_must_be_signed_and_short():
    def status(signed, sent, **settings):
        path = "/minio/admin/v3/add-canned-policy?name=by-hand"
        request = AWSRequest("PUT", f"http://{ADDRESS}{path}", data=signed)
        request.context["client_config"] = Config(s3=settings)
        S3SigV4Auth(Credentials(*ROOT), "s3", "").add_auth(request)
        return send("PUT", path, sent, dict(request.headers))[0]

    document = Path("app.json").read_bytes()
    assert status(document, document.replace(b"uploads", b"private")) == 403
    assert status(document, document, payload_signing_enabled=False) == 403
    assert status(document + b" " * 33_000, document + b" " * 33_000) == 400
    mc("admin policy info dfs by-hand", code=1)
    assert status(document, document) == 200


def documents_arrive_whole_or_not_at_all():
    allow = {"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::private/*"]}
    policy("dated.json", allow | {"Condition": {"DateLessThan": {"aws:CurrentTime": "2099-01-01T00:00:00Z"}}})
    mc("admin policy create dfs dated dated.json", code=1)
    mc(f"admin policy attach dfs readonly dated --user {APP[0]}", code=1)
    assert "other bucket" not in rights(APP)
    # More than one fragment of a sealed body, in both directions.
    policy("long.json", allow | {"Resource": [f"arn:aws:s3:::uploads/{'x' * 200}{n}" for n in range(80)]})
    mc(f"admin user svcacct add dfs {APP[0]} --access-key long --policy long.json")
    assert "x79" in mc("admin user svcacct info dfs long --policy")


def a_replayed_request_changes_nothing():
    attach, detach = (f"admin policy {verb} dfs readwrite --user {APP[0]}" for verb in ("attach", "detach"))
    early = recorded("admin policy attach dfs readwrite --user late", code=1)
    requests = [early, recorded(attach), recorded(attach), recorded(f"admin user add dfs {' '.join(APP)}")]
    assert {"other bucket", "create"} <= rights(APP)
    renewed = APP[0], "second-secret-of-the-app"
    for line in (detach, detach, f"admin user add dfs {' '.join(renewed)}", "admin user add dfs late secret-of-late"):
        mc(line)
    assert [replay(request) for request in requests] == [429] * 4
    assert rights(renewed) == {"put", "get", "list", "delete"}
    assert rights(APP) == rights(("late", "secret-of-late")) == set()
    # These have equal signatures if they fall into one second.
    for file in ("app", "reader", "app"):
        mc(f"admin policy create dfs shop {file}.json")
    assert "put" in rights(renewed)


def it_takes_over_nothing():
    dfsctl("user add bob")
    dfsctl("group add staff")
    dfsctl("group join staff bob")
    key = dfsctl_json("s3key create own --user bob --env")["access_key"]
    for name in (ROOT[0], READER[0], key):
        mc(f"admin user add dfs {name} secret-of-nobody", code=1)
    for line in ("user remove dfs bob", "policy attach dfs shop --user bob", "policy attach dfs shop --group staff"):
        mc(f"admin {line}", code=1)
    mc("admin user add dfs bob secret-of-bob")
    dfsctl("group add shop")
    dfsctl("group join shop bob-2")
    mc("admin policy attach dfs shop --group Shop")
    assert "put" in rights(("bob", "secret-of-bob"))
    assert json.loads(mc("--json admin user info dfs bob"))["memberOf"] == [{"name": "shop", "policies": ["shop"]}]
    mc("admin user remove dfs bob")
    assert rights(("bob", "secret-of-bob")) == set()
    assert "was once" in mc("admin user add dfs bob secret-of-bob", code=1)
    users = dfsctl("user ls").stdout
    assert "bob" in users and "bob-2" not in users


with serving("--plain-http", **VARIABLES):
    until("the health path", lambda: send("GET", "/minio/health/ready")[0] == 200)
    for case in (
        the_set_up_runs_twice,
        it_shows_what_it_has_made,
        only_the_root_key_may_call,
        the_rest_names_dfsctl,
        a_body_must_be_signed_and_short,
        documents_arrive_whole_or_not_at_all,
        a_replayed_request_changes_nothing,
        it_takes_over_nothing,
    ):
        case()
        print(f"ok: {case.__name__}", flush=True)
