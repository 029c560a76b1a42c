"""What stays with a file or folder through an editor's save, a stopped move and a new owner. Arguments name cases."""

import json
import os
import re
import sys
from pathlib import Path
from urllib.parse import urlsplit

from audience.bucket import Bucket
from audience.users import Users
from helpers import dfsctl, result_of
from own_cluster import own_cluster

ALL_USERS = "http://acs.amazonaws.com/groups/global/AllUsers"


def save_as_vim(file, content):
    file.rename(f"{file}~")
    file.write_text(content)
    os.unlink(f"{file}~")


def save_over_old_backup(file, content):
    Path(f"{file}~").write_text("an old backup")
    save_as_vim(file, content)


def save_as_jetbrains(file, content):
    temporary = Path(f"{file}___jb_tmp___")
    temporary.write_text(content)
    file.rename(f"{file}___jb_old___")
    temporary.rename(file)
    os.unlink(f"{file}___jb_old___")


def a_save_keeps_type_metadata_tags_and_acl(users):
    s3 = users.s3["owner"]
    for kind in ["default", "versioned", "keep-0"]:
        bucket = Bucket(users, kind)
        name = {"Bucket": bucket.name, "Key": "t/p/x.txt"}
        labels = {"ContentType": "text/html", "Metadata": {"author": "ann"}, "Tagging": "state=draft"}
        s3.put_object(**name, **labels, Body="first", ACL="public-read")
        with bucket.mounted("owner", "p/x.txt") as file:
            for number, save in enumerate([save_as_vim, save_as_jetbrains, save_over_old_backup, save_as_vim]):
                content = f"save {number} " * 5000**(number % 2)
                save(file, content)
                found = s3.get_object(**name)
                grantees = [grant["Grantee"].get("URI") for grant in s3.get_object_acl(**name)["Grants"]]
                state = (
                    found["Body"].read().decode() == content,
                    found["ContentType"],
                    found["Metadata"].get("author"),
                    s3.get_object_tagging(**name)["TagSet"],
                    ALL_USERS in grantees,
                )
                wanted = (True, "text/html", "ann", [{"Key": "state", "Value": "draft"}], True)
                assert state == wanted, f"{kind}, save {number}: {state}"


def link_to(users, role, address):
    return urlsplit(users.dfsctl(role, "share", address, code=0).stdout.strip()).path


def a_stopped_move_is_finished_with_its_shares(users, finish):
    """A policy on tags makes a folder move in pages, and one file that its owner may not read stops it."""
    bucket, s3, viewer = Bucket(users, "default"), users.s3["owner"], users.names["viewer"]
    keys = ["a/1", "m/1", "m/2", "m/z/1", "y/deep/1", "z/1", "zz"]
    for key in keys:
        s3.put_object(Bucket=bucket.name, Key=f"t/p/{key}", Body=key, Tagging="hold=yes" * (key == "m/2"))
    links = {}
    for folder, file in [("a/", "1"), ("m/", "2"), ("m/z/", "1"), ("y/deep/", "1"), ("z/", "1")]:
        users.dfsctl("owner", "share grant --read", bucket.address(f"p/{folder}"), viewer, code=0)
        links[folder + file] = f"{link_to(users, 'owner', bucket.address(f'p/{folder}'))}/{file}"
    links["zz"] = link_to(users, "owner", bucket.address("p/zz")) + "/zz"
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket.name}/*"}
    deny["Condition"] = {"StringEquals": {"s3:ExistingObjectTag/hold": "yes"}}
    s3.put_bucket_policy(Bucket=bucket.name, Policy=json.dumps({"Statement": [deny]}))

    stopped = users.dfsctl("owner", "mv -r --keep-links", bucket.address("p"), bucket.address("q"))
    assert stopped.returncode and "stopped after 2" in stopped.stderr, stopped
    s3.delete_bucket_policy(Bucket=bucket.name)
    finish(bucket, re.search(r"`dfsctl (mv [^`]*)`", " ".join(stopped.stderr.split()))[1])

    moved = [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket.name)["Contents"]]
    assert moved == [f"t/q/{key}" for key in keys], moved
    grants = result_of(users.dfsctl("owner", "--output json share grants", bucket.address("/"), code=0))["grants"]
    shared = [grant["path"].partition("/t/")[2] for grant in grants]
    assert shared == ["q/a/", "q/m/", "q/m/z/", "q/y/deep/", "q/z/"], shared
    given = {key: users.get(path) for key, path in links.items()}
    assert all(key == content for key, content in given.items()), given


def dfsctl_finishes_a_stopped_move(users):
    a_stopped_move_is_finished_with_its_shares(users, lambda _, command: users.dfsctl("owner", command, code=0))


def the_console_finishes_a_stopped_move(users):
    a_stopped_move_is_finished_with_its_shares(users, lambda bucket, _: bucket.move("owner", "p/", "q/"))


def links_that_end_with_their_makers_access_are_named(users):
    bucket = Bucket(users, "default")
    bucket.put("owner", "p/x")
    changes = {
        "writer": f"bucket unshare {bucket.name} {users.names['writer']}",
        "owner": f"bucket set {bucket.name} --owner {users.names['viewer']}",
    }
    links = {role: link_to(users, role, bucket.address("p/x")) for role in [*changes, "editor"]}
    for role, change in changes.items():
        done = dfsctl(f"--output json {change}")
        assert users.get(links[role]) is None
        assert [link["user"] for link in result_of(done).get("ended_links", [])] == [users.names[role]], done
    said = dfsctl(f"bucket unshare {bucket.name} {users.names['editor']}").stderr
    assert f"of {users.names['editor']} to {bucket.address('p/x')}" in said, said


def links_that_end_with_a_grant_a_policy_or_a_group_are_named(users):
    bucket, viewer = Bucket(users, "default"), users.names["viewer"]
    bucket.put("owner", "p/x")
    folder, group = bucket.address("p/"), f"{bucket.name}-group"
    allow = {"Effect": "Allow", "Principal": {"AWS": f"arn:aws:iam:::user/{viewer}"}}
    allow["Action"] = ["s3:GetObject", "s3:ListBucket"]
    allow["Resource"] = [f"arn:aws:s3:::{bucket.name}{keys}" for keys in ["", "/*"]]
    Path("allow.json").write_text(json.dumps({"Statement": [allow]}))
    dfsctl(f"group add {group}", code=0)
    dfsctl(f"bucket share {bucket.name} {group} --read", code=0)
    staying = link_to(users, "editor", bucket.address("p/x"))
    unnamed = []
    for give, take in [
        (f"share grant --read {folder} {viewer}", f"share revoke {folder} {viewer}"),
        (f"bucket policy {bucket.name} --set allow.json", f"bucket policy {bucket.name} --clear"),
        (f"group join {group} {viewer}", f"group leave {group} {viewer}"),
        (f"group join {group} {viewer}", f"group rm {group}"),
    ]:
        dfsctl(give, code=0)
        links = [link_to(users, "viewer", bucket.address("p/x")) + "/x", link_to(users, "viewer", folder) + "/x"]
        said = dfsctl(take, code=0).stderr
        assert [users.get(link) for link in links] == [None, None], take
        if sorted(re.findall(r"ended the share link \S+ of (\S+) to \S+/t/(\S+)", said)) != [
            (viewer, "p/"),
            (viewer, "p/x"),
        ]:
            unnamed.append((take, said))
    assert not unnamed, unnamed
    assert users.get(f"{staying}/x")


CASES = {
    case.__name__: case
    for case in [
        a_save_keeps_type_metadata_tags_and_acl,
        dfsctl_finishes_a_stopped_move,
        the_console_finishes_a_stopped_move,
        links_that_end_with_their_makers_access_are_named,
        links_that_end_with_a_grant_a_policy_or_a_group_are_named,
    ]
}

if __name__ == "__main__":
    failed = False
    with own_cluster(gateways=1):
        users = Users()
        for name in sys.argv[1:] or CASES:
            try:
                CASES[name](users)
                print(f"  ok      {name}")
            except AssertionError as error:
                failed = True
                print(f"  FAILED  {name}: {error}")
    sys.exit(failed)
