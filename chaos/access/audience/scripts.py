"""Draws steps. A step is a line: a role, a method of Bucket, and its arguments."""

import os
from collections import Counter

# One folder's name begins with another's.
FOLDERS, NAMES = ["p/", "pq/", "r/"], "xyz"
WITHOUT = set(os.environ.get("CHAOS_WITHOUT", "").split(","))
WRITES = ("put", "upload")
# A script has few kinds of step, so that they meet often: writes, two kinds of change, and one way to share.
CHANGES = [
    {"edit": 1, "save": 2},
    {"sed": 1, "clash": 1, "overwrite": 1},
    {"mv": 3},
    {"move": 4, "undo": 2},
    {"rm": 2, "delete": 1, "restore": 3, "undo": 1},
    {"mark": 2, "rewind": 3, "mv": 1.5, "rm": 0.5},
    {"empty": 2, "purge": 0.5, "mv": 1, "rm": 1},
]
SHARING = [{"share": 2.5, "revoke": 1.5}, {"link": 3, "unlink": 0.3}, {"publish": 1.5, "add": 1.5, "unpublish": 2}]


class Script:
    def __init__(self, draw, judge):
        self.draw, self.judge, self.weights = draw, judge, Counter()
        for group in draw.sample(CHANGES, 2) + draw.sample(SHARING, draw.choice([1, 1, 1, 3])):
            self.weights.update(group)
        self.weights.update(narrow=0.5)
        if judge.bucket.kind == "tag-policy":
            self.weights.update(sed=1, clash=1, overwrite=1)
        if judge.bucket.kind == "publishing":
            self.weights.update(autopublish=3, unpublish=1)
        self.folders, self.names = FOLDERS[: draw.choice([2, 2, 3])], NAMES[: draw.choice([2, 2, 3])]

    def steps(self, count):
        verb = None
        for _ in range(count):
            weights = {**self.weights, **dict.fromkeys(WRITES, 3 if len(self.judge.survey.live) < 3 else 0.7)}
            if verb in ("move", "delete"):
                weights["undo"] *= 4
            if self.judge.bucket.moment:
                weights["mark"] /= 4
            verbs = [verb for verb in weights if verb not in WITHOUT and self.is_useful(verb)]
            verb = self.draw.choices(verbs, [weights[verb] for verb in verbs])[0]
            yield " ".join(filter(None, [self.role(verb), verb, *self.arguments(verb)]))

    def is_useful(self, verb):
        bucket, survey = self.judge.bucket, self.judge.survey
        needs = {
            "undo": bucket.operations,
            "rewind": bucket.moment,
            "restore": survey.kept() - survey.current(),
            "empty": survey.versions.keys() - survey.live.keys(),
            "revoke": survey.live and self.shares(False),
            "unlink": self.shares(True),
            "unpublish": self.judge.publications.all,
            "narrow": survey.live and len(bucket.limited.readers) < 2,
            "autopublish": not bucket.is_publishing,
        }
        return needs.get(verb, verb in WRITES or survey.live)

    def shares(self, are_links):
        shares = [one for one in self.judge.survey.shares if (one.reader in self.judge.bucket.links) == are_links]
        return sorted([one.place, *[one.reader] * (not are_links)] for one in shares)

    def role(self, verb):
        if verb == "undo":
            return self.judge.bucket.operations[-1][0]
        if verb in ("restore", "rewind"):
            return self.draw.choice(["owner", "owner", "editor"])
        if verb in (*WRITES, "edit", "save", "sed", "clash", "mv", "move", "rm", "delete", "link"):
            return self.draw.choices(["owner", "writer", "editor", "viewer"], [4, 4, 2, 0.3])[0]
        return "owner"

    def maybe(self, word, chance=0.5):
        return word if self.draw.random() < chance else ""

    def place(self, keys, folder_chance):
        key = self.draw.choice(sorted(keys))
        return key[: key.index("/") + 1] if self.draw.random() < folder_chance else key

    def arguments(self, verb):
        draw, survey = self.draw, self.judge.survey
        folder, name = draw.choice(self.folders), draw.choice(self.names)
        match verb:
            case "put" | "upload":
                return [folder + name, self.maybe("draft") if self.judge.bucket.kind == "tag-policy" else ""]
            case "edit" | "save" | "sed" | "overwrite":
                return [self.place(survey.live, 0)]
            case "clash":
                return [self.place(survey.live, 0), self.maybe("without-tags")]
            case "mv" | "move":
                source = self.place(survey.live, 0.4)
                parent, file = source.split("/")
                targets = [other + file for other in (self.folders if file else FOLDERS)]
                targets += [f"{parent}/{other}" for other in self.names if file]
                target = draw.choice([target for target in targets if target != source])
                return [source, target, self.maybe("keep-links") if verb == "mv" else ""]
            case "rm" | "delete" | "link":
                return [self.place(survey.live, 0.35)]
            case "publish":
                return [self.place(survey.live, 0.6)]
            case "purge":
                return [self.place(survey.live, 1)]
            case "restore":
                return [self.maybe("/", 0.3) or self.place(survey.versions, 0.6)]
            case "narrow":
                return [folder]
            case "empty":
                return [self.maybe("/") or folder]
            case "rewind":
                return [self.maybe("/") or folder, self.maybe("delete", 0.6)]
            case "share":
                user, level = draw.choice([("viewer", "read")] * 2 + [("writer", "write"), ("editor", "edit")])
                return [self.maybe("/", 0.15) or folder, user, level]
            case "revoke" | "unlink":
                return draw.choice(self.shares(verb == "unlink"))
            case "add":
                return [folder, "".join(sorted(draw.sample(self.names, draw.randint(1, len(self.names)))))]
            case "unpublish":
                publications = self.judge.publications.all
                number = draw.randint(1, min(len(publications), 4))
                return [self.maybe(str(number), 0.65) or publications[-number].place]
        return []
