"""`dfsctl import --all` from a real MinIO. The steps build on each other. MC names MinIO's client."""

import concurrent.futures
import datetime
import json
import os
import pathlib
import re
import shutil

import botocore.exceptions
from faulty_proxy import Response, Rule
from helpers import checked, dfsctl, dfsctl_json
from import_fixture import (
    GATEWAY_FILE,
    SOURCE_FILE,
    assert_equal,
    gateway,
    locked,
    proxy,
    put,
    put_parts,
    refused,
    source,
)
from s3_helpers import connect, read_variables, without_expect

ROOT = read_variables(SOURCE_FILE)
BUCKETS = ("photos", "logs", "vault")
FOLDERS = ("ann/", "public/", "secret/")
CORS = {"AllowedMethods": ["GET"], "AllowedOrigins": ["https://app.example"]}
TOMORROW = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
READ_WRITE = "GetObject PutObject DeleteObject"


def statement(effect, actions, resources, condition=None):
    return {
        "Effect": effect,
        "Action": [f"s3:{name}" for name in actions.split()],
        "Resource": [f"arn:aws:s3:::{name}" for name in resources.split()],
        **({"Condition": condition} if condition else {}),
    }


POLICIES = {
    "home": [
        statement("Allow", "ListBucket", "photos", {"StringLike": {"s3:prefix": "${aws:username}/*"}}),
        statement("Allow", "*", "photos/${aws:username}/*"),
    ],
    "most": [
        statement("Allow", f"{READ_WRITE} ListBucket GetBucketLocation", "photos photos/* vault/*"),
        statement("Deny", READ_WRITE, "pho*/secret/* vault/secret/*"),
        statement("Deny", "DeleteObjectVersion", "photos/public/*"),
    ],
    "logs": [statement("Allow", "*", "logs logs/*")],
    "not-by-curl": [statement("Deny", "GetObject", "logs/*", {"StringLike": {"aws:UserAgent": "curl*"}})],
}
# Their policies. `admin` exists here too.
USERS = {
    "ann": "home",
    "Bob": "most",
    "reader": "readonly",
    "writer": "writeonly",
    "admin": "readwrite",
    "boss": "consoleAdmin",
    "gone": "readwrite",
    "locked-out": "readwrite",
    "picky": "readonly not-by-curl",
}
# Their parent and their own policy.
SERVICE_ACCOUNTS = {
    "ann-app": ("ann", None),
    "bob-narrow": ("Bob", [statement("Allow", "GetObject ListBucket PutObjectTagging", "*")]),
    "root-app": (ROOT["AWS_ACCESS_KEY_ID"], None),
    "root-narrow": (ROOT["AWS_ACCESS_KEY_ID"], [statement("Allow", "PutObject", "logs/ann/*")]),
    "gone-narrow": ("gone", [statement("Allow", "GetObject", "*")]),
    "switched-off": ("admin", None),
    "expiring": ("reader", None),
}
WITHOUT_ACCESS = {"gone", "gone-narrow", "switched-off"}
OPEN_TO_EVERYONE = ["get_object photos public/", "get_bucket_location photos "]
# The keys whose secret was replaced.
RENEWED = set()


def secret(access_key):
    return f"hush-{access_key}-{'anew' if access_key in RENEWED else 'hush'}"


def mc(*words):
    here = read_variables(GATEWAY_FILE)
    variables = {"HOME": os.getcwd(), "MC_UPDATE": "off", "SSL_CERT_FILE": here.get("AWS_CA_BUNDLE", "")}
    for alias, keys in (("old", ROOT), ("new", here)):
        pair = f"{keys['AWS_ACCESS_KEY_ID']}:{keys['AWS_SECRET_ACCESS_KEY']}"
        variables[f"MC_HOST_{alias}"] = keys["AWS_ENDPOINT_URL"].replace("//", f"//{pair}@")
    checked(os.environ["MC"], "--config-dir", "mc", *words, env=variables)


def policy_file(statements):
    pathlib.Path("policy.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": statements}))
    return "policy.json"


def run_all(line, code=0):
    flags = f"--all --iam old-iam-info.zip --s3-credentials minio.env --s3-endpoint {proxy.url}"
    if line.startswith("finish"):
        flags += " --allow-hidden"
    done = dfsctl(f"import {line} {flags}", code=code)
    assert "hush" not in done.stdout + done.stderr and ROOT["AWS_SECRET_ACCESS_KEY"] not in done.stdout + done.stderr
    return done


def report_of(line, code=0):
    report = run_all(f"{line} --output json", code).stdout
    print(report, end="")
    return json.loads(report)


def client(file, access_key):
    """Anonymous without a key."""
    variables = read_variables(file) | {"AWS_ACCESS_KEY_ID": access_key, "AWS_SECRET_ACCESS_KEY": secret(access_key)}
    pathlib.Path("key.env").write_text("".join(f"{name}='{value}'\n" for name, value in variables.items()))
    config = {"signature_version": botocore.UNSIGNED} if access_key == "anonymous" else {}
    return without_expect(connect("key.env", retries={"max_attempts": 1}, **config))


def allows(call, **arguments):
    try:
        response = call(**arguments)
    except botocore.exceptions.ClientError as error:
        # What a caller must not see does not exist here.
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] in (403, 404), (arguments, error)
        return False
    if "Body" in response:
        response["Body"].read()
    return not response.get("Errors")


def decisions(s3, root, anonymous, name):
    """The table of calls. Each object that is read or deleted exists."""
    found = {"create_bucket": allows(s3.create_bucket, Bucket=f"made-by-{name.lower()}")}

    def ask(call, bucket, detail="", **arguments):
        found[f"{call} {bucket} {detail}"] = allows(getattr(s3, call), Bucket=bucket, **arguments)

    for bucket in BUCKETS:
        for call in ("head_bucket", "list_objects_v2", "list_object_versions", "list_multipart_uploads"):
            ask(call, bucket)
        for call in ("get_bucket_location", "get_bucket_versioning", "get_bucket_tagging"):
            ask(call, bucket)
        ask("list_objects_v2", bucket, "ann/", Prefix="ann/")
        ask("put_bucket_tagging", bucket, Tagging={"TagSet": [{"Key": "team", "Value": bucket}]})
        for folder in FOLDERS if bucket == "photos" else FOLDERS[::2]:
            key, own = f"{folder}file", f"{folder}of-{name}"
            ask("get_object", bucket, folder, Key=key)
            ask("get_object_tagging", bucket, folder, Key=key)
            ask("put_object", bucket, folder, Key=own, Body=b"new")
            if bucket == "photos":
                ask("get_object", bucket, f"{folder} own upload", Key=own)
            version = root.put_object(Bucket=bucket, Key=own, Body=b"old").get("VersionId")
            ask("put_object_tagging", bucket, folder, Key=own, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
            ask("delete_object", bucket, folder, Key=own)
            if bucket == "photos":
                ask("get_object", bucket, f"{folder} old version", Key=own, VersionId=version)
                ask("delete_object", bucket, f"{folder} old version", Key=own, VersionId=version)
                ask("copy_object", bucket, f"from {folder}", Key=f"ann/copy-{name}", CopySource=f"photos/{key}")
                ask("delete_objects", bucket, folder, Delete={"Objects": [{"Key": own}]})
                if name != "anonymous":
                    ask("create_multipart_upload", bucket, folder, Key=own)
    for detail, acl in (("public", "public-read"), ("private", "private")):
        key = f"ann/{detail}-of-{name}"
        written = allows(s3.put_object, Bucket="vault", Key=key, Body=b"new", ACL=acl)
        found[f"{detail} upload is public"] = allows(anonymous.get_object, Bucket="vault", Key=key)
    found["put_object with the ACL private"] = written
    if found.get("create_multipart_upload photos ann/"):
        put_parts(s3, "photos", f"ann/parts-of-{name}", {1: 10})
    return found


class Document(Rule):
    """Responds in MinIO's place."""

    def __init__(self, target, xml):
        super().__init__()
        self.target, self.xml = target, xml

    def before(self, request):
        if not re.match(self.target, request.target):
            return None
        response = Response(200, {}, b"")
        response.replace_body(self.xml.encode())
        return response


# MinIO has neither CORS rules of a bucket nor public access blocks.
WITH_CORS = Document(
    r"/logs\?cors",
    "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod>"
    "<AllowedOrigin>https://app.example</AllowedOrigin></CORSRule></CORSConfiguration>",
)
WITH_BLOCK = Document(
    r"/logs\?publicAccessBlock",
    "<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy></PublicAccessBlockConfiguration>",
)


def fill_minio():
    for bucket in BUCKETS:
        source.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=bucket == "vault")
        source.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "team", "Value": bucket}]})
    source.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
    for bucket in BUCKETS:
        for folder in FOLDERS * 2:
            put(bucket, f"{folder}file")
    put("vault", "held", **locked("GOVERNANCE", 1))
    mc("ilm", "rule", "add", "old/logs", "--expire-days", "30", "--prefix", "old/")
    mc("ilm", "rule", "add", "old/photos", "--noncurrent-expire-days", "7", "--expire-delete-marker")
    mc("anonymous", "set", "download", "old/photos/public")
    for name, statements in POLICIES.items():
        mc("admin", "policy", "create", "old", name, policy_file(statements))
    for name, policies in USERS.items():
        mc("admin", "user", "add", "old", name, secret(name))
        mc("admin", "policy", "attach", "old", *policies.split(), "--user", name)
    mc("admin", "group", "add", "old", "ops", "ann", "Bob")
    mc("admin", "policy", "attach", "old", "logs", "--group", "ops")
    mc("admin", "group", "add", "old", "former", "locked-out")
    mc("admin", "group", "disable", "old", "former")
    for name, (parent, own) in SERVICE_ACCOUNTS.items():
        more = ["--policy", policy_file(own)] if own else []
        if name == "expiring":
            more += ["--expiry", TOMORROW.strftime("%Y-%m-%dT%H:%M:%SZ")]
        mc("admin", "user", "svcacct", "add", "old", parent, "--access-key", name, "--secret-key", secret(name), *more)
    mc("admin", "user", "svcacct", "disable", "old", "switched-off")
    mc("admin", "user", "disable", "old", "gone")
    mc("admin", "cluster", "iam", "export", "old")
    shutil.copy("old-iam-info.zip", "first.zip")
    pathlib.Path("minio.env").write_text(
        f"MINIO_ROOT_USER={ROOT['AWS_ACCESS_KEY_ID']}\nMINIO_ROOT_PASSWORD={ROOT['AWS_SECRET_ACCESS_KEY']}\n"
    )


def users():
    return {user["name"]: user for user in dfsctl_json("user ls")["users"]}


def left_out(report):
    return [remark["what"] for remark in report["left_out"]]


def export_again():
    os.remove("old-iam-info.zip")
    mc("admin", "cluster", "iam", "export", "old")


def reads(name, bucket, key="ann/file"):
    return allows(client(GATEWAY_FILE, name).get_object, Bucket=bucket, Key=key)


def nothing_takes_effect_before_finish():
    dfsctl("group add ops")
    dfsctl(f"policy put logs {policy_file([statement('Allow', 'GetObject', 'own/*')])}")
    gateway.create_bucket(Bucket="own")
    gateway.put_object(Bucket="own", Key="file", Body=b"private")
    before = users()
    assert "bucket photos: versioning" in run_all("--dry-run").stdout
    refused("404", gateway.head_bucket, Bucket="photos")
    assert "user admin, here admin-2" in run_all("--with-access").stderr
    plan = report_of("finish --with-access", code=1)
    assert [bucket["bucket"] for bucket in plan["buckets"] if bucket["public"]] == ["photos"], plan
    assert any(note["what"] == "buckets own" for note in plan["notes"]), plan["notes"]
    assert {"source": "logs", "name": "logs-2", "exists": False} in plan["policies"], plan["policies"]
    assert users().keys() == before.keys() and len(dfsctl_json("policy ls")["policies"]) == 1
    refused("NoSuchBucketPolicy", gateway.get_bucket_policy, Bucket="photos")
    refused("NoSuchLifecycleConfiguration", gateway.get_bucket_lifecycle_configuration, Bucket="logs")
    assert "ObjectLockMode" not in gateway.head_object(Bucket="vault", Key="held")
    assert not any(bucket["public"] for bucket in report_of("--dry-run")["buckets"])


def finish_brings_settings_and_names_the_rest():
    report = report_of("finish --with-access --yes", code=1)
    assert report["finished"] and not report["failed"], report
    assert left_out(report) == ["policy not-by-curl"], report["left_out"]
    for bucket in BUCKETS:
        assert_equal(bucket)
        assert gateway.get_bucket_tagging(Bucket=bucket)["TagSet"] == [{"Key": "team", "Value": bucket}]
    for bucket in ("logs", "photos"):
        old, new = (s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"] for s3 in (source, gateway))
        assert [rule | {"Filter": rule["Filter"].get("Prefix", "")} for rule in old] == [
            rule | {"Filter": rule["Filter"].get("Prefix", "")} for rule in new
        ], (old, new)
    assert gateway.get_bucket_cors(Bucket="logs")["CORSRules"] == [CORS]
    block = gateway.get_public_access_block(Bucket="logs")["PublicAccessBlockConfiguration"]
    assert block["BlockPublicPolicy"] and block["IgnorePublicAcls"], block
    here = users()
    assert [name for name, user in here.items() if user["role"] == "admin"] == ["admin"], here
    assert here["ann"]["groups"] == ["ops-2"] and here["gone"]["disabled"], here
    ends = {key["access_key"]: key["expires_at"] for key in dfsctl_json("s3key ls --user reader")["s3_keys"]}
    drift = datetime.datetime.fromisoformat(ends["expiring"]) - TOMORROW
    assert not ends["reader"] and abs(drift.total_seconds()) < 60, ends


def each_key_gets_the_same_decisions():
    names = [*USERS, *SERVICE_ACCOUNTS, "anonymous"]
    sides = [(file, root, client(file, "anonymous")) for file, root in ((SOURCE_FILE, source), (GATEWAY_FILE, gateway))]
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        asked = {
            name: [pool.submit(decisions, client(file, name), *others, name) for file, *others in sides]
            for name in names
        }
    differences, allowed = [], {}
    for name, (old, new) in asked.items():
        old, new = old.result(), new.result()
        allowed[name] = sum(new.values())
        if name == "picky":
            old |= {call: False for call in old if call.startswith("get_object logs")}
        # The named differences. Listing includes these two, and everyone may read what `mc anonymous` has opened.
        for bucket in BUCKETS:
            for call in (f"get_bucket_location {bucket} ", f"get_bucket_versioning {bucket} "):
                old[call] |= old[f"list_objects_v2 {bucket} "]
        if name not in WITHOUT_ACCESS | {"root-narrow"}:
            old["get_object photos public/ old version"] |= not old["delete_object photos public/"]
            old |= dict.fromkeys(OPEN_TO_EVERYONE, True)
            old["copy_object photos from public/"] |= old["put_object photos ann/"]
            old["get_object photos public/ own upload"] |= old["put_object photos public/"]
        differences += [f"{name}: {call}: MinIO {old[call]}" for call in old if old[call] != new[call]]
    assert not differences, "\n".join(differences)
    without_rights = {name for name, count in allowed.items() if count == 0}
    assert without_rights == WITHOUT_ACCESS, allowed
    for name in ("admin", "boss", "root-app"):
        source.delete_bucket(Bucket=f"made-by-{name}")


def policies_reach_later_buckets_and_outlast_the_bucket_policy():
    gateway.create_bucket(Bucket="after")
    gateway.put_object(Bucket="after", Key="file", Body=b"new")
    assert reads("reader", "after", "file") and not reads("reader", "own", "file")
    assert reads("anonymous", "photos", "public/file")
    mc("anonymous", "set", "none", "new/photos/public")
    assert not reads("anonymous", "photos", "public/file")
    gateway.delete_bucket_policy(Bucket="photos")
    assert reads("Bob", "photos") and not reads("Bob", "photos", "secret/file")


def a_second_run_follows_the_source():
    source.create_bucket(Bucket="drop")
    mc("admin", "policy", "detach", "old", "not-by-curl", "--user", "picky")
    export_again()
    report_of("finish --yes")
    assert reads("picky", "logs")
    writer, former = client(GATEWAY_FILE, "writer"), client(GATEWAY_FILE, "ann-app")
    writer.put_object(Bucket="drop", Key="upload", Body=b"new", ACL="private")
    assert not reads("writer", "drop", "upload") and reads("reader", "drop", "upload")

    mc("admin", "policy", "detach", "old", "writeonly", "--user", "writer")
    mc("admin", "policy", "attach", "old", "logs", "--user", "writer")
    mc("admin", "group", "rm", "old", "ops", "Bob")
    mc("admin", "user", "disable", "old", "boss")
    mc("admin", "user", "svcacct", "disable", "old", "root-app")
    RENEWED.add("ann-app")
    own = policy_file([statement("Allow", "GetObject", "logs/*")])
    mc("admin", "user", "svcacct", "edit", "old", "ann-app", "--secret-key", secret("ann-app"), "--policy", own)
    export_again()
    report_of("finish --yes")
    assert not allows(writer.put_object, Bucket="drop", Key="more", Body=b"new") and reads("writer", "logs")
    assert not any(reads(name, "logs") for name in ("Bob", "boss", "root-app"))
    refused("SignatureDoesNotMatch", former.get_object, Bucket="logs", Key="ann/file")
    assert reads("ann-app", "logs") and not reads("ann-app", "photos")


def a_second_run_restores_and_takes_over_nothing():
    dfsctl("policy detach home ann")
    dfsctl("user rm writer")
    dfsctl("user add eve")
    for bucket in ("taken", "later"):
        source.create_bucket(Bucket=bucket)
        put(bucket, "file")
    dfsctl("bucket create taken")
    dfsctl("bucket set taken --owner eve")
    before = users()
    report = report_of("finish --yes", code=1)
    assert [failure["path"] for failure in report["failed"]] == ["s3://taken"], report["failed"]
    assert [one["bucket"] for one in report["imports"]] == ["later"] and "user writer" not in left_out(report), report
    assert users().keys() == before.keys()
    assert gateway.list_objects_v2(Bucket="taken")["KeyCount"] == 0
    assert not reads("ann", "photos") and not reads("writer", "logs") and reads("reader", "later", "file")
    dfsctl("policy attach home ann")

    put("taken", "secret")
    mc("admin", "policy", "create", "old", "not-secret", policy_file([statement("Deny", "GetObject", "tak*/secret")]))
    mc("admin", "policy", "attach", "old", "not-secret", "--user", "reader")
    export_again()
    dfsctl(f"import s3://taken dfs://renamed --s3-credentials minio.env --s3-endpoint {proxy.url}")
    assert report_of("finish --yes --reach-other-buckets")["finished"]
    assert reads("reader", "renamed", "file") and not reads("reader", "renamed", "secret")
    assert reads("reader", "own", "file")


def a_user_whose_keys_were_revoked_does_not_return():
    dfsctl("s3key revoke picky --user picky")
    dfsctl("user disable picky")
    mc("admin", "user", "svcacct", "add", "old", "picky", "--access-key", "leaked", "--secret-key", secret("leaked"))
    export_again()
    before = users()
    assert left_out(report_of("finish --yes", code=1)) == ["key leaked", "user lee"]
    assert users() == before
    refused("InvalidAccessKeyId", client(GATEWAY_FILE, "leaked").get_object, Bucket="logs", Key="ann/file")

    # MinIO's root has no key of its own here.
    root = ROOT["AWS_ACCESS_KEY_ID"]
    (here,) = [name for name in before if "root-app" in dfsctl(f"s3key ls --user {name}", code=None).stdout]
    for key in ("root-app", "root-narrow"):
        dfsctl(f"s3key revoke {key} --user {here}")
    mc("admin", "user", "svcacct", "add", "old", root, "--access-key", "a-root", "--secret-key", secret("a-root"))
    export_again()
    assert left_out(report_of("finish --yes", code=1)) == ["key a-root", "key leaked", "user lee"]
    assert users() == before
    refused("InvalidAccessKeyId", client(GATEWAY_FILE, "a-root").get_object, Bucket="logs", Key="ann/file")


def add_at_minio(name, *policies):
    mc("admin", "user", "add", "old", name, secret(name))
    mc("admin", "policy", "attach", "old", *policies, "--user", name)


def what_was_ended_here_stays_ended():
    """Another `finish` brought back whatever it took for missing. chaos/policies/replaced_secret.py has secrets."""
    for name in ("lee", "max"):
        add_at_minio(name, "logs")
    mc("admin", "group", "add", "old", "night", "max")
    mc("admin", "policy", "attach", "old", "readonly", "--group", "night")
    mc("admin", "policy", "create", "old", "spare", policy_file(POLICIES["logs"]))
    source.create_bucket(Bucket="brief")
    export_again()
    run_all("finish --yes --allow-incomplete")
    assert reads("lee", "logs") and reads("max", "photos")

    for line in ("policy detach logs-2 lee", "group rm night", "policy rm spare", "user set reader --managed false"):
        dfsctl(line)
    gateway.delete_bucket(Bucket="brief")
    # The source changes too, which made the import take its side.
    mc("admin", "policy", "attach", "old", "writeonly", "--user", "lee")
    mc("admin", "policy", "attach", "old", "writeonly", "--user", "max")
    export_again()
    report = report_of("finish --yes --allow-incomplete")
    revived = {
        "a detached policy": reads("lee", "logs"),
        "a removed group": reads("max", "photos"),
        "a removed policy": "spare" in dfsctl("policy ls").stdout,
        "a deleted bucket": allows(gateway.head_bucket, Bucket="brief"),
    }
    assert not any(revived.values()), revived
    assert not users()["reader"]["managed"]
    assert left_out(report) == ["user lee"], report["left_out"]
    assert [note["what"] for note in report["notes"] if "has changed at the source" in note["why"]] == ["user max"]
    assert allows(client(GATEWAY_FILE, "max").put_object, Bucket="photos", Key="of-max", Body=b"new")


def a_policy_that_cannot_be_enforced_gives_nothing_that_it_denies():
    allow = statement("Allow", "GetObject", "photos/*")
    # The first Deny matches no object. The others become more actions than a policy may have here.
    many = [statement("Deny", "Get* Put* List*", f"{name}*") for name in ("photos/secret/", *range(1000, 1150))]
    for name, denies in (("slip", [statement("Deny", "GetObject", "photos/secret/")]), ("long", many)):
        mc("admin", "policy", "create", "old", name, policy_file([allow, *denies]))
        add_at_minio(f"has-{name}", name, "logs")
    export_again()
    named = [f"{remark['what']}: {remark['why']}" for remark in report_of("--dry-run")["left_out"]]
    for start in ("policy slip: ", "policy long: the cluster refuses it"):
        assert any(line.startswith(start) for line in named), named
    run_all("finish --yes --allow-incomplete")
    assert reads("has-slip", "logs") and not reads("has-slip", "photos", "secret/file")
    assert "has-long" in users() and not reads("has-long", "photos", "secret/file") and not reads("has-long", "logs")


def wider_rights_need_their_flag():
    def is_refused(line):
        done = run_all(f"{line} --yes --allow-incomplete", code=1)
        return "--allow-wider-rights" in done.stdout + done.stderr

    os.rename("old-iam-info.zip", "newest.zip")
    shutil.copy("first.zip", "old-iam-info.zip")
    assert is_refused("finish") and reads("ann-app", "logs") and not reads("boss", "logs")
    os.replace("newest.zip", "old-iam-info.zip")

    # `mc anonymous set none` has closed it.
    dfsctl(f"import s3://photos --reopen --s3-credentials minio.env --s3-endpoint {proxy.url}", code=None)
    assert is_refused("finish --with-access") and not reads("anonymous", "photos", "public/file")
    run_all("finish --yes --allow-incomplete --with-access --allow-wider-rights")
    assert reads("anonymous", "photos", "public/file")

    # The rights of lee were changed here, so they follow the source no more.
    mc("admin", "policy", "attach", "old", "not-secret", "--user", "lee")
    add_at_minio("pia", "logs")
    export_again()
    assert is_refused("finish") and "pia" not in users()
    run_all("finish --yes --allow-incomplete --allow-wider-rights")
    assert reads("pia", "logs") and not reads("lee", "logs")


class TakeName(Rule):
    """Between the plan and the copy of `raced`, eve makes a bucket of that name."""

    def before(self, request):
        if self.hit(request):
            dfsctl("bucket create raced")
            dfsctl("bucket set raced --owner eve")


def a_name_that_is_taken_after_the_plan_is_refused():
    source.create_bucket(Bucket="raced")
    put("raced", "file")
    with proxy.faults(TakeName(match=lambda request: request.target.startswith("/raced?lifecycle"), times=1)):
        report = report_of("", code=1)
    assert [failure["message"] for failure in report["failed"]] == ["the bucket raced here belongs to eve"], report
    assert gateway.list_objects_v2(Bucket="raced")["KeyCount"] == 0


fill_minio()
with proxy.faults(WITH_CORS, WITH_BLOCK):
    nothing_takes_effect_before_finish()
    finish_brings_settings_and_names_the_rest()
    each_key_gets_the_same_decisions()
policies_reach_later_buckets_and_outlast_the_bucket_policy()
a_second_run_follows_the_source()
a_second_run_restores_and_takes_over_nothing()
what_was_ended_here_stays_ended()
a_user_whose_keys_were_revoked_does_not_return()
a_policy_that_cannot_be_enforced_gives_nothing_that_it_denies()
wider_rights_need_their_flag()
a_name_that_is_taken_after_the_plan_is_refused()
