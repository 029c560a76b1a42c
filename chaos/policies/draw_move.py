"""Draws what MinIO has, and the steps of the manual that move it to a cluster."""

import itertools
from dataclasses import dataclass, field
from random import Random

import draw_policies
from accounts import CANNED
from names import BUCKETS, GROUPS, KEYS, USERS
from servers import secret

SOURCE = "--s3-credentials minio.env --with-access"
EXPORT = "mc admin cluster iam export ALIAS"
ALL = f"--all --iam ALIAS-iam-info.zip {SOURCE}"
FINISH_ALL = f"dfsctl import finish {ALL} --yes --allow-incomplete"


@dataclass
class Move:
    draw: Random
    steps: list[str] = field(default_factory=list)
    callers: list[str] = field(default_factory=list)
    """Those with a key pair, but for root."""
    public: list[str] = field(default_factory=list)
    """The buckets and folders with anonymous access."""
    home: dict[str, str] = field(default_factory=dict)
    """The bucket of each user, if buckets move one by one."""
    attached: list[tuple[str, str]] = field(default_factory=list)
    """Each policy with its holder, such as `--user user-1`."""
    members: list[tuple[str, str]] = field(default_factory=list)
    """Each group with one of its users."""

    def __post_init__(self) -> None:
        self.numbers = itertools.count(1)

    def new_name(self, kind: str) -> str:
        return f"{kind}-{next(self.numbers)}"

    def attach(self, policies: list[str], holder: str) -> str:
        self.attached += [(policy, holder) for policy in policies]
        return f"mc admin policy attach ALIAS {' '.join(policies)} {holder}"


def whole_server(draw: Random) -> Move:
    """docs/guides/import-all.md, with changes at MinIO after the copy and sometimes after the first finish."""
    move = Move(draw)
    fill_buckets(move)
    add_users(move)
    add_keys(move)
    move.steps += [EXPORT, f"dfsctl import {ALL}"]
    change_objects(move)
    if draw.random() < 0.3:
        change_key(move, may_disable=True)
    if draw.random() < 0.2:
        policy, bucket = move.new_name("policy"), draw.choice(BUCKETS)
        move.steps += draw_policies.bucket_policy(draw, policy, bucket)
        move.steps.append(f"root PutBucketPolicy {bucket}/ policy={policy}")
    move.steps += [EXPORT, FINISH_ALL]
    if draw.random() < 0.3:
        name = change_key(move, may_disable=False)
        move.steps += [EXPORT, FINISH_ALL]
        if f"mc admin user disable ALIAS {name}" in move.steps:
            # The new secret has enabled the user at MinIO. An import never does so, and prints this command.
            move.steps.append(f"dfsctl user enable {name}")
    return move


def single_buckets(draw: Random) -> Move:
    """docs/guides/leaving-minio.md: each bucket has one application, which may do everything there."""
    move = Move(draw, callers=list(USERS), home=dict(zip(USERS, draw.sample(BUCKETS, len(BUCKETS)), strict=True)))
    fill_buckets(move)
    for user, bucket in move.home.items():
        policy = move.new_name("policy")
        move.steps += [
            f"statement {policy} Allow Action=s3:* Resource={bucket},{bucket}/*",
            f"mc admin policy create ALIAS {policy} {policy}.json",
            f"mc admin user add ALIAS {user} {secret(user)}",
            f"mc admin policy attach ALIAS {policy} --user {user}",
            f"dfsctl import s3://{bucket} {SOURCE}",
            f"dfsctl user add {user}",
            f"dfsctl bucket set {bucket} --owner {user}",
            f"dfsctl s3key create {user} --user {user} --from-file {user}.env --bucket {bucket}",
        ]
    change_objects(move)
    move.steps += [f"dfsctl import finish s3://{bucket} {SOURCE} --yes --allow-hidden" for bucket in BUCKETS]
    return move


def fill_buckets(move: Move) -> None:
    draw = move.draw
    move.steps += [
        "root CreateBucket plain/",
        "root CreateBucket versioned/",
        "root PutBucketVersioning versioned/ status=Enabled",
        "root CreateBucket locked/ x-amz-bucket-object-lock-enabled=true",
    ]
    for bucket in BUCKETS:
        for key in KEYS + draw.sample(KEYS, 3):
            tags = " x-amz-tagging=tag=old" if draw.random() < 0.3 else ""
            hold = " x-amz-object-lock-legal-hold=ON" if bucket == "locked" and draw.random() < 0.3 else ""
            move.steps.append(f"root PutObject {bucket}/{key} body={next(move.numbers)}{tags}{hold}")
        if draw.random() < 0.25:
            level = draw.choice(["download", "download", "upload", "public"])
            move.public.append(bucket + draw.choice(["", "", "/a/"]))
            move.steps.append(f"mc anonymous set {level} ALIAS/{move.public[-1]}")


def add_users(move: Move) -> None:
    draw = move.draw
    policies = [move.new_name("policy") for _ in range(4)]
    own = {user: draw.sample(policies, draw.randint(1, 2)) for user in USERS}
    of_groups = {group: [draw.choice(policies)] for group in GROUPS[: draw.randint(0, 2)]}
    for name in sorted(set().union(*own.values(), *of_groups.values())):
        move.steps += [*draw_policies.identity_policy(draw, name), f"mc admin policy create ALIAS {name} {name}.json"]
    for user, attached in own.items():
        move.callers.append(user)
        move.steps.append(f"mc admin user add ALIAS {user} {secret(user)}")
        move.steps.append(move.attach(attached + draw.sample(list(CANNED), draw.random() < 0.25), f"--user {user}"))
    for group, attached in of_groups.items():
        users = draw.sample(USERS, draw.randint(1, 2))
        move.members += [(group, user) for user in users]
        move.steps += [f"mc admin group add ALIAS {group} {' '.join(users)}", move.attach(attached, f"--group {group}")]


def add_keys(move: Move) -> None:
    draw = move.draw
    for _ in range(2):
        key, parent = move.new_name("key"), draw.choice([*USERS, "root"])
        line = f"mc admin user svcacct add ALIAS {parent} --access-key {key} --secret-key {secret(key)}"
        if draw.random() < 0.8:
            policy = move.new_name("policy")
            move.steps += draw_policies.narrowing_policy(draw, policy)
            line += f" --policy {policy}.json"
        move.callers.append(key)
        move.steps.append(line)


def change_objects(move: Move) -> None:
    for _ in range(move.draw.randint(0, 3)):
        target = f"{move.draw.choice(BUCKETS)}/{move.draw.choice(KEYS)}"
        put = f"root PutObject {target} body={next(move.numbers)}"
        move.steps.append(move.draw.choice([put, f"root DeleteObject {target}"]))


def change_key(move: Move, may_disable: bool) -> str:
    """Returns the key's name. After a new secret, the callers include the holder of the former secret."""
    name = move.draw.choice([caller for caller in move.callers if ":" not in caller])
    is_user, renewed = name in USERS, f"{name}:{next(move.numbers)}"
    if may_disable and move.draw.random() < 0.5:
        move.steps.append(f"mc admin user {'' if is_user else 'svcacct '}disable ALIAS {name}")
        return name
    move.callers.append(renewed)
    if is_user:
        move.steps.append(f"mc admin user add ALIAS {name} {secret(renewed)}")
    else:
        move.steps.append(f"mc admin user svcacct edit ALIAS {name} --secret-key {secret(renewed)}")
    return name
