"""Every check of a login and of STS, broken in turn by a mock provider. Each refusal must name the check."""

import functools
import hashlib
import json
import os
import signal
import ssl
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPSConnection
from pathlib import Path
from urllib.parse import parse_qsl, urlencode, urlsplit
from xml.etree import ElementTree

import boto3
import harness
import urllib3
from botocore.config import Config
from harness import ROLE, DeviceLogin, Refusal, dfsctl, output, refused, s3_client, say, spawn_dfsctl, until
from mock_provider import HANG, MockProvider, b64, jwk, new_key, present, serve

STS = 'sts_audiences = ["dfs"]'
server = serve()
main = MockProvider(
    server, "main", f'{STS}\nadmin_groups = ["root"]\ngroups.design = "designers"\nworkloads."repo:a/b" = "ci"'
)
other = MockProvider(server, "other", 'device_flow = false\nname_claim = "email"')
rotating = MockProvider(server, "rotating", STS)
untrusted = MockProvider(server, "untrusted", ca="other-ca.pem")
lying, plain, hanging = (MockProvider(server, name) for name in ("lying", "plain", "hanging"))


def paced(call, *args, **kwargs):
    """Waits out the rate limit of this address."""
    while True:
        try:
            return call(*args, **kwargs)
        except Refusal as error:
            if "too many sign-on calls" not in str(error):
                raise
            time.sleep(0.2)


begin, finish = functools.partial(paced, harness.begin), functools.partial(paced, harness.finish)


class CodeLogin:
    def __init__(self, provider=main, **options):
        self.provider, self.begun = provider, begin(provider.name, **options)
        self.query = dict(parse_qsl(urlsplit(self.begun["url"]).query))

    def callback(self, **changed):
        fields = {"code": "a+code", "state": self.query["state"], "iss": self.provider.issuer} | changed
        return f"{self.provider.redirect_uri}?{urlencode(present(fields), doseq=True)}"

    def finish(self, sub, response=None, **changed):
        changed = {"nonce": self.query["nonce"]} | changed
        self.provider.responses["token"] = response or self.provider.grant(sub, **changed)
        return finish(self.begun, self.callback())


def log_in(sub, provider=main, **changed):
    return CodeLogin(provider).finish(sub, **changed)


def by_device(sub, errors=(), flags="", **changed):
    main.responses["token"] = iter([*({"error": error} for error in errors), main.grant(sub, **changed)]).__next__
    with DeviceLogin("main", sub, flags) as login:
        return login.user()


@functools.cache
def sts():
    return boto3.client("sts", config=Config(parameter_validation=False, retries={"max_attempts": 0}))


def assume(token, **more):
    call = sts().assume_role_with_web_identity
    return call(RoleArn=ROLE, RoleSessionName="test", WebIdentityToken=token, **more)["Credentials"]


def good_tokens_begin_sessions():
    user = until(log_in, "ann")
    assert round((user["expires_unix_ms"] / 1000 - time.time()) / 3600) == 12, user
    assert dfsctl("user show ann")["usage"]["max_bytes"] == 10 << 30
    for changed in (
        dict(alg="RS256", kid="rsa"),
        dict(alg="PS256", kid="rsa"),
        dict(alg="EdDSA", kid="ed"),
        dict(kid=None, key=main.keys["ec"]),
        dict(aud=["dfs", "more"], azp="dfs"),
        dict(padding="x" * 11_500),
    ):
        assert log_in("ann", **changed)["name"] == "ann"
        assume(main.token("ann", **changed))
    until(assume, rotating.token("rita"))


def the_device_flow_keeps_its_pace_and_its_limits():
    assert by_device("dave", ["authorization_pending", "slow_down"], auth_time=time.time() - 600)["name"] == "dave"
    first, second, third = (at for at, _ in main.calls["token"][-3:])
    assert second - first >= 1 and third - second >= 6
    refused("--reauthenticate", dfsctl, "apikey create laptop --key-file dave.key", "dave")
    by_device("dave", flags="--reauthenticate", auth_time=time.time())
    assert main.calls["device_authorization"][-1][1]["max_age"] == "0"
    refused("90 days", dfsctl, "apikey create laptop --key-file dave.key --expires 91d", "dave")
    dfsctl("apikey create laptop --key-file dave.key", "dave")
    refused("access_denied", by_device, "eve", ["access_denied"])
    refused("device_flow_for_admins", by_device, "eve", groups=["staff", "root"])
    refused("device_flow", begin, "other", device=True)
    main.responses["token"] = {"error": "authorization_pending"}
    device = main.responses["device_authorization"]
    main.responses["device_authorization"] = device | {"expires_in": 1}
    until(refused, "login has expired", finish, begin("main", device=True), "")
    main.responses["device_authorization"] = device | {"verification_uri": "javascript:alert(1)"}
    refused("verification_uri", begin, "main", device=True)
    main.responses["device_authorization"] = device


def forged_tokens_prove_nobody():
    now, key = time.time(), new_key()
    for why, changed in (
        ("algorithm", dict(alg="none")),
        ("algorithm", dict(alg="HS256", kid="rsa")),
        ("algorithm", dict(alg="RS512", kid="rsa")),
        ("not signed", dict(key=other.keys["ec"])),
        ("not signed", dict(header={"kid": "rsa"})),
        ("not signed", dict(key=key, kid=None, header={"jwk": jwk(key), "jku": f"{main.issuer}/elsewhere"})),
        ("critical", dict(header={"crit": ["b64"]})),
        ("issuer", dict(iss=other.issuer)),
        ("issuer", dict(iss=f"{main.issuer}/")),
        ("issuer", dict(iss=None)),
        ("audience", dict(aud="dfs2")),
        ("audience", dict(aud=None)),
        ("expired", dict(exp=now - 600)),
        ("lacks", dict(exp=None)),
        ("lacks", dict(iat=None)),
        ("not valid yet", dict(nbf=now + 600)),
        ("not valid yet", dict(iat=1e30)),
        ("logout", dict(events={})),
        ("16 KiB", dict(padding="x" * 12_300)),
    ):
        refused(why, log_in, "eve", **changed)
        refused(why, assume, main.token("eve", **changed))
    refused("lacks", log_in, "")
    refused("azp", log_in, "eve", azp="more")
    refused("azp", log_in, "eve", aud=["dfs", "more"])
    refused("nonce", log_in, "eve", nonce=None)
    refused("nonce", log_in, "eve", nonce=CodeLogin().query["nonce"])
    refused("sts_audiences", assume, other.token("eve"))
    refused("InvalidIdentityToken", assume, "not a token")


def a_callback_belongs_to_one_login():
    login, redeemed = CodeLogin(reauthenticate=True), len(main.calls["token"])
    for why, callback in (
        ("state", CodeLogin().callback()),
        ("state", login.callback(state=None)),
        ("state", login.callback(state=[login.query["state"], "more"])),
        ("issuer", login.callback(iss=other.issuer)),
        ("issuer", login.callback(iss=None)),
        ("redirect URI", login.callback().replace(main.redirect_uri, other.redirect_uri)),
        ("the code", login.callback(code=None, id_token=main.token("eve"))),
        ("access_denied", login.callback(error="access_denied")),
    ):
        refused(why, finish, login.begun, callback)
    sealed = login.begun["sealed_login"]
    for changed in ("", sealed[:-4], sealed[:40] + sealed[40:80][::-1] + sealed[80:]):
        refused("did not begin", finish, {"sealed_login": changed}, login.callback())
    assert len(main.calls["token"]) == redeemed
    login.finish("ann")
    form = main.calls["token"][-1][1]
    assert b64(hashlib.sha256(form["code_verifier"].encode()).digest()) == login.query["code_challenge"]
    assert (form["code"], login.query["max_age"]) == ("a+code", "0")
    for target in ("https://evil.invalid", "//evil.invalid", "/\\evil.invalid", "/\t/evil.invalid", "/" + "a" * 2048):
        refused("return_to", begin, "main", return_to=target)
    refused("name one of", begin, "")


def names_and_unmapped_groups_give_no_rights():
    refused("is taken", log_in, "eve", preferred_username="Admin")
    refused("is taken", log_in, "ann", other, email="ann", email_verified=True)
    refused("no usable user name", log_in, "eve", other, email="eve@example.com")
    refused("no usable user name", log_in, "eve", preferred_username="e\x1bve")
    refused("in no group", log_in, "eve", groups=["design"])
    assert log_in("ann", preferred_username="renamed")["name"] == "ann"

    def rights(**changed):
        user = log_in("ann", **changed)
        return user["groups"], user["admin"]

    replay = main.token("ann", groups=["design", "root"])
    assert rights(groups=["design", "root"]) == (["designers"], True)
    assert rights(groups=["designers", "admin"]) == ([], False)
    assume(replay)
    assert dfsctl("user show ann")["groups"] == []
    refused("overage", rights, _claim_names={"groups": "source"})
    refused("overage", rights, hasgroups=True)
    for why, response in (("another subject", {"sub": "eve", "groups": ["root"]}), ("status 500", 500)):
        main.responses["userinfo"] = response
        refused(why, rights, groups=None)
    for response, groups in (({"groups": "design"}, ["designers"]), ({}, [])):
        main.responses["userinfo"] = {"sub": "ann"} | response
        assert rights(groups=None) == (groups, False)


def keys_rotate_and_unknown_ones_cause_few_fetches():
    withdrawn, started = rotating.token("rita"), time.monotonic()
    rotating.keys = {"next": new_key()}
    until(assume, rotating.token("rita", kid="next"))
    fetches = len(rotating.calls["jwks"])
    refused("not signed", assume, withdrawn)
    for number in range(20):
        refused("not signed", assume, rotating.token("rita", kid=str(number), key=new_key()))
    assert len(rotating.calls["jwks"]) - fetches <= (time.monotonic() - started) // 60


def a_broken_provider_blocks_only_its_new_logins():
    lying.document["issuer"] = main.issuer
    plain.document["jwks_uri"] = plain.document["jwks_uri"].replace("https", "http")
    hanging.responses["jwks"] = HANG
    for why, provider in (("another issuer", lying), ("no https", plain), ("certificate", untrusted)):
        until(refused, why, begin, provider.name)
    refused("in time", begin, "hanging")
    for why, response in (("status 307", 307), ("256 KiB", {"id_token": "x" * 300_000}), ("missing", {"a": 1})):
        refused(why, log_in, "eve", response=response)
    with ThreadPoolExecutor() as pool:
        stuck = pool.submit(refused, "no response in 5 s", log_in, "eve", response=HANG)
        assert dfsctl("user whoami", "dave")["name"] == "dave"
        assume(main.token("dave"))
        stuck.result()
    assert not main.calls["elsewhere"]


def temporary_credentials_cannot_be_stretched():
    token = main.token("dave")
    for more in (dict(Policy="{}"), dict(PolicyArns=[{"arn": ROLE}]), *({"DurationSeconds": n} for n in (899, 43201))):
        refused("ValidationError", assume, token, **more)
    short, long = assume(token, DurationSeconds=900), assume(token, DurationSeconds=43200)
    s3, place = s3_client(short), {"Bucket": "daves", "Key": "a"}
    s3.create_bucket(Bucket="daves")
    web, form = urllib3.PoolManager(ca_certs=os.environ["AWS_CA_BUNDLE"]), s3.generate_presigned_post(**place)
    assert web.request("POST", form["url"], fields=form["fields"] | {"file": ("a", b"posted")}).status == 204
    url = s3.generate_presigned_url("get_object", place)
    assert web.request("GET", url).data == b"posted"
    for why, client in (
        ("InvalidAccessKeyId", s3_client(short | {"SessionToken": None})),
        ("InvalidAccessKeyId", s3_client(short | {"AccessKeyId": long["AccessKeyId"]})),
        ("SignatureDoesNotMatch", s3_client(long | {"SecretAccessKey": short["SecretAccessKey"]})),
        ("InvalidAccessKeyId", s3_client(short | {"SessionToken": long["SessionToken"]}, signature="s3")),
        ("GetObject", s3_client(assume(main.token("ann")))),
    ):
        refused(why, client.get_object, **place)
    dfsctl("key rotate")
    until(s3.head_object, **place)
    # The rotation has ended dave's session. This command used to report success then, and end nothing.
    until(refused, "dfsctl login", dfsctl, "user whoami", "dave")
    refused("dfsctl login", dfsctl, "logout --everywhere", "dave")
    by_device("dave")
    dfsctl("logout --everywhere", "dave")
    assert s3_client(assume(token)).get_object(**place)["Body"].read() == b"posted"
    ended = web.request("GET", url)
    assert ended.status == 403, (ended.status, ended.data)


def workloads_are_exact_subjects():
    refused("no local user", assume, main.token("repo:a/b"))
    dfsctl("user add ci --key-file ci.key")
    assert s3_client(assume(main.token("repo:a/b"))).list_buckets()["Owner"]["DisplayName"] == "ci"
    refused("AccessDenied", assume, main.token("repo:a/bc", groups=None))
    refused("cannot log in", log_in, "repo:a/b")


def a_thousand_calls_write_one_entry():
    """The first calls come at once, as from a fleet that starts. Each of those used to write an entry."""
    subject, now = "first-marker second-marker", time.time()
    tokens = [main.token(subject, preferred_username="fleet", iat=now - 100 + number) for number in range(50)]
    tls, keys = ssl.create_default_context(cafile=os.environ["AWS_CA_BUNDLE"]), set()
    fleet = [HTTPSConnection(urlsplit(os.environ["AWS_ENDPOINT_URL"]).netloc, context=tls) for _ in range(20)]
    for connection in fleet:
        connection.connect()
    processes = json.loads(Path(os.environ["DFS_DATA_DIR"], "cluster.json").read_text())["processes"]
    leader = next(process["pid"] for process in processes if process["id"] == "m1")
    os.kill(leader, signal.SIGSTOP)
    threading.Timer(0.5, os.kill, (leader, signal.SIGCONT)).start()
    for token in tokens:
        form = urlencode({"Action": "AssumeRoleWithWebIdentity", "WebIdentityToken": token})
        for connection in fleet:
            connection.request("POST", "/", form, {"content-type": "application/x-www-form-urlencoded"})
        for connection in fleet:
            body = connection.getresponse().read()
            assert b"AccessKeyId" in body, body
            keys.add(ElementTree.fromstring(body).findtext(".//{*}AccessKeyId"))
    # The log's index also counts clock ticks, so look into its write-ahead files.
    files = Path(os.environ["DFS_DATA_DIR"]).glob("**/log/*.log")
    log = b"".join(file.read_bytes() for file in files)
    # The header of a block can split one of the two words.
    entries = max(log.count(word.encode()) for word in subject.split())
    say(f"{len(keys)} different credentials, log entries: {entries}")
    assert (len(keys), entries) == (1000, 1)


def an_address_has_a_rate():
    refused("too many sign-on calls", lambda: [harness.begin("main") for _ in range(5000)])
    refused("Throttling", lambda: [throttled() for _ in range(5000)])


def a_removed_user_does_not_return():
    log_in("leaver")
    dfsctl("user disable leaver")
    refused("user_would_return", dfsctl, "user rm leaver")
    refused("disabled", log_in, "leaver")
    dfsctl("user unlink leaver")
    dfsctl("user rm leaver")


def throttled():
    try:
        assume("not a token")
    except sts().exceptions.InvalidIdentityTokenException:
        pass


def logins_are_audited_and_no_token_is_stored():
    assert "eve" not in [user["name"] for user in dfsctl("user ls")["users"]]

    def audited():
        records = output(spawn_dfsctl("audit search --user dave"))
        assert "FinishOidc" in records and "AssumeRole" in records, records

    def files_with(*texts):
        grep = ["grep", "-rlsaFf", "-", os.environ["DFS_DATA_DIR"]]
        return subprocess.run(grep, input="\n".join(filter(None, texts)), text=True, capture_output=True).stdout

    until(audited)
    assert files_with(main.issuer)
    found = files_with(main.access_token, main.responses["device_authorization"]["device_code"], *main.signatures)
    assert not found, found


harness.start_cluster("".join(provider.settings for provider in server.providers.values()), members=1)
for check in (
    good_tokens_begin_sessions,
    the_device_flow_keeps_its_pace_and_its_limits,
    forged_tokens_prove_nobody,
    a_callback_belongs_to_one_login,
    names_and_unmapped_groups_give_no_rights,
    a_removed_user_does_not_return,
    keys_rotate_and_unknown_ones_cause_few_fetches,
    a_broken_provider_blocks_only_its_new_logins,
    workloads_are_exact_subjects,
    a_thousand_calls_write_one_entry,
    logins_are_audited_and_no_token_is_stored,
    # This one erases the log that the two before it read.
    temporary_credentials_cannot_be_stretched,
    an_address_has_a_rate,
):
    say(check.__name__.replace("_", " "))
    check()
harness.request("done")
