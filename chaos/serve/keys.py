"""The scenario serve-keys: one folder is served again and again, with other variables and options."""

import json
import signal
import ssl
import urllib.error
import urllib.request
from pathlib import Path

from access import DISK, LOG, PORTS, S3_ENV, SERVE, environment, self_signed, serving
from botocore.exceptions import ClientError, SSLError
from helpers import checked, dfsctl, dfsctl_json, until
from s3_helpers import connect, read_variables

MINIO = {"MINIO_ROOT_USER": "Ann+nas@Example.com", "MINIO_ROOT_PASSWORD": "p$ 'ä/#\""}


class Holder:
    """Has the pair that is in s3.env now, and has logged into the console with it."""

    def __init__(self):
        variables = read_variables(S3_ENV)
        self.pair = variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"]
        self.s3 = connect(S3_ENV)
        self.tls = ssl.create_default_context(cafile=variables["AWS_CA_BUNDLE"])
        self.session = urllib.request.HTTPCookieProcessor()
        assert self.logs_in(self.pair[0], self.session)

    def post(self, path, form, *cookies):
        origin = f"https://localhost:{PORTS['console']}"
        headers = {"origin": origin, "x-dfs-console": "1"}
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self.tls), *cookies
        request = urllib.request.Request(origin + path, json.dumps(form).encode(), headers)
        try:
            urllib.request.build_opener(*handlers).open(request).close()
        except urllib.error.HTTPError as error:
            assert error.code == 401, error.read()
            return False
        return True

    def logs_in(self, name, *cookies):
        return self.post("/session/password", {"user": name, "password": self.pair[1]}, *cookies)

    def reads(self):
        try:
            return self.s3.get_object(Bucket="photos", Key="a")["Body"].read() == b"kept"
        except ClientError as error:
            assert error.response["Error"]["Code"] in ("InvalidAccessKeyId", "SignatureDoesNotMatch"), error
            return False

    def ways_in(self):
        session = self.post("/api/WhoAmI", {}, self.session)
        ways = {"s3": self.reads(), "login": self.logs_in(self.pair[0]), "session": session}
        return {way for way, works in ways.items() if works}


ALL = {"s3", "login", "session"}

print("  wrong variables are named before the folder is touched")
for variables, name in [
    ({"MINIO_ROOT_USER": "ann"}, "MINIO_ROOT_PASSWORD"),
    (MINIO | {"MINIO_ROOT_PASSWORD": "1234567"}, "MINIO_ROOT_PASSWORD"),
    ({"DFS_ROOT_USER": "ann", "DFS_ROOT_PASSWORD_FILE": str(DISK / "absent")}, "DFS_ROOT_PASSWORD_FILE"),
    ({"DFS_BUCKETS": "My_Photos"}, "DFS_BUCKETS"),
]:
    assert name in checked(*SERVE, code=2, env=environment(variables), text=True, timeout=60).stderr
    assert not DISK.exists()

print("  without variables a pair is generated")
with serving(DFS_BUCKETS="photos, backups", DFS_ROOT_USER="", DFS_SERVE_PLAIN_HTTP="", DFS_SERVE_CERTIFICATE=""):
    generated = Holder()
    reference = (Path(__file__).parents[2] / "docs/reference/dfsctl.md").read_text()
    greeting = next(json.loads(line) for line in LOG.read_text().splitlines() if '"s3_url"' in line)
    assert set(greeting) == set(reference.split("| `serve` | ")[1].split(";")[0].split())
    assert str(S3_ENV) in LOG.read_text() and generated.pair[1] not in LOG.read_text()
    assert S3_ENV.stat().st_mode & 0o077 == 0
    assert [bucket["Name"] for bucket in generated.s3.list_buckets()["Buckets"]] == ["backups", "photos"]
    generated.s3.put_object(Bucket="photos", Key="a", Body=b"kept")
    assert generated.ways_in() == ALL
    no_findings = {"ok": True, "problems": [], "warnings": []}
    until("no finding on one disk", lambda: dfsctl_json("cluster check", code=None) == no_findings)
    dfsctl("s3key create app")

print("  MinIO's pair replaces it, with a warning")
with serving("--allow-weak-password", **MINIO):
    first = Holder()
    assert first.pair == tuple(MINIO.values()) and "easy to guess" in LOG.read_text()
    assert (first.ways_in(), generated.ways_in()) == (ALL, set())
    before = dfsctl_json("s3key ls"), S3_ENV.read_text()

print("  the same pair from files, or none, changes nothing, even if s3.env is lost")
for name, value in MINIO.items():
    Path(name).write_bytes(f"\ufeff{value}\r\n".encode())
for variables in [{f"{name}_FILE": name for name in MINIO}, {}]:
    S3_ENV.unlink()
    with serving("--allow-weak-password", DFS_BUCKETS="photos", **variables):
        assert first.ways_in() == ALL and (dfsctl_json("s3key ls"), S3_ENV.read_text()) == before

print("  another secret takes effect, and the former one does not return")
SECOND = MINIO | {"MINIO_ROOT_PASSWORD": "seven ripe quinces"}
with serving(DFS_ROOT_USER=first.pair[0], DFS_ROOT_PASSWORD=SECOND["MINIO_ROOT_PASSWORD"], **MINIO):
    second = Holder()
    assert (second.ways_in(), first.ways_in()) == (ALL, set()) and "easy to guess" not in LOG.read_text()
with serving(DFS_SERVE_ALLOW_WEAK_PASSWORD="true", **MINIO):
    assert (first.ways_in(), second.ways_in()) == (set(), ALL) and "revoked or replaced" in LOG.read_text()
    connect("app.s3.env").head_object(Bucket="photos", Key="a")

    print("  a revoked pair opens nothing")
    revoked = Holder()
    dfsctl("s3key revoke", "root key")
    assert not revoked.ways_in() and not revoked.logs_in("admin")

print("  and no start brings it back, also under another name or after another pair")
with serving(**SECOND):
    assert not revoked.ways_in() and not revoked.logs_in("admin") and "was revoked" in LOG.read_text()
    connect("app.s3.env").head_object(Bucket="photos", Key="a")
with serving(**MINIO | {"MINIO_ROOT_PASSWORD": "eight sour cherries"}):
    renewed = Holder()
    assert (renewed.ways_in(), revoked.ways_in()) == (ALL, set())
with serving(**SECOND | {"MINIO_ROOT_USER": "another"}):
    assert renewed.ways_in() == ALL and not revoked.logs_in("admin") and "was revoked" in LOG.read_text()
    dfsctl("s3key revoke", "root key")

print("  one's own certificate is served, and renewed at SIGHUP")
certificate = "my certs/public.crt", "my certs/private.key", "localhost"
self_signed(*certificate)
with serving("--certificate", "my certs/") as serve:
    assert Path(read_variables(S3_ENV)["AWS_CA_BUNDLE"]).samefile(certificate[0])
    last = Holder()
    assert last.ways_in() == ALL and last.pair != revoked.pair
    self_signed(*certificate)
    serve.send_signal(signal.SIGHUP)
    until("the new certificate", connect(S3_ENV).list_buckets, tolerated=SSLError)

    print("  no generated pair replaces a password that the administrator has chosen")
    Path("password").write_text("nine green walnuts")
    dfsctl("user password admin --password-file password")
    dfsctl("s3key revoke", "root key")
with serving():
    assert first.post("/session/password", {"user": "admin", "password": "nine green walnuts"})
