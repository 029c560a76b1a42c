"""Nothing becomes public by an ACL or an upload link, and all tools say what is public. Arguments name cases."""

import itertools
import json
import os
import shutil
import sys
from pathlib import Path

import botocore
from botocore.exceptions import ClientError
from helpers import checked, dfsctl, dfsctl_json, until
from own_cluster import own_cluster
from s3_helpers import connect, first_gateway, read_variables

HERE = {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}
NUMBERS = itertools.count(1)


def cluster():
    return Path(os.environ["DFSCTL_CONFIG"]).parent


def s3(user=None):
    return first_gateway(cluster(), user and f"{user}.s3.env")


def anonymous():
    return connect(cluster() / "s3.env", s3().meta.endpoint_url, signature_version=botocore.UNSIGNED)


def allowed(call, bucket, **more):
    try:
        call(Bucket=bucket, **more)
    except ClientError as error:
        assert error.response["Error"]["Code"] == "AccessDenied", error
        return False
    return True


def is_public(bucket, key="a"):
    return allowed(anonymous().get_object, bucket, Key=key)


def new_bucket(acls=False):
    name = f"bucket-{next(NUMBERS)}"
    s3().create_bucket(Bucket=name)
    if acls:
        s3().delete_public_access_block(Bucket=name)
    s3().put_object(Bucket=name, Key="a", Body=b"x")
    return name


def upload_public(bucket):
    s3().put_object(Bucket=bucket, Key="a", Body=b"x", ACL="public-read")


def set_policy(bucket, *statements):
    usual = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
    whole = [usual | more | {"Resource": f"arn:aws:s3:::{bucket}/{keys}"} for keys, more in statements]
    s3().put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": whole}))


def rest(line, body, code=0):
    return json.loads(dfsctl(f"curl -X {line} -d", json.dumps(body), code=code).stdout)


def mc_anonymous(*words, code=0):
    keys = read_variables(cluster() / "s3.env")
    Path("mc/certs/CAs").mkdir(parents=True, exist_ok=True)
    shutil.copy(cluster() / "ca.pem", "mc/certs/CAs")
    login = f"{keys['AWS_ACCESS_KEY_ID']}:{keys['AWS_SECRET_ACCESS_KEY']}"
    url = s3().meta.endpoint_url.replace("://", f"://{login}@")
    variables = {"MC_HOST_dfs": url, "MC_UPDATE": "off", "HOME": str(Path.cwd())}
    command = [os.environ.get("MC", "mc"), "--config-dir=mc", "--json", "anonymous", *words]
    return json.loads(checked(*command, code=code, env=variables).stdout)


def new_buckets_ignore_public_acls():
    s3().create_bucket(Bucket="by-s3")
    s3().create_bucket(Bucket="with-acl", ACL="public-read-write")
    # rclone creates the bucket before each upload, with the ACL of the upload.
    s3().create_bucket(Bucket="with-acl", ACL="public-read")
    dfsctl("bucket create by-dfsctl")
    rest("POST /buckets", {"name": "by-rest"})
    dfsctl("user invite home --new --home-bucket --console https://localhost")
    dfsctl("user add bob")
    dfsctl("s3key create bob --user bob")
    for bucket in ["by-s3", "with-acl", "by-dfsctl", "by-rest", "home"]:
        upload_public(bucket)
        assert not is_public(bucket), bucket
        s3().put_object_acl(Bucket=bucket, Key="a", ACL="authenticated-read")
        assert not allowed(s3("bob").get_object, bucket, Key="a"), bucket
        s3().put_bucket_acl(Bucket=bucket, ACL="public-read-write")
        assert not allowed(anonymous().list_objects_v2, bucket), bucket
        assert not allowed(anonymous().put_object, bucket, Key="b", Body=b"x"), bucket
        shown = dfsctl_json(f"bucket show {bucket}")
        assert not shown["public"] and not shown["public_files"], shown
        assert not s3().get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"]
        assert s3().get_public_access_block(Bucket=bucket)["PublicAccessBlockConfiguration"]["IgnorePublicAcls"]


def the_owner_allows_public_acls():
    bucket = new_bucket()
    upload_public(bucket)
    # Unlike a public access block, the default leaves publishing alone.
    dfsctl(f"ipfs publish dfs://{bucket}/a")
    assert not dfsctl_json(f"bucket public-acls {bucket}")["public_acls"]
    for flag in ["BlockPublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"]:
        s3().put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={flag: True})
        assert not dfsctl_json(f"bucket public-acls {bucket}")["public_acls"] and not is_public(bucket), flag
    nothing = {"BlockPublicPolicy": False, "IgnorePublicAcls": False}
    for allow in [
        lambda: dfsctl(f"bucket public-acls {bucket} allow"),
        lambda: s3().delete_public_access_block(Bucket=bucket),
        lambda: s3().put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=nothing),
    ]:
        assert not is_public(bucket)
        allow()
        until("the ACL to count", lambda: is_public(bucket), seconds=10)
        dfsctl(f"bucket public-acls {bucket} ignore")
        until("the ACL to be ignored", lambda: not is_public(bucket), seconds=10)
    s3().put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={"IgnorePublicAcls": True})
    assert "published files" in dfsctl(f"bucket public-acls {bucket} allow", code=None).stderr
    dfsctl(f"ipfs unpublish dfs://{bucket}/a")
    assert dfsctl_json(f"bucket public-acls {bucket} allow")["public_acls"] and is_public(bucket)


def the_cluster_sets_the_default_of_later_buckets():
    before = new_bucket()
    assert dfsctl_json("cluster public-acls allow")["public_acls"]
    during = new_bucket()
    assert not dfsctl_json("cluster public-acls ignore")["public_acls"]
    buckets = [before, during, new_bucket()]
    for bucket in buckets:
        upload_public(bucket)
    assert [is_public(bucket) for bucket in buckets] == [False, True, False]


def bucket_show_agrees_with_access():
    for statements, wanted in [
        ([("*", {"Condition": HERE})], True),
        ([("in/*", {"Action": "s3:DeleteObject", "Condition": HERE})], True),
        ([("*", {}), ("*", {"Effect": "Deny"})], False),
        ([("home/${aws:username}/*", {})], False),
    ]:
        bucket = new_bucket()
        set_policy(bucket, *statements)
        rows = [row for row in dfsctl_json(f"access dfs://{bucket}/")["entries"] if row["kind"] == "public"]
        reported = any(row[action] != "no" for row in rows for action in ["read", "list", "write", "delete"])
        assert (dfsctl_json(f"bucket show {bucket}")["public"], reported) == (wanted, wanted), statements
        # Tools create their bucket before they upload.
        s3().create_bucket(Bucket=bucket)
    bucket = new_bucket(acls=True)
    s3().put_bucket_acl(Bucket=bucket, GrantWriteACP='uri="http://acs.amazonaws.com/groups/global/AllUsers"')
    assert dfsctl_json(f"bucket show {bucket}")["public"]
    assert dfsctl_json(f"access dfs://{bucket}/")["entries"][0]["kind"] == "public"


def mc_anonymous_sees_shares_and_acls():
    for open_it, permission, way_out in [
        (lambda name: dfsctl(f"bucket share {name} everyone --read"), "download", "bucket unshare {} everyone"),
        (lambda name: dfsctl(f"bucket share {name} everyone --write"), "public", "bucket unshare {} everyone"),
        (lambda name: s3().put_bucket_acl(Bucket=name, ACL="public-read"), "custom", "bucket public-acls {} ignore"),
        (upload_public, "custom", "bucket public-acls {} ignore"),
    ]:
        bucket = new_bucket(acls=True)
        open_it(bucket)
        said = mc_anonymous("get", f"dfs/{bucket}")["permission"]
        assert said == permission, f"{said}, not {permission}"
        for change in [("none", f"dfs/{bucket}"), ("download", f"dfs/{bucket}/site")]:
            assert way_out.format(bucket) in json.dumps(mc_anonymous("set", *change, code=1))
        assert dfsctl_json(f"bucket policy {bucket}")["policy"] is None
        # Other clients mean the stored policy.
        s3().delete_bucket_policy(Bucket=bucket)
        dfsctl(way_out.format(bucket))
        mc_anonymous("set", "none", f"dfs/{bucket}")
        assert mc_anonymous("get", f"dfs/{bucket}")["permission"] == "private" and not is_public(bucket)
    bucket = new_bucket(acls=True)
    upload_public(bucket)
    s3().put_object_acl(Bucket=bucket, Key="a", ACL="private")
    assert mc_anonymous("get", f"dfs/{bucket}")["permission"] == "private"


def an_upload_link_into_a_shared_folder_needs_consent():
    draft = {"StringEquals": {"s3:ExistingObjectTag/state": "draft"}}
    for share, is_shared in [
        (lambda name: dfsctl(f"bucket share {name} everyone --read"), True),
        (lambda name: set_policy(name, ("*.pdf", {})), True),
        (lambda name: set_policy(name, ("in/*", {"Condition": HERE})), True),
        (lambda name: set_policy(name, ("*", {}), ("*", {"Effect": "Deny", "Condition": draft})), True),
        (lambda name: dfsctl(f"bucket set {name} --publish unixfs-v1-2025"), True),
        (lambda name: dfsctl(f"bucket share {name} authenticated --read"), True),
        (lambda name: dfsctl(f"share dfs://{name}/"), True),
        (lambda name: set_policy(name, ("in/site/*", {}), ("out/*", {})), False),
        (lambda name: set_policy(name, ("*", {}), ("in/*", {"Effect": "Deny"})), False),
        (lambda name: set_policy(name, ("*", {"Condition": draft})), False),
    ]:
        bucket = new_bucket()
        share(bucket)
        line, link = f"share --upload dfs://{bucket}/in/", {"path": f"/{bucket}/in/", "max_bytes": 9, "max_files": 1}
        done = dfsctl(line, code=None)
        assert (done.returncode != 0) == ("--allow-shared" in done.stderr) == is_shared, (bucket, done.stderr)
        if is_shared:
            assert rest("POST /upload_links", link, code=None).get("reason") == "upload_folder_shared"
            assert not dfsctl_json(f"share ls dfs://{bucket}/in/")["links"]
            dfsctl(f"{line} --allow-shared")
            rest("POST /upload_links", link | {"allow_shared": True})


def sharing_a_folder_with_an_upload_link_needs_consent():
    def policy(bucket, keys):
        statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
        statement["Resource"] = f"arn:aws:s3:::{bucket}/{keys}"
        Path("policy.json").write_text(json.dumps({"Statement": [statement]}))
        return f"bucket policy {bucket} --set policy.json"

    def with_upload_link():
        bucket = new_bucket()
        for key in ("in/sub/a", "out/a"):
            s3().put_object(Bucket=bucket, Key=key, Body=b"x")
        dfsctl(f"share --upload dfs://{bucket}/in/")
        return bucket

    for line in [
        lambda name: f"share dfs://{name}/in/",
        lambda name: f"share dfs://{name}/",
        lambda name: f"bucket share {name} everyone --read",
        lambda name: f"bucket share {name} authenticated --read",
        lambda name: f"share grant dfs://{name}/in/ authenticated --read",
        lambda name: f"bucket set {name} --publish unixfs-v1-2025",
        lambda name: policy(name, "*.pdf"),
    ]:
        sharing = line(with_upload_link())
        done = dfsctl(sharing, code=None)
        assert done.returncode and "--allow-shared" in done.stderr, (sharing, done.stderr)
        dfsctl(f"{sharing} --allow-shared")

    bucket = with_upload_link()
    dfsctl("user add colleague")
    for harmless in ["dfs://{}/out/", "dfs://{}/in/sub/", "dfs://{}/a", "grant dfs://{}/in/ colleague --read"]:
        dfsctl(f"share {harmless.format(bucket)}")
    dfsctl(policy(bucket, "out/*"))
    try:
        set_policy(bucket, ("*", {}))
    except ClientError as error:
        assert "upload link" in str(error), error
    assert not is_public(bucket)
    for line, body in [
        ("POST /links", {"path": f"/{bucket}/in/"}),
        ("PUT /folders/grants", {"path": f"/{bucket}/in/", "with": "authenticated", "access": "read"}),
        (f"PUT /buckets/{bucket}/permissions", {"with": "everyone", "access": "read"}),
    ]:
        assert rest(line, body, code=None).get("reason") == "upload_folder_shared", line
        rest(line, body | {"allow_shared": True})
    # It widens nothing any more.
    dfsctl(f"share dfs://{bucket}/")

    bucket = with_upload_link()
    dfsctl("share rm", dfsctl_json(f"share ls dfs://{bucket}/in/")["links"][0]["link_id"])
    dfsctl(f"bucket share {bucket} everyone --read")


CASES = {
    case.__name__: case
    for case in [
        new_buckets_ignore_public_acls,
        the_owner_allows_public_acls,
        the_cluster_sets_the_default_of_later_buckets,
        bucket_show_agrees_with_access,
        mc_anonymous_sees_shares_and_acls,
        an_upload_link_into_a_shared_folder_needs_consent,
        sharing_a_folder_with_an_upload_link_needs_consent,
    ]
}

if __name__ == "__main__":
    failed = False
    with own_cluster(gateways=1):
        for name in sys.argv[1:] or CASES:
            try:
                CASES[name]()
                print(f"  ok      {name}")
            except (AssertionError, ClientError) as error:
                failed = True
                print(f"  FAILED  {name}: {error!r}")
    sys.exit(failed)
