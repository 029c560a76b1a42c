"""The scenario serve-like-minio: variables, headers and commands that were written for MinIO meet `dfsctl serve`."""

import http.client
import json
import os
import re
from contextlib import closing
from pathlib import Path

from access import LOG, PORTS, S3_ENV, serving
from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from helpers import checked
from s3_helpers import connect

ROOT = Credentials("ann", "seven-ripe-quinces")
ADDRESS, APP = f"127.0.0.1:{PORTS['s3']}", "https://app.test"
VARIABLES = {
    "MINIO_ROOT_USER": ROOT.access_key,
    "MINIO_ROOT_PASSWORD": ROOT.secret_key,
    "MINIO_DOMAIN": "other.test, s3.test",
    "MINIO_API_CORS_ALLOW_ORIGIN": f"https://*.shop.test,{APP}",
    "MINIO_KMS_SECRET_KEY": "never-printed",
    "MINIO_BROWSER": "off",
    "DFS_BUCKETS": "photos,logs",
}


def send(method, path, headers=None, body=b"", host=ADDRESS, signer=None, port="s3"):
    """Signs with an empty region. The response has its `body`."""
    request = AWSRequest(method, f"http://{host}{path}", {"Host": host, **(headers or {})}, body)
    if method != "OPTIONS":
        (signer or S3SigV4Auth(ROOT, "s3", "")).add_auth(request)
    with closing(http.client.HTTPConnection("127.0.0.1", PORTS[port], timeout=60)) as connection:
        connection.request(method, path, body, dict(request.headers))
        response = connection.getresponse()
        response.body = response.read()
        return response


def expect(status, *arguments, **options):
    response = send(*arguments, **options)
    assert response.status == status, (arguments, response.status, response.body)
    return response


def keys(bucket):
    return [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


def mc(*words, code):
    variables = {"MC_HOST_dfs": f"http://{ROOT.access_key}:{ROOT.secret_key}@{ADDRESS}", "MC_UPDATE": "off"}
    return checked(os.environ["MC"], "--config-dir=mc", *words, code=code, env=variables | {"HOME": str(Path.cwd())})


def unused_variables_are_named():
    log = LOG.read_text()
    line = next(line for line in log.splitlines() if "no effect" in line)
    assert re.findall(r"MINIO_\w+", line) == ["MINIO_KMS_SECRET_KEY"]
    assert "never-printed" not in log


def the_domain_names_the_bucket():
    expect(200, "PUT", "/logs/x", body=b"x", host="photos.s3.test")
    assert (keys("photos"), keys("logs")) == (["logs/x"], [])


def origins_hold_until_a_bucket_has_rules():
    def asks(origin):
        return {"Origin": origin, "Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "x-a"}

    for origin in [APP, "https://eu.shop.test"]:
        assert expect(200, "OPTIONS", "/photos/a", asks(origin)).headers["access-control-allow-origin"] == origin
    expect(403, "OPTIONS", "/photos/a", asks("https://app.test.other.test"))
    assert "ETag" in expect(200, "GET", "/photos/logs/x", {"Origin": APP}).headers["access-control-expose-headers"]
    assert "access-control-allow-origin" not in send("OPTIONS", "/files/photos/a", asks(APP), port="web").headers
    rule = {"AllowedOrigins": ["https://only.test"], "AllowedMethods": ["PUT"]}
    s3.put_bucket_cors(Bucket="photos", CORSConfiguration={"CORSRules": [rule]})
    expect(403, "OPTIONS", "/photos/a", asks(APP))


def empty_values_are_absent():
    empty = {"x-amz-acl": "", "x-amz-storage-class": ""}
    expect(200, "PUT", "/blank", empty)
    expect(200, "PUT", "/blank/a", empty, b"first")
    expect(200, "POST", "/blank/parts?uploads", empty)
    expect(200, "PUT", "/blank/copy", empty | {"x-amz-copy-source": "blank/a"})
    expect(200, "PUT", "/blank/b", {"x-amz-storage-class": "REDUCED_REDUNDANCY"}, b"b")
    assert [grant["Permission"] for grant in s3.get_object_acl(Bucket="blank", Key="a")["Grants"]] == ["FULL_CONTROL"]
    expect(412, "PUT", "/blank/a", {"If-Match": ""}, b"second")
    expect(200, "HEAD", "/blank/a", {"If-Match": ""})
    assert expect(200, "GET", "/blank/a", {"If-Match": ""}).body == b"first"


def an_empty_acl_hides_no_other_from_the_gateway():
    """The policy saw `private`, while the gateway saw no ACL in the request and took the one in its body."""
    condition = {"StringNotEquals": {"s3:x-amz-acl": "private"}}
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObjectAcl", "Condition": condition}
    s3.put_bucket_policy(Bucket="blank", Policy=json.dumps({"Statement": deny | {"Resource": "arn:aws:s3:::blank/*"}}))
    owner = s3.get_bucket_acl(Bucket="blank")["Owner"]["ID"]
    public = f"""<AccessControlPolicy><Owner><ID>{owner}</ID></Owner><AccessControlList><Grant>
        <Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="Group">
        <URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee><Permission>READ</Permission>
        </Grant></AccessControlList></AccessControlPolicy>""".encode()
    expect(403, "PUT", "/blank/a?acl", {"x-amz-acl": ""}, public)
    expect(400, "PUT", "/blank/a?acl&x-amz-acl=private", {"x-amz-acl": ""}, public)
    expect(400, "PUT", "/blank/a?acl&x-amz-acl=&x-amz-acl=private", {}, public)
    assert len(s3.get_object_acl(Bucket="blank", Key="a")["Grants"]) == 1


def a_role_is_assumed_without_a_region():
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    body = b"Action=AssumeRole&DurationSeconds=3600&Version=2011-06-15"
    assert b"<SessionToken>" in expect(200, "POST", "/", form, body, signer=SigV4Auth(ROOT, "sts", "")).body


def minios_own_operations_are_refused():
    expect(501, "PUT", "/logs/all.tar", {"X-Amz-Meta-Snowball-Auto-Extract": "true"}, b"an archive")
    assert keys("logs") == []
    refused = mc("rm", "--force", "--purge", "dfs/photos/logs/x", code=1)
    assert b"--recursive --versions" in refused.stderr, refused
    assert keys("photos") == ["logs/x"]
    mc("rm", "--force", "--recursive", "--versions", "dfs/photos/logs", code=0)
    assert keys("photos") == []
    mc("rb", "--force", "dfs/blank", code=0)


with serving("--plain-http", "--listen=127.0.0.1", **VARIABLES):
    s3 = connect(S3_ENV, f"http://{ADDRESS}")
    for case in [
        unused_variables_are_named,
        the_domain_names_the_bucket,
        origins_hold_until_a_bucket_has_rules,
        empty_values_are_absent,
        an_empty_acl_hides_no_other_from_the_gateway,
        a_role_is_assumed_without_a_region,
        minios_own_operations_are_refused,
    ]:
        print(" ", case.__name__.replace("_", " "))
        case()
