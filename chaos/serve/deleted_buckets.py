"""What neither the deletion of a bucket nor a lifecycle rule may destroy. CHAOS_CASES names single cases."""

import json
import os
from pathlib import Path

import botocore.exceptions
from helpers import dfsctl, dfsctl_json, until
from own_cluster import own_cluster
from s3_helpers import connect, first_gateway

FILES = {"small": b"small", "a/large": os.urandom(100_000)}


def cluster():
    return Path(os.environ["DFSCTL_CONFIG"]).parent


def error_of(call, **arguments):
    try:
        call(**arguments)
    except botocore.exceptions.ClientError as error:
        return error.response["Error"]["Code"]


def fill(s3, bucket, files):
    for key, body in files.items():
        s3.put_object(Bucket=bucket, Key=key, Body=body)


def force_remove(s3, bucket):
    """As `mc rb --force` does it."""
    for version in s3.list_object_versions(Bucket=bucket).get("Versions", []):
        s3.delete_object(Bucket=bucket, Key=version["Key"], VersionId=version["VersionId"])
    s3.delete_bucket(Bucket=bucket)


def restored_files(s3, bucket, flags=""):
    dfsctl(f"restore -r dfs://{bucket}/ {flags}")
    keys = [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket)["Contents"]]
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


def deleted(name, caller=""):
    return [bucket for bucket in dfsctl_json(f"{caller} bucket ls --deleted")["buckets"] if bucket["name"] == name]


def with_key(name, options):
    """The option with which dfsctl uses a new API key."""
    key = Path(f"{name}.key").absolute()
    dfsctl(f"apikey create {name} {options} --key-file", key)
    lines = (cluster() / "dfsctl.toml").read_text().splitlines()
    config = cluster() / f"{name}.toml"
    config.write_text("\n".join(f'api_key_file = "{key}"' if "api_key_file" in line else line for line in lines))
    return f"--config {config}"


def a_bucket_returns_private_after_a_rotation(s3):
    s3.create_bucket(Bucket="photos")
    fill(s3, "photos", FILES)
    dfsctl("bucket share photos everyone --read")
    dfsctl("share dfs://photos/")
    s3.put_bucket_website(Bucket="photos", WebsiteConfiguration={"IndexDocument": {"Suffix": "small"}})
    s3.create_multipart_upload(Bucket="photos", Key="unfinished")
    force_remove(s3, "photos")
    assert error_of(s3.list_objects_v2, Bucket="photos") == "NoSuchBucket"
    assert dfsctl_json("cluster status")["kept_bytes"] == sum(map(len, FILES.values()))

    key_files = sorted(cluster().rglob("master.key"))
    dfsctl("key add", key_files[0])
    for file in key_files[1:]:
        file.write_bytes(key_files[0].read_bytes())
    dfsctl("key rotate")
    for file in key_files:
        dfsctl("key prune", file)
    dfsctl("cluster fsck --verify")

    bucket = dfsctl_json("bucket restore photos")
    assert not bucket["public"] and not bucket["permissions"], bucket
    assert error_of(s3.get_bucket_website, Bucket="photos") == "NoSuchWebsiteConfiguration"
    assert not dfsctl_json("share ls")["links"] and not s3.list_multipart_uploads(Bucket="photos").get("Uploads")
    assert restored_files(s3, "photos") == FILES and not deleted("photos")


def versions_that_s3_deletes_stay_in_the_trash(s3):
    s3.create_bucket(Bucket="history")
    file = {"Bucket": "history", "Key": "small"}
    s3.put_object(**file, Body=b"null")
    dfsctl("bucket set history --versioning on")
    good, bad = (s3.put_object(**file, Body=body)["VersionId"] for body in (b"good", b"bad"))
    for _ in range(2):
        s3.delete_object(**file, VersionId=bad)
    assert error_of(s3.get_object, **file, VersionId=bad) == "NoSuchVersion"
    assert error_of(s3.copy_object, **file, CopySource=file | {"VersionId": bad}) == "NoSuchVersion"
    assert [one["VersionId"] for one in s3.list_object_versions(Bucket="history")["Versions"]] == [good, "null"]
    dfsctl("rm dfs://history/small")
    assert restored_files(s3, "history") == {"small": b"good"}

    fill(s3, "history", FILES)
    for marker in s3.list_object_versions(Bucket="history")["DeleteMarkers"]:
        s3.delete_object(**file, VersionId=marker["VersionId"])
    force_remove(s3, "history")
    assert [bucket["trash_versions"] for bucket in deleted("history")] == [4 + len(FILES)]
    dfsctl("bucket restore history")
    assert restored_files(s3, "history", "--allow-gaps") == FILES
    dfsctl("cluster fsck --verify")


def several_of_one_name_are_told_apart(s3):
    for body in (b"first", b"second"):
        s3.create_bucket(Bucket="twice")
        fill(s3, "twice", {"a": body})
        force_remove(s3, "twice")
    s3.create_bucket(Bucket="twice")
    first, second = (bucket["bucket_id"] for bucket in deleted("twice"))
    for command in ("restore", "purge"):
        assert "--id" in dfsctl(f"bucket {command} twice", code=2).stderr
    assert "--as" in dfsctl(f"bucket restore twice --id {first}", code=4).stderr
    assert dfsctl_json(f"bucket purge twice --id {second}")["key_erased_by"]
    dfsctl("bucket restore twice --as once")
    assert restored_files(s3, "once") == {"a": b"first"}
    dfsctl("bucket restore twice --as again", code=3)


def only_the_owner_and_administrators_purge(s3):
    for user in ("ann", "bob"):
        dfsctl(f"user add {user}")
    ann, bob = with_key("ann-all", "--user ann"), with_key("bob-all", "--user bob")
    dfsctl(f"{ann} bucket create anns")
    dfsctl(f"{ann} bucket share anns bob --manage")
    limited = with_key("limited", "--user ann --bucket anns")
    fill(s3, "anns", FILES)
    dfsctl("rm -r dfs://anns/")
    for caller in (bob, limited):
        assert "only its owner" in dfsctl(f"{caller} bucket rm --purge-trash anns", code=5).stderr
    dfsctl("s3key create tool --user ann")
    connect("tool.s3.env").delete_bucket(Bucket="anns")
    dfsctl(f"{bob} bucket purge anns", code=3)
    dfsctl(f"{limited} bucket purge anns", code=5)
    assert [bucket["trash_versions"] for bucket in deleted("anns", ann)] == [len(FILES)]

    dfsctl("user rm ann")
    assert dfsctl_json("bucket restore anns")["owner_name"] == "admin"
    assert restored_files(s3, "anns") == FILES


def another_name_ends_no_deny(s3):
    dfsctl("user add cy")
    cy = with_key("cy-all", "--user cy")
    dfsctl(f"{cy} bucket create firm")
    fill(s3, "firm", FILES)
    deny = {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::firm/a/*"}
    Path("deny.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    dfsctl("policy put closed deny.json")
    dfsctl("policy attach closed cy")
    force_remove(s3, "firm")
    assert "its own name" in dfsctl(f"{cy} bucket restore firm --as open", code=5).stderr
    dfsctl(f"{cy} bucket restore firm")


def a_bucket_goes_with_the_last_file_of_its_trash(s3):
    for name, retention in (("brief", "3s"), ("none", "0")):
        dfsctl(f"bucket create {name} --trash-retention {retention}")
        fill(s3, name, FILES)
        force_remove(s3, name)
        assert bool(deleted(name)) == (name == "brief")
    until("the trash to expire", lambda: not deleted("brief"))


def delete_markers_push_no_version_out(s3):
    dfsctl("bucket create kept --versioning on")
    for body in (b"1", b"2", b"3"):
        fill(s3, "kept", {"a": body})
    for _ in range(3):
        s3.delete_object(Bucket="kept", Key="a")
    # The walk reaches this key last, and its versions are the youngest.
    for body in (b"1", b"2", b"3", b"4"):
        fill(s3, "kept", {"z": body})
    dfsctl("bucket lifecycle kept --set old --past 1 --keep-versions 2")

    def bodies(key):
        versions = s3.list_object_versions(Bucket="kept", Prefix=key).get("Versions", [])
        return [s3.get_object(Bucket="kept", Key=key, VersionId=one["VersionId"])["Body"].read() for one in versions]

    until("the rule", lambda: len(bodies("z")) == 3, tolerated=botocore.exceptions.ClientError)
    assert bodies("a") == [b"3", b"2"]


def from_file(rules, code, flags=""):
    """A dry run must decide as the real one."""
    Path("rules.json").write_text(json.dumps([{"Status": "Enabled"} | rule for rule in rules]))
    line = f"bucket lifecycle rules --from-file rules.json {flags}"
    dfsctl(f"{line} --dry-run", code=code)
    return dfsctl_json(line, code=code).get("rules")


def an_empty_prefix_is_refused(_):
    dfsctl("bucket lifecycle rules --set all --prefix '' --files 30", code=2)
    rule = {"Filter": {"Prefix": ""}, "Expiration": {"Days": 30}}
    from_file([rule], 2)
    assert from_file([rule], 0, "--whole-bucket")[0]["files_days"] == 30


def a_truth_value_is_never_misread(_):
    assert from_file([{"Expiration": {"ExpiredObjectDeleteMarker": "True"}}], 0)[0]["lone_delete_markers"]
    for value in ("yes", False):
        from_file([{"Expiration": {"ExpiredObjectDeleteMarker": value}}], 2)
    from_file([{"ID": "twice", "Prefix": prefix, "Expiration": {"Days": 1}} for prefix in "ab"], 2)


def numbers_and_dates_of_other_programs_are_taken(_):
    rule = {"Filter": {"ObjectSizeGreaterThan": 1024.0}, "Expiration": {"Date": "2040-01-01T00:00:00+0000"}}
    [taken] = from_file([rule], 0)
    assert (taken["larger_than"], taken["files_from"]) == (1024, "2040-01-01T00:00:00Z"), taken


def a_thousand_rules_are_taken(s3):
    rules = [
        {"ID": f"rule-{n}", "Filter": {"Prefix": f"tenant-{n}/"}, "Status": "Enabled", "Expiration": {"Days": 1}}
        for n in range(1001)
    ]
    change = s3.put_bucket_lifecycle_configuration
    change(Bucket="rules", LifecycleConfiguration={"Rules": rules[:1000]})
    assert error_of(change, Bucket="rules", LifecycleConfiguration={"Rules": rules}) == "InvalidArgument"
    assert s3.get_bucket_lifecycle_configuration(Bucket="rules")["Rules"] == rules[:1000]
    fill(s3, "rules", {"tenant-999/a": b"a", "tenant-1000/a": b"a"})
    until("the last rule", lambda: s3.list_objects_v2(Bucket="rules")["KeyCount"] == 1)


CASES = [
    a_bucket_returns_private_after_a_rotation,
    versions_that_s3_deletes_stay_in_the_trash,
    several_of_one_name_are_told_apart,
    only_the_owner_and_administrators_purge,
    another_name_ends_no_deny,
    a_bucket_goes_with_the_last_file_of_its_trash,
    delete_markers_push_no_version_out,
    an_empty_prefix_is_refused,
    a_truth_value_is_never_misread,
    numbers_and_dates_of_other_programs_are_taken,
    a_thousand_rules_are_taken,
]


def main():
    failed = []
    with own_cluster(gateways=1, DFS_LIFECYCLE_DAY_MS="1000"):
        s3 = first_gateway(cluster())
        s3.create_bucket(Bucket="rules")
        for case in CASES:
            if case.__name__ in os.environ.get("CHAOS_CASES", case.__name__).split(","):
                try:
                    case(s3)
                    print(f"ok: {case.__name__}", flush=True)
                except (AssertionError, botocore.exceptions.ClientError) as error:
                    line = error.__traceback__.tb_next.tb_lineno
                    print(f"FAILED: {case.__name__}, line {line}: {error}", flush=True)
                    failed.append(case.__name__)
    assert not failed, failed


main()
