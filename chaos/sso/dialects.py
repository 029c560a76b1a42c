"""Logins at strict mocks of real providers, and STS as boto3 uses it by default. Arguments name single cases."""

import json
import os
import secrets
import sys
import traceback
from urllib.parse import parse_qsl, urlencode, urlsplit

import boto3
import mock_provider as mock
import urllib3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from harness import (
    ROLE,
    DeviceLogin,
    begin,
    dfsctl,
    finish,
    refused,
    request,
    say,
    secret_file,
    start_cluster,
    until,
)


def device_client(name):
    return f'device_client_id = "{name}"\ndevice_client_secret_file = "{name}.secret"\n'


server = mock.serve()
plain = mock.StrictProvider(server, "plain", 'sts_audiences = ["dfs"]')
lenient = mock.StrictProvider(server, "lenient", "keys_without_auth_time = true")
strict = mock.StrictProvider(server, "strict", "keys_without_auth_time = false")
released = mock.BasicWithClientId(server, "released")
okta = mock.Okta(server, "okta", 'device_client_id = "native"\nclient_auth = "basic"')
okta_auto = mock.Okta(server, "okta-auto", device_client("dfs-native"))
okta_wrong = mock.Okta(server, "okta-wrong")
google = mock.Google(server, "google", device_client("tv") + 'name_claim = "email"\ngroups_claim = "hd"')
dex, dex_auto = mock.Dex(server, "dex", 'device_client_id = "public"'), mock.Dex(server, "dex-auto")
dex_post = mock.Dex(server, "dex-post", 'client_auth = "post"')
old_dex = mock.OldDex(server, "old-dex", 'client_auth = "post"')
keycloak = mock.Keycloak(server, "keycloak")
entra, entra_auto = mock.Entra(server, "entra", 'device_client_id = "dfs"'), mock.Entra(server, "entra-auto")


def by_code(provider, sub, callback=(), **claims):
    begun, code = begin(provider.name), secrets.token_hex()
    provider.logins[code] = query = dict(parse_qsl(urlsplit(begun["url"]).query))
    provider.approve(code, sub, **claims)
    fields = {"code": code, "state": query["state"], "iss": provider.issuer} | dict(callback)
    return finish(begun, f"{provider.redirect_uri}?{urlencode(fields)}")["name"]


def by_device(provider, sub, flags="", **claims):
    """The user approves after the first poll. The session is that of the machine `sub`."""
    polls = len(provider.calls["token"])

    def has_polled():
        assert len(provider.calls["token"]) > polls

    with DeviceLogin(provider.name, sub, flags) as login:
        until(has_polled)
        provider.approve(login.code, sub, **claims)
        return login.user()["name"]


def both_flows(provider):
    name = f"{provider.name}-user"
    assert (by_device(provider, name), by_code(provider, name)) == (name, name)


def okta_takes_one_credential():
    both_flows(okta)
    assert set(okta.refusals) <= {"authorization_pending"}, okta.refusals
    both_flows(okta_auto)
    okta_auto.refusals.clear()
    by_code(okta_auto, "okta-auto-user")
    assert not okta_auto.refusals, "the accepted method is remembered"


def google_has_a_client_for_devices():
    claims = dict(email="Gil+dfs@example.com", email_verified=True, hd="staff", groups=None)
    assert by_device(google, "gil", **claims) == by_code(google, "gil", **claims) == "gil+dfs@example.com"
    google.responses["userinfo"] = {"sub": "guest"}
    refused("in no group", by_code, google, "guest", **claims | {"hd": None})


def dex_reads_the_secret_from_the_form():
    both_flows(dex_post)
    both_flows(old_dex)


def dex_gets_no_secret_to_show_unless_the_operator_says_so():
    both_flows(dex)
    assert not any("client_secret" in form for _, form in dex.calls["device/code"])
    refused("device_client_id", by_device, dex_auto, "eve")
    assert not dex_auto.calls["device/code"]
    assert by_code(dex_auto, "dana") == "dana"


def keycloak_needs_pkce_for_devices():
    both_flows(keycloak)
    by_device(keycloak, "kim")
    assert keycloak.refusals.count("invalid_request") == 1, keycloak.refusals


def entra_is_public_for_devices():
    both_flows(entra)
    assert "invalid_client" not in entra.refusals
    both_flows(entra_auto)


def what_release_0_9_sent_is_still_sent():
    both_flows(released)


def keys_need_auth_time_or_the_setting():
    by_device(plain, "pat")
    refused("keys_without_auth_time", dfsctl, "apikey create laptop --key-file pat.key", "pat")
    by_device(lenient, "len")
    assert dfsctl("apikey create laptop --key-file len.key", "len")["expires_at"]
    by_device(lenient, "len", auth_time=1)
    refused("--reauthenticate", dfsctl, "apikey create other --key-file other.key", "len")


def asking_again_counts_only_where_it_can_work():
    by_device(plain, "ria", "--reauthenticate")
    assert dfsctl("apikey create laptop --key-file ria.key", "ria")["expires_at"]
    for provider in (strict, google, dex):
        name = f"{provider.name}-again"
        by_device(provider, name, "--reauthenticate", email=name, email_verified=True, hd="staff")
        refused("keys_without_auth_time", dfsctl, "apikey create laptop --key-file again.key", name)


def descriptions_are_shown_without_secrets():
    error = {"error": "access_denied", "error_description": "Ask for\r\nthe app\x1b."}
    plain.faults["token"] = [error]
    refused("access_denied: Ask for the app.", by_device, plain, "eve")
    refused("access_denied: Ask for the app.", by_code, plain, "eve", error)
    plain.faults["token"] = [error | {"error_description": f"Not {plain.secret_of('dfs')}."}]
    refused("Not ***.", by_code, plain, "eve")
    plain.faults["device_authorization"] = [(429, {"error_description": f"Not {plain.secret_of('dfs')}."})]
    refused("Not ***.", by_device, plain, "eve")
    refused("Client authentication failed", by_device, okta_wrong, "eve")
    okta_wrong.secret_of = lambda _: "another"
    refused("Client authentication failed", by_code, okta_wrong, "eve")


def names_may_have_a_plus():
    assert by_device(plain, "ann+dfs") == "ann+dfs"
    dfsctl("user add bob+ci --key-file bob.key")
    dfsctl("group add c++")
    assert dfsctl("user show bob+ci")["name"] == "bob+ci"


def a_device_login_outlasts_an_outage():
    plain.faults["token"] = [503, mock.DROP, (500, {"error": "server_error"})]
    plain.faults["device_authorization"], plain.faults["userinfo"] = [502], [503]
    plain.responses["userinfo"] = {"sub": "otto", "groups": ["staff"]}
    assert by_device(plain, "otto", groups=None) == "otto"
    assert not any(plain.faults.values())
    codes = {"device_code": "device-never", "user_code": "never", "verification_uri": plain.issuer}
    plain.faults["device_authorization"] = [codes | {"interval": "1", "expires_in": "8"}]
    plain.faults["token"] = [503] * 20
    with DeviceLogin("plain", "eve") as login:
        refused("status 503", login.user)


def assume(sub):
    """A session with boto3's defaults, and the response of STS."""
    call = boto3.client("sts").assume_role_with_web_identity
    response = call(RoleArn=ROLE, RoleSessionName="test", WebIdentityToken=plain.token(sub))
    keys = (response["Credentials"][name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken"))
    return boto3.Session(*keys, region_name="us-east-1"), response


def web():
    return urllib3.PoolManager(ca_certs=os.environ["AWS_CA_BUNDLE"])


def boto3_presigns_with_temporary_credentials():
    session, _ = assume("sam")
    s3, place = session.client("s3"), {"Bucket": "sams", "Key": "a b+c"}
    s3.create_bucket(Bucket="sams")
    put, get = (s3.generate_presigned_url(operation, place) for operation in ("put_object", "get_object"))
    assert "AWSAccessKeyId=" in get, f"boto3 has changed its default: {get}"
    assert web().request("PUT", put, body=b"put").status == 200
    assert web().request("GET", get).data == b"put"
    form = s3.generate_presigned_post(**place)
    assert web().request("POST", form["url"], fields=form["fields"] | {"file": ("a", b"posted")}).status == 204
    assert web().request("GET", get).data == b"posted"
    in_headers = session.client("s3", config=Config(signature_version="s3"))
    assert in_headers.get_object(**place)["Body"].read() == b"posted"
    keys = session.get_credentials()
    without_token = boto3.Session(keys.access_key, keys.secret_key, region_name="us-east-1").client("s3")
    assert web().request("GET", without_token.generate_presigned_url("get_object", place)).status == 403
    dfsctl("user disable sam")
    assert web().request("GET", get).status == 403


def callers_learn_their_identity():
    session, assumed = assume("cal")
    sts = session.client("sts")
    identity, role = sts.get_caller_identity(), assumed["AssumedRoleUser"]
    assert (identity["Arn"], identity["UserId"], identity["Account"]) == (role["Arn"], role["AssumedRoleId"], "0" * 12)
    url = sts.generate_presigned_url("get_caller_identity", HttpMethod="GET")
    assert role["Arn"].encode() in web().request("GET", url).data
    keys = session.get_credentials()
    for why, wrong in (
        ("SignatureDoesNotMatch", (keys.access_key, "wrong", keys.token)),
        ("InvalidClientTokenId", (keys.access_key, keys.secret_key)),
    ):
        refused(why, boto3.Session(*wrong).client("sts").get_caller_identity)
    assert web().request("POST", f"{os.environ['AWS_ENDPOINT_URL']}/?Action=GetCallerIdentity").status == 403
    key = dfsctl("s3key create identity --env")
    admin = boto3.Session(key["access_key"], key["secret_key"]).client("sts").get_caller_identity()
    assert admin["Arn"] == "arn:aws:iam::000000000000:user/admin", admin
    dfsctl("user disable cal")
    refused("AccessDenied", sts.get_caller_identity)


def a_signature_for_sts_opens_nothing_in_s3():
    session, _ = assume("sid")
    s3 = session.client("s3")
    s3.create_bucket(Bucket="sids")
    s3.put_object(Bucket="sids", Key="a", Body=b"kept")

    def send(service, method, path, signed=b"", sent=b""):
        call = AWSRequest(method, os.environ["AWS_ENDPOINT_URL"] + path, data=signed)
        S3SigV4Auth(session.get_credentials(), service, "us-east-1").add_auth(call)
        return web().request(method, call.url, body=sent or None, headers=dict(call.headers)).status

    for method, path in (("GET", "/"), ("GET", "/sids"), ("GET", "/sids/a")):
        assert (send("s3", method, path), send("sts", method, path)) == (200, 400), path
    assert (send("sts", "PUT", "/sids/a"), send("sts", "DELETE", "/sids/a")) == (400, 400)
    assert s3.get_object(Bucket="sids", Key="a")["Body"].read() == b"kept"
    identity = "/?Action=GetCallerIdentity"
    assert (send("sts", "POST", identity), send("sts", "POST", identity, b"a=1", b"a=2")) == (200, 403)


def a_policy_takes_the_arn_of_a_caller():
    by_device(lenient, "pia+s3")
    key = dfsctl("s3key create laptop --env", "pia+s3")
    pia, owner = boto3.Session(key["access_key"], key["secret_key"]), assume("owen")[0].client("s3")
    place = {"Bucket": "owens", "Key": "a"}
    owner.create_bucket(Bucket="owens")
    owner.put_object(Body=b"shared", **place)
    refused("GetObject", pia.client("s3").get_object, **place)
    users = [pia.client("sts").get_caller_identity()["Arn"], "arn:aws:iam::000000000000:user/elsewhere"]
    rule = {"Effect": "Allow", "Principal": {"AWS": users}, "Action": "s3:GetObject"}
    policy = {"Statement": [rule | {"Resource": "arn:aws:s3:::owens/*"}]}
    owner.put_bucket_policy(Bucket="owens", Policy=json.dumps(policy))
    assert pia.client("s3").get_object(**place)["Body"].read() == b"shared"


CASES = {
    case.__name__: case
    for case in (
        okta_takes_one_credential,
        google_has_a_client_for_devices,
        dex_reads_the_secret_from_the_form,
        dex_gets_no_secret_to_show_unless_the_operator_says_so,
        keycloak_needs_pkce_for_devices,
        entra_is_public_for_devices,
        what_release_0_9_sent_is_still_sent,
        keys_need_auth_time_or_the_setting,
        asking_again_counts_only_where_it_can_work,
        descriptions_are_shown_without_secrets,
        names_may_have_a_plus,
        a_device_login_outlasts_an_outage,
        boto3_presigns_with_temporary_credentials,
        callers_learn_their_identity,
        a_signature_for_sts_opens_nothing_in_s3,
        a_policy_takes_the_arn_of_a_caller,
    )
}


def main():
    cases, failed = [CASES[name] for name in sys.argv[1:] or CASES], []
    for client in ("dfs", "dfs-native", "tv"):
        secret_file(f"{client}.secret", mock.StrictProvider.secret_of(client))
    start_cluster("".join(provider.settings for provider in server.providers.values()), members=1)
    os.environ["AWS_DEFAULT_REGION"] = "us-east-1"  # boto3 ignores AWS_REGION, and signs for STS only with a region
    until(assume, "first")
    for case in cases:
        say(case.__name__.replace("_", " "))
        plain.faults.clear()
        try:
            case()
        except Exception:
            traceback.print_exc()
            failed.append(case.__name__)
    assert not failed, failed
    request("done")


if __name__ == "__main__":
    main()
