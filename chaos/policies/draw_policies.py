"""Draws the `statement` steps of policies. Most are a wide Allow with holes, since those get the most calls through."""

from random import Random

from names import BUCKETS, FOLDERS, LATER_BUCKETS
from wire import OTHER_ADDRESS

USUAL = ["GetObject", "PutObject", "DeleteObject"]
ON_OBJECTS = [
    *USUAL,
    *"GetObjectVersion DeleteObjectVersion GetObjectTagging PutObjectTagging DeleteObjectTagging".split(),
    *"GetObjectLegalHold PutObjectLegalHold GetObjectRetention PutObjectRetention BypassGovernanceRetention".split(),
    *"AbortMultipartUpload ListMultipartUploadParts GetObjectAttributes".split(),
]
ON_BUCKETS = [
    *"ListBucket ListBucketVersions ListBucketMultipartUploads GetBucketLocation CreateBucket ListAllMyBuckets".split(),
    *"GetBucketVersioning PutBucketVersioning GetBucketTagging PutBucketTagging".split(),
    *"GetBucketPolicy PutBucketPolicy DeleteBucketPolicy".split(),
]
WILDCARDS = ["*", "*", "Get*", "Put*", "Delete*", "List*", "*Object", "GetObject*"]


def identity_policy(draw: Random, name: str) -> list[str]:
    """For a user, group or key. It has no NotAction, which MinIO cannot export."""
    statements = [allow(draw) for _ in range(draw.randint(1, 3))]
    statements += [deny(draw) for _ in range(draw.choice([0, 0, 1, 2]))]
    return [f"statement {name} {statement}" for statement in statements]


def later_policy(draw: Random, name: str) -> list[str]:
    """For a user or group after the last export, so it can have NotAction."""
    effect, names = draw.choice(["Allow", "Allow", "Deny"]), draw.sample([*USUAL, "Get*", "List*"], draw.randint(1, 3))
    bucket = buckets(draw)
    resources = draw.choice([f"{bucket},{bucket}/*", objects(draw, bucket)])
    negated = f"statement {name} {effect} NotAction={actions(names)} Resource={resources}"
    return identity_policy(draw, name) + ([negated] if draw.random() < 0.5 else [])


def narrowing_policy(draw: Random, name: str) -> list[str]:
    """For a key or a session."""
    if draw.random() < 0.5:
        return identity_policy(draw, name)
    hole = f"Deny Action={actions(draw.sample(USUAL, 2))} Resource={objects(draw, '*')}"
    return [f"statement {name} {statement}" for statement in ("Allow Action=s3:* Resource=*", hole, deny(draw))]


def session_policy(draw: Random, name: str) -> list[str]:
    rare = [
        f"Allow NotAction={actions(draw.sample(USUAL, 1))} Resource=*",
        f"Allow Action=s3:GetObject NotResource={objects(draw)}",
        f"Allow Action=s3:GetObject Resource={draw.choice(BUCKETS)}/?/x",
    ]
    more = [f"statement {name} {draw.choice(rare)}"] if draw.random() < 0.15 else []
    return narrowing_policy(draw, name) + more


def bucket_policy(draw: Random, name: str, bucket: str) -> list[str]:
    """It never denies a listing, by which the root key compares objects."""
    steps = []
    for _ in range(draw.randint(1, 2)):
        effect, folder = draw.choice(["Allow", "Allow", "Deny"]), draw.choice(["", *FOLDERS])
        names = actions(draw.sample(USUAL, draw.randint(1, 2)))
        steps.append(f"statement {name} {effect} Principal=* Action={names} Resource={bucket}/{folder}*")
    return steps


def allow(draw: Random) -> str:
    bucket = buckets(draw)
    resources = f"{bucket},{bucket}/*" if draw.random() < 0.7 else f"{bucket},{objects(draw, bucket)}"
    match draw.choice(["wildcard", "usual", "usual", "any", "prefix"]):
        case "wildcard":
            names = draw.sample(WILDCARDS, 2)
        case "usual":
            names = [*USUAL, "ListBucket", *draw.sample(ON_OBJECTS + ON_BUCKETS, 4)]
        case "any":
            names = draw.sample(ON_OBJECTS + ON_BUCKETS, 8)
        case _:
            operator, end = draw.choice([("StringLike", "*"), ("StringEquals", "")])
            return f"Allow Action=s3:ListBucket Resource={bucket} {operator}/s3:prefix={folder(draw)}{end}"
    return f"Allow Action={actions(names)} Resource={resources}{address(draw)}"


def deny(draw: Random) -> str:
    """A cluster refuses a Deny that has no resource for one of its actions."""
    if draw.random() < 0.2:
        names, resource = draw.sample(ON_BUCKETS, 3), buckets(draw)
        idle = "" if resource == "*" else "ListAllMyBuckets"
    else:
        names = draw.sample(draw.choice([USUAL, USUAL, ON_OBJECTS, WILDCARDS]), draw.randint(1, 2))
        resource = objects(draw)
        idle = "" if resource.partition("/")[2] == "*" else "List*"
    names = [name for name in names if name != idle] or ["ListMultipartUploadParts"]
    return f"Deny Action={actions(names)} Resource={resource}{address(draw)}"


def actions(names: list[str]) -> str:
    return ",".join(f"s3:{name}" for name in dict.fromkeys(names))


def buckets(draw: Random) -> str:
    return draw.choice([*BUCKETS, *BUCKETS, LATER_BUCKETS[0], "*", "*", "*", "l*", "*ed"])


def folder(draw: Random) -> str:
    return draw.choice([*FOLDERS[:2], "${aws:username}/"])


def objects(draw: Random, bucket: str = "") -> str:
    return f"{bucket or buckets(draw)}/{draw.choice([f'{folder(draw)}*', f'{folder(draw)}*', '*', '*/x'])}"


def address(draw: Random) -> str:
    operator = draw.choice(["IpAddress", "NotIpAddress"])
    return f" {operator}/aws:SourceIp={OTHER_ADDRESS}/32" if draw.random() < 0.15 else ""
