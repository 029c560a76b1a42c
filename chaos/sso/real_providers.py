"""Both flows with oidc-provider and Glewlwyd, and S3 tools with credentials from STS."""

import base64
import hashlib
import json
import os
import socket
import statistics
from pathlib import Path
from urllib.parse import parse_qs, urlencode, urlsplit

import boto3
from browser import Browser
from glewlwyd import CLIENT_SECRET, REDIRECT_URI, Glewlwyd
from harness import ROLE, DeviceLogin, begin, dfsctl, finish, output, refused, request, say, spawn, start_cluster, until


def at_company(url, user, **typed):
    return Browser().walk(url, login=user, password=os.environ["PASSWORD"], **typed)


def log_in(user):
    begun = begin("company")
    done = finish(begun, at_company(begun["url"], user))
    return done | {"seconds": begun["seconds"] + done["seconds"]}


def groups_decide_who_gets_in():
    assert [until(log_in, name)["admin"] for name in ("bob", "olga")] == [False, True]
    refused("in no group that gets one", log_in, "guest")
    dfsctl("user add visitor --key-file visitor.key")
    dfsctl("user link visitor --provider company --subject id-guest")
    assert log_in("guest")["name"] == "visitor"
    assert dfsctl("user unlink visitor")["identity"] is None
    refused("dfsctl user link", log_in, "guest")
    times = [log_in("bob")["seconds"] * 1000 for _ in range(10)]
    say(f"BeginOidc and FinishOidc, with the provider: median {statistics.median(times):.0f} ms, max {max(times):.0f}")


def logins_outlive_the_leader(glewlwyd):
    first, second = until(begin, "company", return_to="/files/a%20b"), until(begin, "glewlwyd")
    with (
        DeviceLogin("company", "ann", "--reauthenticate") as ann,
        DeviceLogin("glewlwyd", "gwen", "--reauthenticate") as gwen,
    ):
        callbacks = at_company(first["url"], "ann"), glewlwyd.approve(second["url"])
        dfsctl(f"dev kill {dfsctl('cluster status')['leader']}")
        users = [finish(first, callbacks[0]), finish(second, callbacks[1])]
        at_company(ann.url, "ann", user_code=ann.code)
        glewlwyd.approve(f"{gwen.url}?code={gwen.code}")
        users += [ann.user(), gwen.user()]
    assert [(user["name"], user["groups"]) for user in users] == [("ann", ["designers"]), ("gwen", ["designers"])] * 2
    assert users[0]["return_to"] == "/files/a%20b"
    for begun, callback in zip((first, second), callbacks, strict=True):
        refused("provider refused the login", finish, begun, callback)
    for machine in ("ann", "gwen"):
        assert dfsctl(f"apikey create laptop --key-file {machine}.key", machine)["expires_at"]


def a_stolen_code_fails_pkce(glewlwyd):
    for provider, approve in (("company", lambda url: at_company(url, "ann")), ("glewlwyd", glewlwyd.approve)):
        victim, thief = begin(provider), begin(provider)
        states = [parameter(begun["url"], "state") for begun in (victim, thief)]
        refused("provider refused the login", finish, thief, approve(victim["url"]).replace(*states))


def parameter(url, name):
    return parse_qs(urlsplit(url).query)[name][0]


def id_token(glewlwyd):
    """As an application gets one, without the cluster."""
    verifier = "v" * 43
    challenge = base64.urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest()).rstrip(b"=")
    client = {"client_id": "distribute", "redirect_uri": REDIRECT_URI}
    query = {"response_type": "code", "scope": "openid", "nonce": "n" * 16}
    query |= {"code_challenge": challenge, "code_challenge_method": "S256"}
    code = parameter(glewlwyd.approve(f"{glewlwyd.api}/oidc/auth?{urlencode(client | query)}"), "code")
    form = urlencode(client | {"grant_type": "authorization_code", "code": code, "code_verifier": verifier})
    basic = {"authorization": "Basic " + base64.b64encode(f"distribute:{CLIENT_SECRET}".encode()).decode()}
    return json.loads(Browser().send(f"{glewlwyd.api}/oidc/token", form.encode(), basic)[1])["id_token"]


def rclone(line, **variables):
    env = os.environ | variables
    env["SSL_CERT_FILE"] = env.pop("AWS_CA_BUNDLE")
    # Without AWS_ENDPOINT_URL_STS it sends the token to Amazon. A proxy that refuses keeps it on loopback in any case.
    with socket.socket() as proxy:
        proxy.bind(("127.0.0.1", 0))
        env["HTTPS_PROXY"] = env["HTTP_PROXY"] = f"http://127.0.0.1:{proxy.getsockname()[1]}"
        return output(spawn([f"{env['S3_TOOLS']}/rclone", "--retries=1", "--low-level-retries=2", *line.split()], env))


def s3_tools_work_until_the_user_is_disabled(token):
    Path("token").write_text(f"{token}\n")
    os.environ.update(AWS_WEB_IDENTITY_TOKEN_FILE="token", AWS_ROLE_ARN=ROLE)
    os.environ["AWS_ENDPOINT_URL_STS"] = os.environ["AWS_ENDPOINT_URL"]
    session = boto3.Session()
    s3, content = session.client("s3"), os.urandom(9 << 20)
    Path("large").write_bytes(content)
    s3.create_bucket(Bucket="drawings")
    s3.upload_file("large", "drawings", "by-boto3")
    rclone(f"config create dfs s3 provider=Other env_auth=true endpoint={os.environ['AWS_ENDPOINT_URL']}")
    rclone("copyto dfs:drawings/by-boto3 copy")
    rclone("copyto copy dfs:drawings/by-rclone")
    assert s3.get_object(Bucket="drawings", Key="by-rclone")["Body"].read() == content

    keys = session.get_credentials().get_frozen_credentials()
    issued = dict(AWS_ACCESS_KEY_ID=keys.access_key, AWS_SECRET_ACCESS_KEY=keys.secret_key)
    issued |= dict(AWS_SESSION_TOKEN=keys.token, AWS_WEB_IDENTITY_TOKEN_FILE="", AWS_ROLE_ARN="")
    assert rclone("lsf dfs:drawings", **issued).split() == ["by-boto3", "by-rclone"]
    dfsctl("user disable gwen")
    refused("AccessDenied", s3.get_object, Bucket="drawings", Key="by-rclone")
    refused("AccessDenied", s3.put_object, Bucket="drawings", Key="late")
    refused("disabled", boto3.Session().client("s3").list_buckets)
    refused("AccessDenied", rclone, "lsf dfs:drawings", **issued)
    refused("disabled", rclone, "lsf dfs:drawings")
    refused("disabled", dfsctl, "user whoami", "gwen")


if __name__ == "__main__":
    with Glewlwyd() as second_provider:
        start_cluster(Path(os.environ["COMPANY_SETTINGS"]).read_text() + second_provider.settings(), members=3)
        groups_decide_who_gets_in()
        a_stolen_code_fails_pkce(second_provider)
        logins_outlive_the_leader(second_provider)
        s3_tools_work_until_the_user_is_disabled(id_token(second_provider))
    refused("call to the identity provider", begin, "glewlwyd", device=True)
    assert dfsctl("user whoami", "ann")["name"] == "ann"
    request("done")
