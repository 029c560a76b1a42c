"""Draws what happens after the move: calls, and between them sessions, new buckets and edits of policies."""

from dataclasses import replace

import draw_policies
from accounts import CANNED
from calls import OPERATIONS, Call
from draw_move import Move
from names import BUCKETS, FOLDERS, KEYS, LATER_BUCKETS
from wire import OTHER_ADDRESS

LARGE_BYTES = 20_000
ON_LOCKS = {"PutObjectLegalHold": 5, "GetObjectLegalHold": 2, "PutObjectRetention": 2, "GetObjectRetention": 2}
WEIGHTS = {
    **{"GetObject": 16, "HeadObject": 3, "GetObjectAttributes": 1, "PutObject": 14, "CopyObject": 5},
    **{"DeleteObject": 6, "DeleteObjects": 2, "GetObjectTagging": 2, "PutObjectTagging": 2, "DeleteObjectTagging": 1},
    **{"ListObjects": 1, "ListObjectsV2": 4, "ListObjectVersions": 2, "ListMultipartUploads": 1},
    **{"CreateMultipartUpload": 2, "HeadBucket": 1, "CreateBucket": 2, "ListBuckets": 2, "GetBucketLocation": 1},
    **{"GetBucketVersioning": 1, "GetBucketTagging": 1, "PutBucketTagging": 1, "GetBucketPolicy": 1},
}
TAKE_A_VERSION = ("GetObject", "HeadObject", "DeleteObject", "DeleteObjects", "GetObjectTagging", "PutObjectLegalHold")
# What clients add to a request. A call gets at most one, so that a disagreement names its cause.
EXTRAS = {
    "": ["region=", "region=eu-west-1"],
    "GetObject": ["if-match="],
    "HeadObject": ["if-match="],
    "PutObject": [
        *[f"x-amz-acl={acl}" for acl in ("", "private", "public-read", "public-read", "public-read")],
        *[f"x-amz-storage-class={name}" for name in ("", "STANDARD", "REDUCED_REDUNDANCY")],
        *["x-amz-tagging=tag=new", "x-amz-tagging=tag=new"],
    ],
    "CopyObject": ["x-amz-acl=public-read", "x-amz-tagging-directive=REPLACE"],
    "DeleteObject": ["x-amz-bypass-governance-retention=true"],
}


class Traffic:
    def __init__(self, move: Move) -> None:
        self.move, self.draw = move, move.draw
        self.callers, self.buckets = list(move.callers), list(BUCKETS)
        self.home = dict(move.home)
        self.last = Call("anonymous", "GetObject", BUCKETS[0], KEYS[0])

    def steps(self, count: int) -> list[str]:
        """Edits come late, so that most calls meet the policies that the import has left."""
        events = [(self.draw.randrange(count // 4 + 1), self.session) for _ in range(3)]
        events += [(self.draw.randrange(count // 3, count), self.later_bucket)]
        events += [(self.draw.randrange(count // 2, count), self.policy_edit) for _ in range(3)]
        if self.move.attached:
            events += [(self.draw.randrange(count // 3, count), self.account_edit) for _ in range(2)]
        steps: list[str] = []
        for index in range(count):
            for event in [event for at, event in events if at == index]:
                steps += event()
            steps += map(str, self.calls())
        return steps

    def session(self) -> list[str]:
        user = self.draw.choice([caller for caller in self.callers if caller.startswith("user")])
        name, policy = self.move.new_name("session"), self.move.new_name("policy")
        self.callers.append(name)
        self.home |= {name: self.home[user]} if user in self.home else {}
        line = f"{user} AssumeRole / session={name}{' region=' if self.draw.random() < 0.1 else ''}"
        if self.draw.random() < 0.1:
            return [line]
        return [*draw_policies.session_policy(self.draw, policy), f"{line} policy={policy}"]

    def later_bucket(self) -> list[str]:
        bucket = LATER_BUCKETS[0]
        self.buckets.append(bucket)
        puts = [f"root PutObject {bucket}/{key} body={next(self.move.numbers)}" for key in KEYS[:4]]
        return [f"root CreateBucket {bucket}/", *puts]

    def policy_edit(self) -> list[str]:
        draw, bucket = self.draw, self.draw.choice(BUCKETS)
        caller, policy = draw.choice(["root", "root", *self.move.callers[:2]]), self.move.new_name("policy")
        put = draw_policies.bucket_policy(draw, policy, bucket)
        put.append(f"{caller} PutBucketPolicy {bucket}/ policy={policy}")
        level, path = draw.choice(["none", "none", "download", "upload"]), draw.choice([*self.move.public * 3, bucket])
        by_mc = [f"mc anonymous set {level} ALIAS/{path}"]
        return draw.choice([put, put, by_mc, by_mc, by_mc, [f"{caller} DeleteBucketPolicy {bucket}/"]])

    def account_edit(self) -> list[str]:
        """It attaches only new policies, because an imported one does not reach a bucket that was made in between."""
        draw, move = self.draw, self.move
        policy, holder = draw.choice(move.attached)
        edit = draw.choice(["attach", "attach", "replace", "detach", "leave"])
        if edit == "leave" and move.members:
            group, user = move.members.pop(draw.randrange(len(move.members)))
            return [f"mc admin group remove ALIAS {group} {user}"]
        if edit == "detach":
            move.attached.remove((policy, holder))
            return [f"mc admin policy detach ALIAS {policy} {holder}"]
        name = move.new_name("policy")
        steps = draw_policies.later_policy(draw, name)
        if edit == "replace" and policy not in CANNED:
            return [*steps, f"mc admin policy create ALIAS {policy} {name}.json"]
        return [*steps, f"mc admin policy create ALIAS {name} {name}.json", move.attach([name], holder)]

    def calls(self) -> list[Call]:
        """One call, or those of a multipart upload. Many go to the last object, and some vary the last call on it."""
        draw = self.draw
        if self.last.name != "CreateMultipartUpload" and draw.random() < 0.15:
            return [replace(self.last, options=self.options(self.last.name, self.last.bucket))]
        caller = draw.choice([*self.callers, "anonymous"])
        bucket = self.home[caller] if caller in self.home and draw.random() < 0.8 else draw.choice(self.buckets)
        bucket, key = (self.last.bucket, self.last.key) if draw.random() < 0.25 else (bucket, draw.choice(KEYS))
        weights = WEIGHTS | (ON_LOCKS if bucket == "locked" else {})
        name = draw.choices(list(weights), list(weights.values()))[0]
        options = self.options(name, bucket)
        match OPERATIONS[name].on:
            case "server":
                return [Call(caller, name, options=options)]
            case "bucket":
                is_new = name == "CreateBucket" and draw.random() < 0.3
                self.buckets += [LATER_BUCKETS[1]] if is_new and LATER_BUCKETS[1] not in self.buckets else []
                return [Call(caller, name, LATER_BUCKETS[1] if is_new else bucket, "", options)]
            case "prefix":
                return [Call(caller, name, bucket, draw.choice(["", "", *FOLDERS]), options)]
        self.last = Call(caller, name, bucket, key, options)
        if name != "CreateMultipartUpload":
            return [self.last]
        names = ["UploadPart", "ListParts", draw.choice(["CompleteMultipartUpload", "AbortMultipartUpload"])]
        return [self.last, *[Call(caller, name, bucket, key, self.options(name, bucket)) for name in names]]

    def options(self, name: str, bucket: str) -> dict[str, str]:
        draw, words = self.draw, []
        if name in ("PutObject", "UploadPart", "PutObjectTagging", "PutBucketTagging"):
            words.append(f"body={next(self.move.numbers) + (LARGE_BYTES if draw.random() < 0.1 else 0)}")
        if name == "CopyObject":
            source = draw.choice([bucket, bucket, *BUCKETS])
            words.append(f"x-amz-copy-source={source}/{draw.choice(KEYS)}")
        if name == "PutObjectLegalHold":
            words.append(f"status={draw.choice(['ON', 'OFF', 'OFF'])}")
        if name == "GetObjectAttributes":
            words.append("x-amz-object-attributes=ObjectSize")
        if name in TAKE_A_VERSION and draw.random() < 0.4:
            words.append(self.version(bucket))
        elif name in EXTRAS and draw.random() < (0.5 if name == "PutObject" else 0.1):
            words.append(draw.choice(EXTRAS[name]))
        elif draw.random() < 0.03:
            words.append(draw.choice(EXTRAS[""]))
        if draw.random() < 0.25:
            words.append(f"from={OTHER_ADDRESS}")
        return dict(word.partition("=")[::2] for word in words)

    def version(self, bucket: str) -> str:
        if bucket in ("versioned", "locked"):
            return self.draw.choice(["version=0", "version=0", "version=1", "version=1", "version=null"])
        # The owner of a bucket has its trash, and in a move of single buckets the callers are owners.
        return self.draw.choice(["version=null"] if self.home else ["version=null", "trashed=0"])
