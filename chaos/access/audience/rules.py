"""Takes a step, and compares the surveys before and after it. The header of readers.py has the rules."""

import re
import time
from collections import defaultdict
from dataclasses import dataclass, replace

from audience.bucket import PUBLIC_FOLDER, Bucket
from audience.publications import CACHE_SECONDS, Publications
from audience.survey import READERS, Survey, covers

MOVES = ("mv", "move")
DELETES = ("rm", "delete", "purge")
# The file that they write is derived from the one that they name.
EDITS = ("edit", "save", "sed", "clash", "overwrite")
BACKUP_SUFFIXES = {"save": "~", "sed": ".bak"}
FAMILIES = {"mv": "a move", "move": "a move", "restore": "a restore", "rewind": "a restore to a time", "undo": "Undo"}


@dataclass(frozen=True)
class LiveFile:
    # Its content, and what it had before it was edited or overwritten.
    tokens: frozenset
    # The step at which it got its content, in another way than by a rename.
    since: int
    # What it had before a restore overwrote it. The restore may have brought another file's content.
    restored_over: frozenset = frozenset()


class Judge:
    def __init__(self, users, kind):
        self.bucket, self.faults, self.reported, self.count, self.marked = Bucket(users, kind), {}, set(), 0, 0
        self.publications = Publications(self.bucket, self.fault)
        self.is_versioned = kind in ("versioned", "publishing")
        self.files, self.tokens, self.drafts, self.known = {}, set(), set(), defaultdict(set)
        self.survey = Survey(self.bucket, [], [])

    def fault(self, kind, subject, detail=""):
        """A fault that lasts is reported once, so that it takes no other kind at later steps."""
        if (subject, detail) not in self.reported:
            self.reported.add((subject, detail))
            self.faults.setdefault(kind, f"{subject.removeprefix(self.bucket.name + ':')} {detail}".strip())

    def take(self, line):
        role, verb, *words = line.split()
        if verb == "unpublish" and "/" not in words[0]:
            if not (cid := self.publications.cid(words[0])):
                return
            words = [cid]
        self.count += 1
        outcome = getattr(self.bucket, verb)(role, *words)
        self.bucket.is_settled &= verb in ("mark", "share", "revoke", "link", "unlink", "unpublish", "autopublish")
        before = self.survey
        self.tokens |= set(outcome.written.values())
        for token in outcome.written.values():
            if "draft" in words or verb in EDITS and before.live.get(words[0]) in self.drafts:
                self.drafts.add(token)
        if verb == "add":
            # It puts each file anew, without tags, in order to publish it.
            self.drafts -= {before.live.get(words[0] + name) for name in words[1]}
        self.marked = self.count if verb == "mark" else self.marked
        self.survey = after = self.look(before, outcome.cid)
        self.publications.note(verb, words, outcome, after)
        self.check_shares(verb, words, outcome, before)
        self.check_gains(role, verb, words, outcome, before)
        self.check_limited_callers()
        self.check_losses(verb, words, outcome, before)
        if verb in ("rewind", *DELETES):
            # A restore can have put their tokens into other files, which are not the published ones.
            deleted = before.live.keys() - after.live.keys()
            self.publications.stopped.update(*(self.files[key].tokens for key in deleted))
        self.follow_files(verb, outcome, before)
        self.publications.check(verb, before, after, self.of_live_files(), self.restored_over())

    def look(self, before, cid=""):
        has_cids = cid or self.publications.all or self.bucket.is_publishing
        return Survey(self.bucket, self.tokens if has_cids else [], self.publications.listings(), before)

    def end(self):
        """A survey that trusts no earlier one, after the last automatic publication."""
        self.bucket.settle()
        time.sleep(CACHE_SECONDS * bool(self.survey.served))
        before, after = self.survey, self.look(None)
        for reader, reads in after.reads.items():
            for token in reads.keys() - before.reads[reader].keys():
                self.fault("access has changed without a change of the key or of a share", token, f"by {reader}")
        self.publications.check("end", before, after, self.of_live_files(), self.restored_over())

    def of_live_files(self):
        return set().union(*(file.tokens for file in self.files.values()))

    def restored_over(self):
        return set().union(*(file.restored_over for file in self.files.values()))

    def may_read(self, reader, key):
        """Its current content."""
        if reader == "owner":
            return True
        is_shared = any(share.reader == reader and covers(share.place, key) for share in self.survey.shares)
        if reader in self.bucket.links:
            return is_shared and self.may_read(self.bucket.links[reader][0], key)
        is_hidden = self.bucket.kind == "tag-policy" and self.survey.live.get(key) in self.drafts
        return is_shared or self.bucket.kind.endswith("policy") and covers(PUBLIC_FOLDER, key) and not is_hidden

    def entitled(self, reader):
        tokens = {token for key, token in self.survey.live.items() if self.may_read(reader, key)}
        for share in self.survey.shares:
            if share.reader == reader and share.has_versions:
                tokens |= self.survey.kept(share.place) | self.known[reader]
        return tokens

    def check_shares(self, verb, words, outcome, before):
        """The other checks trust the owner's list of shares, so that must follow the steps."""
        for share in self.survey.shares:
            is_link = share.reader in self.bucket.links
            is_revoked = verb == "revoke" and words == [share.place, share.reader]
            is_unlinked = verb == "unlink" and words == [share.place] and is_link
            if outcome.is_done and (is_revoked or is_unlinked and self.bucket.links[share.reader][0] == "owner"):
                self.fault(f"a share outlasts {verb}", share.place, f"of {share.reader}")
            if share not in before.shares and verb not in ("share", "link", "undo", *MOVES):
                self.fault(f"a share begins by {verb}", share.place, f"of {share.reader}")

    def check_gains(self, role, verb, words, outcome, before):
        public = self.survey.reads["anonymous"]
        for reader, reads in self.survey.reads.items():
            who = "a link" if reader not in READERS else "the public" if reader == "anonymous" else "a user"
            maker = self.bucket.links.get(reader, [reader])[0]
            entitled, given = self.entitled(reader), set(outcome.written.values())
            if verb in ("sed", *MOVES):
                given |= before.kept(words[0])
            if verb == "add":
                given |= {self.survey.live.get(words[0] + name) for name in words[1]}
            if verb == "share" and words[1] == maker or verb == "link" and reader not in before.reads:
                given |= self.survey.kept(words[0])
            is_named = verb in FAMILIES and self.is_named(reader, role, outcome.said)
            for token, where in reads.items():
                if token in public and reader != "anonymous":
                    continue
                detail = f"at {where}, by {reader if reader in READERS else f'a link of the {maker}'}"
                if token not in entitled:
                    what = "a draft" if reader == "anonymous" and token in self.drafts else "a file"
                    does = "keeps" if token in before.reads.get(reader, {}) else "gets"
                    self.fault(f"{who} {does} {what} without a share", token, detail)
                elif token not in self.known[reader] | self.known["anonymous"] | given and not is_named:
                    self.fault(f"{who} gains a file unasked, by {FAMILIES.get(verb, verb)}", token, detail)
            if verb == "revoke" and all(share.reader != reader for share in self.survey.shares):
                self.known[reader] &= self.known["anonymous"]
            self.known[reader] |= reads.keys() & entitled

    def check_limited_callers(self):
        for name, key, token in self.bucket.limited.read_beyond_their_folder(self.survey.live):
            if token not in self.survey.reads["anonymous"]:
                who = "a write-only user" if name == "write-only" else "a key for another folder"
                self.fault(f"{who} reads a file", token, f"at {key}, by {name}")

    def is_named(self, reader, role, said):
        """The public includes all readers. A caller other than the owner may get only a count."""
        patterns = [r"\b(public|everyone|everybody)\b", r"\banyone\b(?! with| on IPFS)"]
        patterns += [r"\b\d+ (more|other)\b", "whoever has access"] * (role != "owner")
        if reader in self.bucket.users.names:
            patterns.append(self.bucket.users.names[reader] + r"\b(?!'s link)")
        for share in self.survey.shares:
            if share.reader == reader and reader in self.bucket.links:
                patterns += [reader, rf"\blink\b.*t/{share.place.rstrip('/')}/?(?![\w/])"]
        lines = [line for line in said.splitlines() if not re.search(r"\bended\b", line)]
        return bool(re.search("|".join(patterns), "\n".join(lines), re.IGNORECASE))

    def check_losses(self, verb, words, outcome, before):
        after, by = self.survey, FAMILIES.get(verb, verb)
        for key, token in outcome.written.items():
            if after.live.get(key) != token:
                self.fault(f"a write is lost, by {verb}", token, f"at {key}")
        for key, token in before.live.items():
            if not after.holders(token) and not self.may_take(verb, words, outcome, before, key):
                self.fault(f"a live file vanishes, by {by}", token, f"at {key}")
        if self.bucket.kind in ("keep-0", "expiring"):
            return
        for token in before.kept() - after.kept():
            if verb == "purge" and token in before.kept(words[0]):
                continue
            if token in self.of_live_files():
                self.fault(f"a version of a live file is destroyed, by {by}", token)
            elif verb != "empty" or token not in before.kept(words[0]):
                self.fault(f"a version in the trash is destroyed, by {by}", token)

    def may_take(self, verb, words, outcome, before, key):
        if verb in MOVES:
            return covers(words[1], key) and words[0] + key.removeprefix(words[1]) in before.live
        if verb == "rewind":
            return covers(words[0], key) and self.files[key].since > self.marked
        is_backup = verb in BACKUP_SUFFIXES and key == words[0] + BACKUP_SUFFIXES[verb]
        return is_backup or key in outcome.written or verb in DELETES and covers(words[0], key)

    def follow_files(self, verb, outcome, before):
        files, after = {}, self.survey
        for key, token in after.live.items():
            sources = [source for source in before.holders(token) if after.live.get(source) != token]
            if sources and verb in ("undo", "sed", *MOVES):
                file = self.files[sources[0]]
                files[key] = replace(file, since=self.count) if self.is_versioned or verb == "undo" else file
            elif before.live.get(key) == token:
                is_same = before.versions[key][0] == after.versions[key][0] or verb in MOVES and not self.is_versioned
                files[key] = self.files[key] if is_same else replace(self.files[key], since=self.count)
            else:
                earlier = self.files[key].tokens if key in outcome.written and key in self.files else frozenset()
                old = self.files.get(key, LiveFile(frozenset(), 0))
                is_restored = verb in ("restore", "rewind")
                restored_over = old.restored_over | old.tokens if is_restored else old.restored_over
                is_same_file = is_restored or key in outcome.written
                files[key] = LiveFile(earlier | {token}, self.count, restored_over if is_same_file else frozenset())
        self.files = files
