"""The scenario serve-console-address: a policy's condition on the address sees that of the browser."""

import http.client
import io
import json
import secrets
import zipfile
from contextlib import closing
from pathlib import Path

from access import PORTS, S3_ENV, serving
from helpers import dfsctl
from s3_helpers import connect

# The gateway itself calls from 127.0.0.1.
OFFICE, ELSEWHERE = "127.0.0.3", "127.0.0.4"
PASSWORD = "three ripe quinces"


def send(source, method, path, body=None, headers=None):
    address = f"localhost:{PORTS['console']}"
    own = {"host": address, "origin": f"http://{address}", "x-dfs-console": "1", "sec-fetch-site": "same-origin"}
    with closing(http.client.HTTPConnection("127.0.0.1", PORTS["console"], 60, (source, 0))) as connection:
        connection.request(method, path, body, own | (headers or {}))
        response = connection.getresponse()
        response.body = response.read()
        return response


def log_in():
    response = send(OFFICE, "POST", "/session/password", json.dumps({"user": "bob", "password": PASSWORD}))
    assert response.status == 200, response.body
    return "; ".join(cookie.partition(";")[0] for cookie in response.headers.get_all("set-cookie"))


def allowed(source, **headers):
    def works(method, path, body=None, check=lambda _: True):
        response = send(source, method, path, body, headers | {"cookie": cookies})
        assert response.status in (200, 201, 403, 404), (path, response.status, response.body)
        return response.status < 300 and check(response.body)

    def has_file(archive):
        return any(name.endswith("/a") for name in zipfile.ZipFile(io.BytesIO(archive)).namelist())

    results = {
        "list": works("POST", "/api/List", json.dumps({"bucket": "photos"})),
        "download": works("GET", "/content?path=/photos/2026/a"),
        "zip": works("GET", "/zip?path=/photos/2026/", check=has_file),
        "upload": works("PUT", f"/content?path=/photos/{secrets.token_hex(8)}&if_version=0", b"b" * 50_000),
    }
    return {name for name, result in results.items() if result}


def deny(operator, address):
    statement = {"Effect": "Deny", "Principal": "*", "Resource": ["arn:aws:s3:::photos", "arn:aws:s3:::photos/*"]}
    statement |= {"Action": ["s3:GetObject", "s3:PutObject", "s3:ListBucket"]}
    statement |= {"Condition": {operator: {"aws:SourceIp": f"{address}/32"}}}
    s3.put_bucket_policy(Bucket="photos", Policy=json.dumps({"Statement": [statement]}))


with serving("--plain-http", DFS_BUCKETS="photos"):
    s3 = connect(S3_ENV)
    s3.put_object(Bucket="photos", Key="2026/a", Body=b"a")
    Path("password").write_text(PASSWORD)
    dfsctl("user add bob")
    dfsctl("user password bob --password-file password")
    dfsctl("bucket share photos bob --write")
    cookies = log_in()
    everything = {"list", "download", "zip", "upload"}
    assert allowed(ELSEWHERE) == everything

    deny("NotIpAddress", OFFICE)
    assert allowed(OFFICE) == everything
    assert allowed(ELSEWHERE) == set()
    assert allowed(ELSEWHERE, **{"dfs-caller-address": OFFICE, "x-forwarded-for": OFFICE}) == set()
    deny("NotIpAddress", "127.0.0.1")
    assert allowed(OFFICE) == set()
    print("ok: only the allowed address uses the console")
