"""One fixed script: a case of each named difference, and of MinIO's ways to read a policy that must survive a move.

A case gives user-1 a new policy, and then has steps as in play.py. Those without `differs` must agree with MinIO.
"""

from differences import DIFFERENCES, SECOND_MARKER
from draw_move import ALL, EXPORT, FINISH_ALL
from servers import secret

SET_UP = f"""
    root CreateBucket plain/
    root CreateBucket versioned/
    root PutBucketVersioning versioned/ status=Enabled
    root CreateBucket locked/ x-amz-bucket-object-lock-enabled=true
    root PutObject plain/a/x body=1 x-amz-tagging=tag=old
    root PutObject plain/b/x body=2
    root PutObject versioned/a/x body=3
    root PutObject versioned/a/x body=4
    root PutObject versioned/b/x body=5
    root PutObject locked/a/x body=6 x-amz-object-lock-legal-hold=ON
    statement policy-0 Allow Action=s3:GetObject Resource=plain/*
    mc admin policy create ALIAS own policy-0.json
    mc admin user add ALIAS user-1 {secret("user-1")}
    mc admin policy attach ALIAS own --user user-1
    mc admin user add ALIAS user-2 {secret("user-2")}
    mc admin policy attach ALIAS consoleAdmin --user user-2
    statement narrow Allow Action=s3:GetObject Resource=plain/a/*
    mc admin user svcacct add ALIAS user-1 --access-key key-1 --secret-key {secret("key-1")} --policy narrow.json
    statement lister Allow Action=s3:ListBucket Resource=*
    mc admin user svcacct add ALIAS user-1 --access-key key-3 --secret-key {secret("key-3")} --policy lister.json
    statement versions Allow Action=s3:ListBucketVersions Resource=*
    mc admin user svcacct add ALIAS user-1 --access-key key-4 --secret-key {secret("key-4")} --policy versions.json
    mc admin user svcacct add ALIAS root --access-key key-2 --secret-key {secret("key-2")}
    {EXPORT}
    dfsctl import {ALL}
    {FINISH_ALL}
    switch
"""
NAMED = [
    """
    Allow Action=s3:* Resource=*
    statement one-letter Allow Action=s3:GetObject Resource=plain/?/x
    differs grammar: user-1 AssumeRole / session=session-1 policy=one-letter
    differs administration: user-2 ListCannedPolicies /
    user-1 DeleteObject versioned/b/x
    differs second marker: user-1 DeleteObject versioned/b/x
    root CreateBucket later/
    user-1 PutObject later/top body=20 x-amz-acl=public-read
    anonymous GetObject later/top
    """,
    """
    Allow Action=s3:* Resource=*
    Deny Action=s3:DeleteObjectVersion Resource=*
    user-1 PutObject plain/user-1/x body=22
    user-1 DeleteObject plain/user-1/x version=null
    differs null version: user-1 DeleteObjects plain/user-1/x version=null
    user-1 DeleteObject versioned/a/x version=1
    user-1 CopyObject plain/b/x x-amz-copy-source=plain/b/x x-amz-tagging-directive=REPLACE
    """,
    """
    Allow Action=s3:Put*,s3:GetObject Resource=*
    Deny Action=s3:PutObjectTagging,s3:PutBucketPolicy Resource=*
    differs denied header: user-1 PutObject plain/user-1/x body=23 x-amz-tagging=tag=new
    differs denied header: user-1 PutObject plain/user-1/x body=24 x-amz-acl=public-read
    differs denied header: user-1 CopyObject plain/user-1/x x-amz-copy-source=plain/a/x
    user-1 PutObject plain/user-1/x body=25
    """,
    """
    Allow Action=s3:PutObject,s3:PutBucketPolicy Resource=later,later/*
    user-1 PutObject later/top body=21 x-amz-acl=public-read
    anonymous GetObject later/top
    """,
    """
    Allow Action=s3:GetObject,s3:PutObject,s3:ListBucket Resource=locked,locked/*
    user-1 CreateMultipartUpload locked/top
    differs parts: user-1 ListParts locked/top
    differs parts: user-1 AbortMultipartUpload locked/top
    differs parts: user-1 GetObjectLegalHold locked/a/x
    differs parts: user-1 GetBucketVersioning locked/
    differs existing bucket: user-1 CreateBucket locked/
    user-1 CreateBucket plain/
    """,
    """
    Allow Action=s3:PutObjectLegalHold Resource=locked/*
    root PutObject locked/b/x body=22
    root PutObject locked/b/x body=23
    user-1 PutObjectLegalHold locked/b/x status=ON version=0
    differs older version: user-1 PutObjectLegalHold locked/b/x status=ON version=1
    """,
    """
    Allow Action=s3:ListBucket Resource=plain
    differs missing key: user-1 GetObject plain/top
    user-1 GetObject versioned/top
    """,
    """
    Allow Action=s3:ListAllMyBuckets Resource=*
    differs bucket list: user-1 ListBuckets /
    """,
    """
    Allow Action=s3:GetBucketLocation Resource=plain
    differs bucket list: key-3 ListBuckets /
    """,
    """
    Allow Action=s3:ListBucketVersions Resource=versioned
    key-3 ListObjectVersions versioned/
    key-3 ListObjectsV2 versioned/
    """,
    """
    Allow Action=s3:ListBucket Resource=versioned
    key-3 ListObjectVersions versioned/
    key-4 ListObjectVersions versioned/
    """,
    """
    Allow Action=s3:* Resource=versioned,versioned/*
    key-4 ListObjectVersions versioned/
    """,
    """
    Allow Action=s3:ListBucket,s3:ListBucketVersions Resource=versioned
    differs version list: key-4 ListObjectVersions versioned/
    """,
    """
    Allow Action=s3:* Resource=*
    Deny Action=s3:Abort*,s3:ListMultipartUploadParts,s3:GetObjectLegalHold Resource=locked/*
    Deny Action=s3:ListAllMyBuckets Resource=*
    Deny Action=s3:GetBucketTagging Resource=*ed
    user-1 CreateMultipartUpload locked/top
    user-1 ListParts locked/top
    user-1 AbortMultipartUpload locked/top
    user-1 GetObjectLegalHold locked/a/x
    differs stricter deny: user-1 ListBuckets /
    differs stricter deny: user-1 GetBucketTagging locked/
    """,
    """
    Allow Action=s3:* Resource=*
    Deny Action=s3:GetObjectTagging Resource=plain/a/*
    differs denied header: user-1 CopyObject plain/user-1/x x-amz-copy-source=plain/a/x
    """,
    """
    Allow Action=s3:* Resource=plain,plain/*
    Deny Action=s3:ListBucket,s3:GetBucketLocation Resource=*
    differs bucket list: user-1 ListBuckets /
    """,
    """
    Allow Action=s3:PutObject Resource=plain/a/*
    differs empty bucket list: user-1 ListBuckets /
    """,
    """
    Allow Action=s3:* Resource=*
    Deny Action=s3:ListBucketVersions Resource=versioned
    differs stricter deny: user-1 ListObjectVersions versioned/
    statement reader Allow Action=s3:GetObject Resource=*
    user-1 AssumeRole / session=session-2 policy=reader
    differs session policy: session-2 GetObject versioned/a/x version=1
    statement hole Allow Action=s3:* Resource=*
    statement hole Deny Action=s3:* Resource=plain/*
    user-1 AssumeRole / session=session-3 policy=hole
    session-3 ListObjectsV2 plain/
    session-3 PutBucketTagging plain/ body=26
    session-3 GetObject plain/a/x version=null
    """,
    """
    Allow Action=s3:PutObject Resource=plain/*
    Deny Action=s3:GetObject Resource=plain/b/*
    statement public Allow Principal=* Action=s3:GetObject,s3:PutObject Resource=plain/*
    statement public Deny Principal=* Action=s3:PutObject Resource=plain/b/*
    root PutBucketPolicy plain/ policy=public
    differs bucket policy: user-1 GetObject plain/a/x
    differs bucket policy: user-1 PutObject plain/b/x body=7
    user-1 GetObject plain/b/x
    key-1 PutObject plain/a/y body=8
    anonymous PutObject plain/a/y body=20000
    differs anonymous upload: anonymous PutObject plain/a/y body=9 x-amz-acl=public-read
    differs anonymous copy: anonymous CopyObject plain/a/y x-amz-copy-source=plain/a/x
    root DeleteBucketPolicy plain/
    mc anonymous set public ALIAS/plain/a/
    differs anonymous batch: anonymous DeleteObjects plain/a/y
    anonymous DeleteObject plain/a/y
    root DeleteBucketPolicy plain/
    mc anonymous set download ALIAS/plain/a/
    differs bucket policy: user-1 ListMultipartUploads plain/a/
    user-1 ListMultipartUploads plain/b/
    root DeleteBucketPolicy plain/
    mc anonymous set download ALIAS/versioned
    differs anonymous versions: anonymous GetObject versioned/a/x version=1
    differs public bucket: root CreateBucket versioned/
    mc anonymous set none ALIAS/versioned
    anonymous GetObject versioned/a/x
    """,
]
LIKE_MINIO = [
    # MinIO matches a bucket as `BUCKET/`.
    """
    Allow Action=s3:ListBucket Resource=plain/*,locked,*ed
    Deny Action=s3:* Resource=locked/*
    user-1 ListObjectsV2 plain/
    user-1 ListObjectsV2 locked/
    user-1 ListObjectsV2 versioned/
    """,
    # s3:GetObjectVersion stands for s3:GetObject too, and s3:DeleteObjectVersion allows nothing.
    """
    Allow Action=s3:GetObjectVersion,s3:DeleteObjectVersion Resource=*
    Deny Action=s3:GetObjectVersion Resource=plain/b/*
    user-1 GetObject plain/a/x
    user-1 GetObject plain/b/x
    user-1 DeleteObject versioned/a/x version=1
    """,
    # The plain actions reach versions and tags, but not the trash.
    """
    Allow Action=s3:GetObject,s3:PutObject,s3:DeleteObject,s3:ListBucket,s3:PutObjectLegalHold Resource=*
    user-1 ListObjectVersions versioned/
    user-1 GetObject versioned/a/x version=1
    user-1 DeleteObject versioned/a/x version=1
    user-1 CopyObject plain/top x-amz-copy-source=plain/a/x
    user-1 PutObject plain/top body=9 x-amz-tagging=tag=new
    user-1 GetObject plain/top trashed=0
    user-1 DeleteObject plain/top trashed=0
    differs owner's trash: key-2 GetObject plain/top trashed=0
    user-1 PutObjectLegalHold locked/a/x status=OFF
    key-1 GetObject plain/a/x
    key-1 GetObject plain/b/x
    """,
    # An ACL publishes nothing for a mere writer, or in a bucket that a user has made.
    """
    Allow Action=s3:Put* Resource=later/a/*
    Allow Action=s3:* Resource=later-too/*
    user-1 PutObject later/a/x body=10 x-amz-acl=public-read
    anonymous GetObject later/a/x
    user-1 CreateBucket later-too/
    user-1 PutObject later-too/a/x body=11 x-amz-acl=public-read
    anonymous GetObject later-too/a/x
    """,
]


def script() -> list[str]:
    steps = lines(SET_UP)
    for number, case in enumerate(NAMED + LIKE_MINIO, 1):
        statements = [line for line in lines(case) if line.startswith(("Allow", "Deny"))]
        steps += [f"statement policy-{number} {line}" for line in statements]
        steps.append(f"mc admin policy create ALIAS own policy-{number}.json")
        steps += [line for line in lines(case) if line not in statements]
    shown = {step.removeprefix("differs ").partition(":")[0] for step in steps if step.startswith("differs")}
    assert shown == {*DIFFERENCES, SECOND_MARKER}, "each named difference needs a case"
    return steps


def lines(text: str) -> list[str]:
    return [line.strip() for line in text.splitlines() if line.strip()]
