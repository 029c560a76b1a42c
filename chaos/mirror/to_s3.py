"""A mirror to a real MinIO, whose program is MINIO."""

import json
import os
import random
import re
import secrets
import socket
import subprocess
import tempfile
from pathlib import Path

import botocore.exceptions
from helpers import until
from refusing import refusing
from s3_helpers import connect, first_gateway, without_expect
from sites import Cluster, Follower, forget_checkpoints, run_cases, site

CREDENTIALS = Path("minio.env").absolute()
TWENTY = {f"f{number:02}": f"first {number}".encode() for number in range(20)}
ODD_KEYS = ["a b", " lead", "trail ", "plus+%20", "ü/€", "q?x=1&y#z", "<&>\"'", "line\nbreak", "a-b", "a/b", "a0", "m/"]


class Minio:
    def __init__(self):
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.address = f"127.0.0.1:{free.getsockname()[1]}"
        self.secret = secrets.token_hex(16)
        CREDENTIALS.write_text(
            f"AWS_ENDPOINT_URL=http://{self.address}\nAWS_REGION=us-east-1\n"
            f"AWS_ACCESS_KEY_ID=chaos\nAWS_SECRET_ACCESS_KEY={self.secret}\n"
        )

    def start(self):
        settings = dict.fromkeys(["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER"], "off")
        settings |= {"MINIO_ROOT_USER": "chaos", "MINIO_ROOT_PASSWORD": self.secret}
        settings |= {"MINIO_CI_CD": "on", "HOME": os.getcwd()}
        with open("minio.log", "a") as log:
            command = [os.environ["MINIO"], "server", "--address", self.address, "minio-data"]
            self.process = subprocess.Popen(command, env=settings, stdout=log, stderr=log)
        until("MinIO", s3.list_buckets, tolerated=(botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError))

    def kill(self):
        self.process.kill()
        self.process.wait()


minio = Minio()
s3 = without_expect(connect(CREDENTIALS, retries={"total_max_attempts": 1}))
gateway = without_expect(first_gateway(site.dir))


def flags(to="s3://"):
    return ["--to", to, "--s3-credentials", str(CREDENTIALS), "--s3-retry-time", "1", "--allow-plaintext"]


def mirror(bucket, *more, to="s3://", **expected):
    return site.run("mirror", bucket, *flags(to), *more, **expected)


def small(bucket, *more, **expected):
    return mirror(bucket, "--incremental", "--delete", *more, full_passes=0, **expected)


def objects(bucket):
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket)
    keys = [one["Key"] for page in pages for one in page.get("Contents", [])]
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


def put(client, bucket, files, **more):
    for key, content in files.items():
        client.put_object(Bucket=bucket, Key=key, Body=content, **more)


def mirrored(bucket, files, *options):
    site.run("bucket", "create", bucket, *options)
    put(gateway, bucket, files)
    mirror(bucket, copied=len(files))


def says_what_it_is_and_refuses_nonsense():
    site.run("bucket", "create", "said")
    said = site.run("mirror", "said", *flags()[:-1], exits=(2,))["failed"][0]["message"]
    assert "--allow-plaintext" in said and "no fail-back" in said, said
    mirror("said")
    for wrong in [
        ["fail-back", "said", "--from", "s3://said"],
        ["mirror", "--all", *flags("s3://one")],
        ["mirror", "said", "other", *flags("s3://one")],
        ["mirror", "said", *flags("s3://one/../two")],
        ["mirror", "said", *flags(site.config)],
    ]:
        site.run(*wrong, exits=(2,))
    Path("wrong.env").write_text(CREDENTIALS.read_text().replace(minio.secret, "wrong"))
    wrong_key = ["--to", "s3://", "--s3-credentials", "wrong.env", "--allow-plaintext"]
    site.run("mirror", "said", *wrong_key, exits=(5,), failures=1)
    mirror("said", "--dry-run", to="s3://not-made")
    assert "not-made" not in [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]


def every_kind_of_change():
    def head(key):
        tags = s3.get_object_tagging(Bucket="kinds", Key=key)["TagSet"]
        return s3.head_object(Bucket="kinds", Key=key) | {"Tags": {tag["Key"]: tag["Value"] for tag in tags}}

    mirrored("kinds", TWENTY | {"old/a": b"a", "old/deep/b": b"b"}, "--versioning", "on")
    assert s3.get_bucket_versioning(Bucket="kinds")["Status"] == "Enabled"
    labels = {"ContentType": "a/b", "CacheControl": "no-cache", "Metadata": {"by": "ann"}, "Tagging": "k=v%20w"}
    put(gateway, "kinds", {"f00": TWENTY["f00"]}, **labels)
    site.run("mv", "-r", "dfs://kinds/old/", "dfs://kinds/new/")
    small("kinds", copied=3, deleted=2)
    assert head("f00")["Tags"] == {"k": "v w"}
    site.run("tag", "--clear", "dfs://kinds/f00")
    site.run("tag", "dfs://kinds/f01", "seen=yes")
    site.chmod("kinds", "f04", 0o700)
    small("kinds", tagged=3, copied=0, sent_bytes=0)
    copy = head("f00")
    assert [copy["ContentType"], copy["CacheControl"], copy["Metadata"]["by"]] == ["a/b", "no-cache", "ann"], copy
    assert [copy["Tags"], head("f01")["Tags"], head("f04")["Metadata"]["mode"]] == [{}, {"seen": "yes"}, "100700"]
    site.put("kinds", {"f02": "second"})
    site.run("rm", "dfs://kinds/f03")
    small("kinds", copied=1, deleted=1)
    for key in ["f02", "f03"]:
        newest = site.run("stat", "--versions", f"dfs://kinds/{key}")["versions"][0]["version"]
        site.run("rm", "--force", "--version", str(newest), f"dfs://kinds/{key}")
    small("kinds", copied=2)
    assert objects("kinds") == TWENTY | {"new/a": b"a", "new/deep/b": b"b"}
    forget_checkpoints()
    mirror("kinds", "--delete", copied=0, tagged=0, deleted=0, unchanged=22)


def objects_of_others_stay():
    mirrored("others", TWENTY)
    stamp = s3.head_object(Bucket="others", Key="f00")["Metadata"]
    put(s3, "others", {"own": b"own", "taken": b"theirs", "f01": b"theirs"})
    put(s3, "others", {"f00": b"edited, with the stamp"}, Metadata=stamp)
    s3.copy_object(Bucket="others", Key="saved", CopySource="others/f02")
    before = objects("others")
    site.put("others", {"taken": "ours", "own": "for a moment"})
    site.run("rm", "dfs://others/f00", "dfs://others/f01", "dfs://others/own")
    assert small("others", exits=(4,), failures=1, deleted=0)["failed"][0]["path"] == "dfs://others/taken"
    mirror("others", "--delete", exits=(4,), failures=1, deleted=0)
    assert objects("others") == before
    s3.delete_object(Bucket="others", Key="f03")
    mirror("others", "--delete", "--overwrite", copied=2, deleted=0)
    assert objects("others") == before | {"taken": b"ours"}


def a_bucket_that_was_made_anew():
    """The first folder created the bucket again, and the second one took it for the old one."""
    site.run("bucket", "create", "anew")
    site.put("anew", {"x/a": "a", "y/b": "b"})
    for _ in range(2):
        site.run("mirror", "dfs://anew/x/", "dfs://anew/y/", *flags(), "--incremental", copied=2)
        for version in s3.list_object_versions(Bucket="anew")["Versions"]:
            s3.delete_object(Bucket="anew", Key=version["Key"], VersionId=version["VersionId"])
        s3.delete_bucket(Bucket="anew")


def what_the_server_keeps():
    def holds_back(words):
        [failure] = mirror("keeps", "--delete", exits=(1, 4), deleted=0, synced_as_of=None)["failed"]
        assert failure["code"] == "short_retention" and words in failure["message"], failure
        assert objects("keeps") == TWENTY | {"new": b"new"}

    def expire(days):
        rule = {"ID": "old", "Status": "Enabled", "Filter": {}, "NoncurrentVersionExpiration": {"NoncurrentDays": days}}
        s3.put_bucket_lifecycle_configuration(Bucket="keeps", LifecycleConfiguration={"Rules": [rule]})

    s3.create_bucket(Bucket="keeps")
    mirrored("keeps", TWENTY)
    site.put("keeps", {"f00": "second", "new": "new"})
    site.run("rm", "dfs://keeps/f01")
    holds_back("versioning")
    s3.put_bucket_versioning(Bucket="keeps", VersioningConfiguration={"Status": "Enabled"})
    expire(29)
    holds_back("lifecycle")
    expire(30)
    small("keeps", copied=1, deleted=1)
    everyone = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::keeps/*"}
    s3.put_bucket_policy(Bucket="keeps", Policy=json.dumps({"Version": "2012-10-17", "Statement": [everyone]}))
    assert "--allow-shared" in mirror("keeps", exits=(1,))["failed"][0]["message"]


def the_settings_of_new_buckets():
    mirrored("plain", {"a": b"a"})
    assert s3.get_bucket_versioning(Bucket="plain").get("Status") == "Enabled"
    [rule] = s3.get_bucket_lifecycle_configuration(Bucket="plain")["Rules"]
    assert rule["NoncurrentVersionExpiration"] == {"NoncurrentDays": 30}, rule
    mirrored("locked", {"a": b"a"}, "--lock", "governance=2d")
    rule = s3.get_object_lock_configuration(Bucket="locked")["ObjectLockConfiguration"]["Rule"]
    assert rule == {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 2}}, rule


def a_server_without_tags_or_versions():
    """A tagged file never arrived. R2 responds with 501, and B2 with 400."""
    files = {"small": b"small", "large": random.Random(1).randbytes(17 << 20)}
    for status in [501, 400]:
        bucket = f"untagged-{status}"
        site.run("bucket", "create", bucket)
        put(gateway, bucket, files, Tagging="class=gold")
        with refusing(minio.address, status) as url:
            through = ["--s3-endpoint", url]
            for sent in [sum(map(len, files.values())), 0]:
                report = mirror(bucket, *through, exits=(1,), failures=2, synced_as_of=None)
                assert objects(bucket) == files and report["sent_bytes"] == sent, report
                assert all(one["code"] == "tags_refused" and "class=gold" in one["message"] for one in report["failed"])
            mirror(bucket, *through, "--allow-lost-tags", unchanged=2)
            site.put(bucket, {"small": "second"})
            [failure] = mirror(bucket, *through, "--allow-lost-tags", exits=(4,))["failed"]
            assert failure["code"] == "short_retention" and objects(bucket) == files, failure
        mirror(bucket, "--allow-short-retention", copied=1, tagged=1)
        assert s3.get_object_tagging(Bucket=bucket, Key="large")["TagSet"]


def large_files():
    """At and around the size of a part, from an erasure code. The bucket has Object Lock, which demands Content-MD5."""
    site.run("bucket", "create", "large", "--erasure", "2+1")
    s3.create_bucket(Bucket="large", ObjectLockEnabledForBucket=True)
    files = {str(size): random.Random(size).randbytes(size) for size in [0, 16 << 20, (16 << 20) + 1, 48 << 20]}
    for name, content in files.items():
        Path("large").write_bytes(content)
        site.run("put", "large", f"dfs://large/{name}")
    mirror("large", copied=4, sent_bytes=sum(map(len, files.values())))
    largest = str(48 << 20)
    site.run("tag", f"dfs://large/{largest}", "size=large")
    small("large", tagged=1, sent_bytes=0)
    assert objects("large") == files
    files[largest] = files[largest][: 17 << 20]
    Path("large").write_bytes(files[largest])
    site.run("put", "large", f"dfs://large/{largest}")
    small("large", copied=1)
    assert objects("large") == files and "Uploads" not in s3.list_multipart_uploads(Bucket="large")


def odd_keys():
    site.run("bucket", "create", "odd")
    s3.create_bucket(Bucket="offsite")
    put(s3, "offsite", {"beside": b"own", "in side/": b""})
    files = {key: b"" if key.endswith("/") else key.encode() for key in ODD_KEYS}
    refused = ["../beside", "x/./y", "x//y", "/abs", "n" * 300]
    put(gateway, "odd", files | dict.fromkeys(refused, b"refused"))
    to = "s3://offsite/in side"
    failed = mirror("odd", to=to, exits=(1,), copied=len(files))["failed"]
    assert sorted(one["path"] for one in failed) == sorted(f"dfs://odd/{key}" for key in refused), failed
    own = {"beside": b"own", "in side/": b""}
    assert objects("offsite") == own | {f"in side/{key}": content for key, content in files.items()}
    for key in refused:
        gateway.delete_object(Bucket="odd", Key=key)
    small("odd", to=to, failures=0)
    mirror("odd", "--delete", to=to, copied=0, deleted=0, unchanged=len(files))
    for key in files:
        gateway.delete_object(Bucket="odd", Key=key)
    mirror("odd", "--delete", to=to, exits=(4,), stopped=1)
    mirror("odd", "--delete", "--force", "--allow-short-retention", to=to, deleted=len(files))
    assert objects("offsite") == own


def copies_that_the_server_hides():
    """MinIO lists nothing below `notes/` beside an object `notes`, and the mirror said that it was in sync."""

    def hides(keys, *more):
        report = mirror("hidden", "--delete", *more, exits=(1, 4), failures=len(keys), synced_as_of=None)
        named = [(one["path"], one["code"]) for one in report["failed"]]
        assert named == [(f"dfs://hidden/{key}", "hidden_copy") for key in keys], report

    mirrored("hidden", TWENTY | {"notes": b"file", "old/deep/a": b"a"}, "--versioning", "on")
    put(gateway, "hidden", {"notes/2027.txt": b"inside"})
    for more in [["--incremental"], ["--incremental"], [], ["--dry-run"]]:
        hides(["notes/2027.txt"], *more)
    put(gateway, "hidden", {"old": b"comes second", "notes/": b""})
    hides(["notes/2027.txt", "old/deep/a"], "--incremental")
    # A delete marker hides as much. The delete of a hidden copy is passed on.
    site.run("rm", "dfs://hidden/notes", "dfs://hidden/old/deep/a")
    hides(["notes/2027.txt"])
    assert not s3.list_objects_v2(Bucket="hidden", Prefix="old/deep/").get("Contents")
    listed = s3.list_object_versions(Bucket="hidden", Prefix="notes")
    for version in listed["Versions"] + listed["DeleteMarkers"]:
        if version["Key"] == "notes":
            s3.delete_object(Bucket="hidden", Key="notes", VersionId=version["VersionId"])
    small("hidden", failures=0)
    assert objects("hidden") == TWENTY | {"old": b"comes second", "notes/": b"", "notes/2027.txt": b"inside"}


def more_than_a_page():
    site.run("bucket", "create", "paged")
    site.put("paged", {f"{number:04} +": "" for number in range(1010)})
    mirror("paged", copied=1010)
    site.run("rm", "dfs://paged/1005 +")
    mirror("paged", "--delete", copied=0, deleted=1, unchanged=1009)


def through_an_outage():
    mirrored("outage", TWENTY)
    with Follower("outage", *flags(), "--delete", "--interval=200ms") as follower:
        until("a pass", follower.passes)
        minio.kill()
        site.put("outage", {"f00": "second", "new": "new"})
        site.run("rm", "dfs://outage/f01")
        follower.reaches(failures=2)
        first, second = [report for report in follower.passes() if report["failures"]][:2]
        assert first["synced_as_of"] == second["synced_as_of"] and first["lag_seconds"] < second["lag_seconds"]
        minio.start()
        follower.reaches(copied=2, deleted=1)
        assert follower.total("full_passes") == 0
    expected = TWENTY | {"f00": b"second", "new": b"new"}
    assert objects("outage") == {key: content for key, content in expected.items() if key != "f01"}


def the_source_as_its_own_destination():
    site.run("bucket", "create", "loop")
    site.put("loop", {"a": "a"})
    command = ["mirror", "loop", "--to", "s3://loop/copy", "--s3-credentials", str(site.dir / "s3.env")]
    command.append("--allow-plaintext")
    site.run(*command, copied=1)
    assert "the source's gateway" in site.run(*command, exits=(4,), copied=0)["failed"][0]["message"]


def a_source_that_went_back():
    mirrored("back", TWENTY, "--keep", "0")
    with tempfile.TemporaryDirectory() as folder:
        site.snapshot(folder)
        site.put("back", {"f00": "later", "late": "late"})
        small("back", copied=2)
        site.roll_back(folder)
    site.put("back", {"x": "after", "y": "last"})
    before = objects("back")
    [stop] = mirror("back", "--incremental", "--delete", exits=(4,))["failed"]
    assert stop["code"] == "source_diverged" and "dfsctl import" in stop["message"], stop
    assert objects("back") == before


def reader(bucket, *statements):
    """The site as a managed user sees it who has these statements: an effect, actions, and a pattern of keys."""
    site.run("user", "add", bucket, "--managed", "--key-file", str(site.dir / f"{bucket}.key"))
    config = re.sub(r"(?m)^api_key_file *=.*", f'api_key_file = "{bucket}.key"', Path(site.config).read_text())
    (site.dir / f"{bucket}.toml").write_text(config)
    set_policy(bucket, *statements)
    site.run("policy", "attach", bucket, bucket)
    return Cluster(site.dir, f"{bucket}.toml")


def set_policy(bucket, *statements):
    arn = f"arn:aws:s3:::{bucket}"
    written = [{"Effect": "Allow", "Action": "s3:ListBucket", "Resource": arn}]
    for effect, actions, keys in statements:
        written.append({"Effect": effect, "Action": actions.split(), "Resource": f"{arn}/{keys}"})
    Path("policy.json").write_text(json.dumps({"Statement": written}))
    site.run("policy", "put", bucket, "policy.json")


def a_change_of_rights_hides_no_rollback():
    """The feed of such a user begins at the last change of its rights. The mirror took a lost file for deleted."""
    reads = ("Allow", "s3:GetObject s3:GetObjectTagging", "*")
    mirrored("rights", TWENTY, "--keep", "0")
    user = reader("rights", reads)

    def one_pass(*more, **expected):
        return user.run("mirror", "rights", *flags(), "--incremental", *more, **expected)

    site.run("rm", "dfs://rights/f19")
    one_pass()
    set_policy("rights", reads, reads)
    one_pass("--delete", deleted=1)
    with tempfile.TemporaryDirectory() as folder:
        site.snapshot(folder)
        site.put("rights", {"late": "the only copy"})
        one_pass("--delete", copied=1)
        site.roll_back(folder)
    site.put("rights", {f"after/{number}": "x" for number in range(30)})
    for number in range(10):
        set_policy("rights", *[reads] * (number % 2 + 1))
    for _ in range(2):
        [stop] = one_pass("--delete", exits=(4,))["failed"]
        assert stop["code"] == "source_diverged" and objects("rights")["late"] == b"the only copy", stop
        # A pass that deletes nothing does not make the mirror forget.
        one_pass()
    user.run("mirror", "rights", *flags(), "--delete", "--force", deleted=1)
    one_pass("--delete", failures=0)


def labels_that_the_mirror_may_not_read():
    """The mirror took them for absent: it stripped the copies, or made them without tags, and was in sync."""
    site.run("bucket", "create", "labels")
    labels = {"Tagging": "class=secret", "ContentType": "text/csv"}
    put(gateway, "labels", {"hr/old": b"1"}, **labels)
    put(gateway, "labels", {"plain": b"2"})
    mirror("labels", copied=2)
    put(gateway, "labels", {"new": b"3"}, **labels)

    def fails_for(*keys):
        report = user.run("mirror", "labels", *flags(), exits=(1, 5), synced_as_of=None)
        assert sorted(one["path"] for one in report["failed"]) == [f"dfs://labels/{key}" for key in keys], report
        assert s3.head_object(Bucket="labels", Key="hr/old")["ContentType"] == "text/csv"
        assert s3.get_object_tagging(Bucket="labels", Key="hr/old")["TagSet"]

    user = reader("labels", ("Allow", "s3:GetObject", "*"))
    fails_for("hr/old", "new")
    assert "new" not in objects("labels")
    set_policy("labels", ("Allow", "s3:GetObject s3:GetObjectTagging", "*"), ("Deny", "s3:GetObject", "hr/*"))
    fails_for("hr/old")
    assert s3.get_object_tagging(Bucket="labels", Key="new")["TagSet"]


if __name__ == "__main__":
    try:
        minio.start()
        run_cases(
            [
                says_what_it_is_and_refuses_nonsense,
                every_kind_of_change,
                objects_of_others_stay,
                a_bucket_that_was_made_anew,
                what_the_server_keeps,
                the_settings_of_new_buckets,
                a_server_without_tags_or_versions,
                large_files,
                odd_keys,
                copies_that_the_server_hides,
                more_than_a_page,
                through_an_outage,
                the_source_as_its_own_destination,
                a_source_that_went_back,
                a_change_of_rights_hides_no_rollback,
                labels_that_the_mirror_may_not_read,
            ]
        )
    finally:
        minio.kill()
