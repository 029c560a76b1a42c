"""Follows docs/guides/policies.md with dfsctl, REST and boto3, and tries to break its promises.

The cases build on each other.
"""

import json
import os
import re
import ssl
import textwrap
import urllib.error
import urllib.request
from pathlib import Path

from botocore.exceptions import ClientError
from helpers import dfsctl, dfsctl_json
from own_cluster import own_cluster
from s3_helpers import first_gateway

GUIDE = (Path(__file__).resolve().parents[2] / "docs/guides/policies.md").read_text()
BLOCKS = [textwrap.dedent(block) for block in re.findall(r"```\w*\n(.*?) *```", GUIDE, re.S)]
USAGE, DENIED = 2, 5
ELSEWHERE = {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}


def cluster():
    return Path(os.environ["DFSCTL_CONFIG"]).parent


def s3(label=None):
    return first_gateway(cluster(), label and f"{label}.s3.env")


def statement(effect, actions, *resources, **more):
    arns = [f"arn:aws:s3:::{resource}" for resource in resources]
    return {"Effect": effect, "Action": actions.split(), "Resource": arns, **more}


def document(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def give(name, holder, *statements):
    Path("policy.json").write_text(document(*statements))
    dfsctl(f"policy put {name} policy.json")
    dfsctl(f"policy attach {name} {holder}")


def configure(name):
    config = re.sub(r"(?m)^ca *=.*", f'ca = "{cluster()}/ca.pem"', (cluster() / "dfsctl.toml").read_text())
    Path(f"{name}.toml").write_text(re.sub(r"(?m)^api_key_file *=.*", f'api_key_file = "{name}.key"', config))


def new_user(name, options=""):
    dfsctl(f"user add {name} {options}")
    dfsctl(f"s3key create {name} --user {name}")
    configure(name)
    return s3(name)


def rest(line, body=None, user=None, code=0):
    data = ["-d", json.dumps(body)] if body is not None else []
    config = f"--config {user}.toml" if user else ""
    return json.loads(dfsctl(f"{config} curl -X {line}", *data, code=code).stdout)


def allowed(call, path, **more):
    bucket, _, key = path.partition("/")
    try:
        call(Bucket=bucket, **({"Key": key} if key else {}), **more)
    except ClientError as error:
        assert error.response["Error"]["Code"] == "AccessDenied", error
        return False
    return True


def status(url):
    tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=cluster() / "ca.pem"))
    try:
        return urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(url, timeout=30).status
    except urllib.error.HTTPError as error:
        return error.code


def access(path):
    """By name or kind: the four verdicts, and the reasons. REST must say the same as dfsctl."""
    entries = dfsctl_json(f"access dfs://{path}")["entries"]
    over_rest = rest(f"GET /access?path=/{path}")["entries"]
    assert len(entries) == len(over_rest) and all(entry in over_rest for entry in entries), over_rest
    found = {}
    for entry in entries:
        verdicts = " ".join(entry[action] for action in ["read", "list", "write", "delete"])
        assert entry["reasons"] or verdicts == "no no no no", entry
        who = entry["name"] if entry["kind"] in ("user", "group") else entry["kind"]
        found[who] = (verdicts, "; ".join(reason["summary"] for reason in entry["reasons"]))
    return found


def the_steps_of_the_guide():
    policy, commands, check, shown = BLOCKS[:4]
    # As an editor on Windows saves it.
    Path("uploads.json").write_text(policy, encoding="utf-8-sig", newline="\r\n")
    for line in commands.splitlines():
        for _ in range(2 if line.startswith("dfsctl policy") else 1):
            dfsctl(line.removeprefix("dfsctl "))
    configure("app")
    printed = dfsctl(check.removeprefix("dfsctl ")).stdout
    assert printed.split() == shown.split(), printed
    app = s3("app")
    s3().put_object(Bucket="photos", Key="private", Body=b"x")
    assert allowed(app.put_object, "photos/uploads/a") and allowed(app.get_object, "photos/uploads/a")
    assert allowed(app.list_objects_v2, "photos", Prefix="uploads/") and not allowed(app.list_objects_v2, "photos")
    assert not allowed(app.delete_object, "photos/uploads/a") and not allowed(app.get_object, "photos/private")
    dfsctl("--config app.toml cat dfs://photos/uploads/a")
    assert dfsctl("--config app.toml cat dfs://photos/private", code=None).returncode
    assert access("photos/")["app"][0] == "some some some no" and "app" not in access("photos/private")
    assert dfsctl_json("access dfs://photos/uploads")["path"] == "/photos/uploads/"
    user = dfsctl_json("user show app")
    assert user["managed"] and user["policies"] == ["uploads"] == rest("GET /users/app")["policies"]


def only_administrators_write_policies_and_only_managers_see_access():
    for line in ["policy put own uploads.json", "policy attach uploads app", "policy ls", "access dfs://photos/"]:
        dfsctl(f"--config app.toml {line}", code=DENIED)
    rest("PATCH /users/app", {"managed": False}, user="app", code=DENIED)
    assert "attached to app" in dfsctl("policy rm uploads", code=None).stderr
    assert dfsctl_json("policy show uploads")["users"] == ["app"]
    assert dfsctl_json("policy rm absent") == {"name": "absent", "removed": False}


def what_has_no_effect_is_named_or_refused():
    Path("odd.json").write_text(document(statement("Allow", "admin:* s3:GetObject", "photos/*")))
    assert "admin:*" in dfsctl("policy put odd odd.json").stderr
    assert rest("GET /policies/odd")["warnings"]
    for text in [document(statement("Deny", "s3:GetObjcet", "photos/*")), "{", " \n"]:
        Path("bad.json").write_text(text)
        dfsctl("policy put odd bad.json", code=USAGE)
        dfsctl("s3key create bad --policy bad.json", code=USAGE)
        rest("POST /s3_keys", {"label": "bad", "policy": text}, code=USAGE)
    assert dfsctl_json("policy show odd")["document"] == Path("odd.json").read_text()
    rest("DELETE /policies/odd")


def allows_reach_the_owners_buckets_and_denies_all():
    ann, wide = new_user("ann"), new_user("wide", "--managed")
    ann.create_bucket(Bucket="home-ann")
    ann.put_object(Bucket="home-ann", Key="diary", Body=b"x")
    dfsctl("group add staff")
    dfsctl("group join staff wide")
    give("everything", "staff", statement("Allow", "admin:*", "*"), statement("Allow", "*", "*"))
    assert allowed(wide.get_object, "photos/private") and not allowed(wide.get_object, "home-ann/diary")
    assert access("photos/")["wide"] == ("yes yes yes yes", "Allow in statement 2 of policy everything (group staff)")
    assert "wide" not in access("home-ann/")
    dfsctl("--config wide.toml user ls", code=DENIED)
    assert "through the group staff" in dfsctl("policy detach everything wide", code=1).stderr
    give("no-deletes", "ann", statement("Deny", "s3:DeleteObject", "*"))
    assert not allowed(ann.delete_object, "home-ann/diary")
    assert not allowed(ann.delete_object, "home-ann/diary", VersionId="null")
    assert access("home-ann/diary")["ann"][0] == "yes no yes no"
    viewer = new_user("viewer", "--role readonly")
    rest("PUT /policies/everything/attachments", {"with": "viewer", "attached": True})
    assert allowed(viewer.get_object, "photos/private") and not allowed(viewer.put_object, "photos/new")
    assert access("photos/")["viewer"][0] == "yes yes no no"


def no_allow_opens_the_trash():
    dfsctl("bucket set photos --trash-retention 7d")
    s3().put_object(Bucket="photos", Key="gone", Body=b"x")
    version = dfsctl_json("stat dfs://photos/gone")["version"]
    dfsctl("rm dfs://photos/gone")
    assert dfsctl(f"--config wide.toml get --version {version} dfs://photos/gone out", code=None).returncode
    dfsctl(f"get --version {version} dfs://photos/gone out")


def a_managed_user_owns_nothing():
    assert not allowed(s3("app").create_bucket, "of-app") and allowed(s3("wide").create_bucket, "of-wide")
    assert dfsctl_json("bucket show of-wide")["owner_name"] == "admin"
    dfsctl("bucket public-acls photos allow")
    s3("app").put_object(Bucket="photos", Key="uploads/b", Body=b"x", ACL="public-read")
    assert "public" not in access("photos/uploads/b")
    assert dfsctl("user set ann --managed on", code=None).returncode
    # A user that cannot be managed is not left behind, and gets no key.
    assert dfsctl("user add boss --role admin --managed", code=None).returncode and not Path("boss.key").exists()
    assert "api_key" not in rest("POST /users", {"name": "boss", "role": "admin", "managed": True}, code=None)
    assert rest("POST /users", {"name": "boss", "managed": True})["user"]["managed"]
    assert not rest("PATCH /users/boss", {"role": "admin", "managed": False})["managed"]
    assert dfsctl_json("user set boss --role user --managed on")["managed"]


def the_policy_of_a_key_only_narrows():
    Path("read-only.json").write_text(document(statement("Allow", "s3:GetObject", "*")))
    dfsctl(BLOCKS[4].removeprefix("dfsctl "))
    dfsctl("s3key create both --policy read-only.json --write", code=USAGE)
    rest("POST /s3_keys", {"label": "both", "policy": document(), "access": "write"}, code=USAGE)
    made = rest("POST /s3_keys", {"label": "rest", "policy": Path("read-only.json").read_text()}, user="app")
    pair = f"AWS_ACCESS_KEY_ID={made['key']['access_key']}\nAWS_SECRET_ACCESS_KEY={made['secret_key']}\n"
    Path("rest.s3.env").write_text(pair)
    for key in [s3("thumbnails"), s3("rest")]:
        assert allowed(key.get_object, "photos/uploads/a")
        assert not allowed(key.put_object, "photos/uploads/c") and not allowed(key.get_object, "photos/private")
    listed = rest("GET /s3_keys?user=app")["keys"]
    assert {key["label"] for key in listed if key["policy"]} == {"thumbnails", "rest"}, listed
    assert made["secret_key"] not in json.dumps(listed)
    rest(f"DELETE /s3_keys/{made['key']['key_id']}", user="app")
    assert len(dfsctl_json("s3key ls --user app")["s3_keys"]) == 2


def a_deny_suspends_a_link_and_a_lost_allow_ends_it():
    url = dfsctl_json("--config app.toml share dfs://photos/uploads/a")["url"]
    assert status(url) == 200 and access("photos/uploads/a")["link"][0] == "yes no no no"
    assert access("photos/")["link"] == ("some no no no", "link to /photos/uploads/a")
    give("pause", "app", statement("Deny", "s3:GetObject", "*"))
    assert status(url) != 200 and "link" not in access("photos/uploads/a")
    dfsctl("policy detach pause app")
    assert status(url) == 200
    assert len(dfsctl_json("policy detach uploads app")["ended_links"]) == 1
    assert not allowed(s3("app").get_object, "photos/uploads/a") and not allowed(s3("app").create_bucket, "of-app")
    dfsctl("policy attach uploads app")
    assert status(url) != 200


def the_report_names_each_way_in():
    root = s3()
    root.create_bucket(Bucket="mixed")
    root.delete_public_access_block(Bucket="mixed")
    for key in ["team/plan", "published"]:
        root.put_object(Bucket="mixed", Key=key, Body=b"x")
    root.put_object(Bucket="mixed", Key="open", Body=b"x", ACL="public-read")
    dfsctl("ipfs publish dfs://mixed/published")
    dfsctl("share grant dfs://mixed/team/ ann --write")
    assert access("mixed/open")["public"] == ("yes no no no", "the file's ACL names everyone")
    assert access("mixed/published")["ipfs"] == ("yes no no no", "/mixed/published is published")
    report = access("mixed/")
    assert report["ann"][0] == "some some some no" and report["ipfs"][0] == "some no no no" and "public" not in report
    assert "ipfs" not in access("mixed/team/") and dfsctl_json("access dfs://mixed/")["file_acls"]

    office = statement("Allow", "s3:GetObject", "mixed/team/*", Principal="*", Condition=ELSEWHERE)
    homes = statement("Allow", "s3:PutObject", "mixed/home/${aws:username}/*", Principal="*")
    root.put_bucket_policy(Bucket="mixed", Policy=document(office, homes))
    verdicts, why = access("mixed/team/plan")["public"]
    assert verdicts == "conditional no no no" and why.endswith("bucket policy, depending on aws:SourceIp"), why
    assert access("mixed/home/app/")["app"][0] == "no no yes no" and allowed(s3("app").put_object, "mixed/home/app/x")
    give("office", "ann", statement("Deny", "s3:PutObject", "*", Condition=ELSEWHERE))
    assert access("mixed/team/")["ann"][0] == "yes yes conditional no"
    assert allowed(s3("ann").put_object, "mixed/team/new")

    # Sharing with all users tells a manager no names.
    dfsctl("--config ann.toml bucket share home-ann authenticated --read")
    entries = dfsctl_json("--config ann.toml access dfs://home-ann/")["entries"]
    assert [entry["name"] or entry["kind"] for entry in entries] == ["all_users", "admin", "ann"], entries
    dfsctl("user disable ann")
    verdicts, why = access("mixed/team/")["ann"]
    assert verdicts == "no no no no" and "shared with ann" in why and "disabled" in why


def tags_that_a_writer_may_not_read_are_not_dropped():
    """A sync took them for none, so an edit lifted the Deny that hid the file by its tag."""
    root, editor = s3(), new_user("editor", "--managed")
    root.create_bucket(Bucket="tagged")
    root.put_object(Bucket="tagged", Key="pay", Body=b"old", Tagging="class=secret")
    give("edits", "editor", statement("Allow", "s3:GetObject s3:PutObject s3:ListBucket", "tagged", "tagged/*"))
    dfsctl("--config editor.toml sync dfs://tagged/ synced")
    Path("synced/pay").write_text("newer")
    dfsctl("--config editor.toml sync synced dfs://tagged/")
    assert root.get_object(Bucket="tagged", Key="pay")["Body"].read() == b"newer"
    assert allowed(editor.copy_object, "tagged/copy", CopySource="tagged/pay")
    for key in ["pay", "copy"]:
        assert root.get_object_tagging(Bucket="tagged", Key=key)["TagSet"] == [{"Key": "class", "Value": "secret"}]
    rewritten = {"CopySource": "tagged/pay", "ChecksumAlgorithm": "SHA256"}
    assert not allowed(editor.copy_object, "tagged/other", **rewritten)
    assert allowed(editor.copy_object, "tagged/other", TaggingDirective="REPLACE", **rewritten)
    assert allowed(root.copy_object, "tagged/other", **rewritten)


def a_new_owner_brings_policies_whose_holders_are_named():
    new_user("leaver").create_bucket(Bucket="left")
    s3("leaver").put_object(Bucket="left", Key="part/a", Body=b"x")
    dfsctl("share grant dfs://left/part/ viewer --read")
    refused = dfsctl("bucket set left --owner admin", code=None)
    assert refused.returncode and "open left to" in refused.stderr and "viewer" in refused.stderr, refused
    dfsctl("bucket set left --owner admin --allow-shared")
    lost = dfsctl("bucket set left --owner leaver").stderr
    assert "has ended" in lost and "viewer" in lost and "open left" not in lost, lost
    assert "viewer" not in dfsctl("bucket set left --owner leaver").stderr


CASES = [
    the_steps_of_the_guide,
    only_administrators_write_policies_and_only_managers_see_access,
    what_has_no_effect_is_named_or_refused,
    allows_reach_the_owners_buckets_and_denies_all,
    no_allow_opens_the_trash,
    a_managed_user_owns_nothing,
    the_policy_of_a_key_only_narrows,
    a_deny_suspends_a_link_and_a_lost_allow_ends_it,
    the_report_names_each_way_in,
    tags_that_a_writer_may_not_read_are_not_dropped,
    a_new_owner_brings_policies_whose_holders_are_named,
]

with own_cluster(gateways=1):
    for case in CASES:
        print(case.__name__.replace("_", " "), flush=True)
        case()
