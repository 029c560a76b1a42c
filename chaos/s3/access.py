"""What the scenario `s3` checks of access: lists, policies and what limits them, and callers without a key."""

import json

BUCKET = "open"


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": list(statements)})


def statement(effect, principal, action, resource, **more):
    resource = f"arn:aws:s3:::{BUCKET}{resource}"
    return {"Effect": effect, "Principal": principal, "Action": action, "Resource": resource, **more}


def lists(s3, somebody, stranger, refused):
    """Access lists of a bucket and of its objects."""
    s3.create_bucket(Bucket=BUCKET, ACL="public-read")
    s3.delete_public_access_block(Bucket=BUCKET)
    refused("BucketAlreadyExists", s3.create_bucket, Bucket=BUCKET)
    s3.put_object(Bucket=BUCKET, Key="closed", Body=b"closed")
    s3.put_object(Bucket=BUCKET, Key="open", Body=b"open", ACL="public-read")
    assert stranger.list_objects_v2(Bucket=BUCKET)["KeyCount"] == 2
    assert stranger.get_object(Bucket=BUCKET, Key="open")["Body"].read() == b"open"
    for caller in (stranger, somebody):
        refused("AccessDenied", caller.get_object, Bucket=BUCKET, Key="closed")
        refused("NoSuchKey", caller.get_object, Bucket=BUCKET, Key="nothing")
        refused("AccessDenied", caller.put_object, Bucket=BUCKET, Key="new", Body=b"")
        refused("AccessDenied", caller.delete_object, Bucket=BUCKET, Key="open")
        refused("AccessDenied", caller.put_bucket_acl, Bucket=BUCKET, ACL="public-read-write")
    assert stranger.list_buckets()["Buckets"] == []

    grants = s3.get_bucket_acl(Bucket=BUCKET)["Grants"]
    assert [grant["Permission"] for grant in grants] == ["READ", "FULL_CONTROL"], grants
    assert grants[0]["Grantee"]["URI"].endswith("/AllUsers"), grants
    # What one reads can be written back, with one more in it.
    acl = s3.get_object_acl(Bucket=BUCKET, Key="closed")
    bob = somebody.list_buckets()["Owner"]["ID"]
    acl["Grants"].append({"Grantee": {"Type": "CanonicalUser", "ID": bob}, "Permission": "READ"})
    wanted = {"Owner": acl["Owner"], "Grants": acl["Grants"]}
    s3.put_object_acl(Bucket=BUCKET, Key="closed", AccessControlPolicy=wanted)
    assert somebody.get_object(Bucket=BUCKET, Key="closed")["Body"].read() == b"closed"
    refused("AccessDenied", stranger.get_object, Bucket=BUCKET, Key="closed")
    s3.put_object_acl(Bucket=BUCKET, Key="closed", ACL="private")
    refused("AccessDenied", somebody.get_object, Bucket=BUCKET, Key="closed")
    refused("InvalidArgument", s3.put_object, Bucket=BUCKET, Key="x", Body=b"", GrantRead="id=nobody")

    # Everybody can look at a list that says so.
    refused("AccessDenied", stranger.get_object_acl, Bucket=BUCKET, Key="open")
    everybody = 'uri="http://acs.amazonaws.com/groups/global/AllUsers"'
    s3.put_object_acl(Bucket=BUCKET, Key="open", GrantRead=everybody, GrantReadACP=everybody)
    acl = stranger.get_object_acl(Bucket=BUCKET, Key="open")
    assert {grant["Permission"] for grant in acl["Grants"]} == {"READ", "READ_ACP"}, acl
    refused("AccessDenied", stranger.put_object_acl, Bucket=BUCKET, Key="open", ACL="private")

    # Strangers may write where everybody may.
    s3.put_bucket_acl(Bucket=BUCKET, ACL="public-read-write")
    stranger.put_object(Bucket=BUCKET, Key="note", Body=b"hello")
    stranger.put_object(Bucket=BUCKET, Key="note", Body=b"a" * 100_000)
    refused("AccessDenied", stranger.get_object, Bucket=BUCKET, Key="note")
    assert s3.get_object(Bucket=BUCKET, Key="note")["Body"].read() == b"a" * 100_000
    s3.put_bucket_acl(Bucket=BUCKET, ACL="private")
    refused("AccessDenied", stranger.list_objects_v2, Bucket=BUCKET)


def policies(s3, somebody, stranger, refused):
    """Bucket policies. What they forbid, the owner may not do either."""
    put = s3.put_bucket_policy
    refused("NoSuchBucketPolicy", s3.get_bucket_policy, Bucket=BUCKET)
    bob = {"AWS": "arn:aws:iam:::user/bob"}
    text = policy(
        statement("Allow", bob, ["s3:PutObject", "s3:AbortMultipartUpload"], "/inbox/*"),
        statement("Allow", bob, "s3:ListBucket", "", Condition={"StringLike": {"s3:prefix": "inbox/*"}}),
        statement("Deny", "*", "s3:DeleteObject", "/inbox/kept"),
    )
    put(Bucket=BUCKET, Policy=text)
    assert s3.get_bucket_policy(Bucket=BUCKET)["Policy"] == text
    assert not s3.get_bucket_policy_status(Bucket=BUCKET)["PolicyStatus"]["IsPublic"]
    somebody.put_object(Bucket=BUCKET, Key="inbox/kept", Body=b"a" * 100_000)
    assert somebody.list_objects_v2(Bucket=BUCKET, Prefix="inbox/")["KeyCount"] == 1
    refused("AccessDenied", somebody.list_objects_v2, Bucket=BUCKET)
    refused("AccessDenied", somebody.put_object, Bucket=BUCKET, Key="elsewhere", Body=b"")
    refused("AccessDenied", somebody.get_bucket_policy, Bucket=BUCKET)
    refused("AccessDenied", somebody.put_bucket_policy, Bucket=BUCKET, Policy=text)
    refused("AccessDenied", s3.delete_object, Bucket=BUCKET, Key="inbox/kept")
    refused("AccessDenied", stranger.put_object, Bucket=BUCKET, Key="inbox/x", Body=b"")
    for wrong in ["{}", policy(statement("Allow", "*", "s3:GetObject", "/*", Condition={"Bool": {"aws:x": "y"}}))]:
        refused("MalformedPolicy", put, Bucket=BUCKET, Policy=wrong)
    assert s3.get_bucket_policy(Bucket=BUCKET)["Policy"] == text, "the good one stays"

    put(Bucket=BUCKET, Policy=policy(statement("Allow", "*", "s3:GetObject", "/*")))
    assert s3.get_bucket_policy_status(Bucket=BUCKET)["PolicyStatus"]["IsPublic"]
    assert stranger.get_object(Bucket=BUCKET, Key="closed")["Body"].read() == b"closed"
    # Who has no key does not choose as what a browser takes it.
    refused("InvalidRequest", stranger.get_object, Bucket=BUCKET, Key="closed", ResponseContentType="text/html")


def tagged(s3, stranger, refused):
    """A policy that opens the objects with a certain tag."""
    target = {"Bucket": BUCKET, "Key": "tagged"}
    s3.put_object(**target, Body=b"tagged", Tagging="for=us")
    only_if = {"Condition": {"StringEquals": {"s3:ExistingObjectTag/for": "all"}}}
    read = ["s3:GetObject", "s3:GetObjectTagging"]
    s3.put_bucket_policy(Bucket=BUCKET, Policy=policy(statement("Allow", "*", read, "/*", **only_if)))
    refused("AccessDenied", stranger.get_object, **target)
    s3.put_object_tagging(**target, Tagging={"TagSet": [{"Key": "for", "Value": "all"}]})
    assert stranger.get_object(**target)["Body"].read() == b"tagged"
    assert stranger.get_object_tagging(**target)["TagSet"] == [{"Key": "for", "Value": "all"}]
    refused("AccessDenied", stranger.get_object, Bucket=BUCKET, Key="closed")
    # An object that does not exist yet has no tags.
    wrong = policy(statement("Allow", "*", "s3:PutObject", "/*", **only_if))
    refused("MalformedPolicy", s3.put_bucket_policy, Bucket=BUCKET, Policy=wrong)
    s3.delete_bucket_policy(Bucket=BUCKET)
    refused("AccessDenied", stranger.get_object, **target)


def limits(s3, stranger, refused):
    """A block closes a public bucket, and without access lists nobody can set one."""
    refused("NoSuchPublicAccessBlockConfiguration", s3.get_public_access_block, Bucket=BUCKET)
    names = ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"]
    block = {name: True for name in names}
    s3.put_public_access_block(Bucket=BUCKET, PublicAccessBlockConfiguration=block)
    assert s3.get_public_access_block(Bucket=BUCKET)["PublicAccessBlockConfiguration"] == block
    for key in ("closed", "open"):
        refused("AccessDenied", stranger.get_object, Bucket=BUCKET, Key=key)
    refused("AccessDenied", s3.put_object, Bucket=BUCKET, Key="x", Body=b"", ACL="public-read")
    public = policy(statement("Allow", "*", "s3:GetObject", "/*"))
    refused("AccessDenied", s3.put_bucket_policy, Bucket=BUCKET, Policy=public)
    s3.delete_public_access_block(Bucket=BUCKET)
    assert stranger.get_object(Bucket=BUCKET, Key="open")["Body"].read() == b"open"

    refused("OwnershipControlsNotFoundError", s3.get_bucket_ownership_controls, Bucket=BUCKET)
    rules = {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}
    s3.put_bucket_ownership_controls(Bucket=BUCKET, OwnershipControls=rules)
    assert s3.get_bucket_ownership_controls(Bucket=BUCKET)["OwnershipControls"] == rules
    refused("AccessControlListNotSupported", s3.put_object, Bucket=BUCKET, Key="x", Body=b"", ACL="public-read")
    s3.delete_bucket_ownership_controls(Bucket=BUCKET)


def access(s3, somebody, stranger, refused):
    lists(s3, somebody, stranger, refused)
    tagged(s3, stranger, refused)
    policies(s3, somebody, stranger, refused)
    limits(s3, stranger, refused)
