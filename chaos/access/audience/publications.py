"""Which CIDs may be served, and which must be."""

import time
from dataclasses import dataclass

from audience.bucket import cid_of
from audience.survey import Survey, covers

# A gateway remembers for a second that a CID is published.
CACHE_SECONDS = 1.2


@dataclass
class Publication:
    cid: str
    place: str
    # Those that its blocks reach.
    tokens: set
    is_by_hand: bool = True
    is_ended: bool = False
    # It may have ended with another one.
    is_in_doubt: bool = False
    has_moved: bool = False

    def state(self):
        return "a moved" if self.has_moved else "an unmoved"


class Publications:
    def __init__(self, bucket, fault):
        self.bucket, self.fault, self.all = bucket, fault, []
        # The tokens whose file has been deleted or replaced, and the tokens and CIDs of faults.
        self.stopped, self.reported = set(), set()

    def cid(self, number):
        """Counted from the newest."""
        return self.all[-int(number)].cid if int(number) <= len(self.all) else None

    def listings(self):
        return {one.cid for one in self.all if one.place.endswith("/")}

    def note(self, verb, words, outcome, after):
        # `add` also puts anew the files that have not changed.
        added = {words[0] + name: after.live[words[0] + name] for name in words[1]} if verb == "add" else {}
        if self.bucket.is_publishing:
            written = outcome.written | added
            self.all += [Publication(cid_of(token), key, {token}, False) for key, token in written.items()]
        if outcome.cid:
            places = [words[0] + name for name in words[1]] if verb == "add" else words
            self.all.append(Publication(outcome.cid, words[0], set().union(*map(after.current, places))))
        for one in self.all:
            if verb == "undo" or verb in ("mv", "move") and any(overlap(one.place, place) for place in words[:2]):
                one.has_moved = True
        if verb == "unpublish" and outcome.is_done:
            self.end(words[0])

    def end(self, name):
        named = [one for one in self.all if name == one.cid or name == one.place and not one.has_moved]
        tokens = set().union(*(one.tokens for one in named))
        of_files = set().union(*(one.tokens for one in named if not one.place.endswith("/")))
        for one in self.all:
            one.is_ended |= one in named
            is_part = one.tokens <= tokens and not one.place.endswith("/") or bool(one.tokens & of_files)
            one.is_in_doubt |= is_part or "/" in name and (one.has_moved or overlap(name, one.place))

    def check(self, verb, before, after, of_live_files, restored_over):
        self.stopped |= set().union(*(one.tokens for one in self.all)) - of_live_files
        in_live_files = of_live_files | restored_over
        if {subject for _, subject in self.exposures(verb, before, after, in_live_files)} - self.reported:
            time.sleep(CACHE_SECONDS)
            after.try_cids(after.served, after.listings)
        for kind, subject in self.exposures(verb, before, after, in_live_files):
            self.reported.add(subject)
            self.fault(kind, subject)
        for one in self.all:
            owed = set() if one.is_ended or one.is_in_doubt else one.tokens & after.kept() - self.stopped
            for token in (owed if one.is_by_hand else owed & before.served) - after.served:
                # The version may have expired between the survey's listing and its request for the CID.
                if token in Survey(self.bucket, [], [], after).kept():
                    self.fault(f"a CID of {one.state()} publication dies although its version is kept", token)

    def exposures(self, verb, before, after, of_live_files):
        lasting = [one for one in self.all if not one.is_ended]
        for token in after.served - set().union(*(one.tokens for one in lasting)):
            ended = [one for one in self.all if token in one.tokens]
            if self.bucket.is_publishing:
                state = "was unpublished" if ended else "is older than the setting"
                yield f"a publishing bucket serves a file that {state}", token
            elif ended:
                yield f"IPFS serves a file of {ended[-1].state()} publication that has ended", token
            else:
                yield "IPFS serves a file that was never published", token
        for cid in after.listings - {one.cid for one in lasting}:
            yield "IPFS serves a listing that was unpublished", cid
        if verb in ("rm", "delete", "purge"):
            for token in after.served & before.current() - after.current() - of_live_files:
                yield "IPFS serves a deleted file", token
        for one in lasting if verb == "purge" else []:
            if one.cid in after.listings and one.tokens & before.kept() and not one.tokens & after.kept():
                yield "IPFS serves the listing of a purged folder", one.cid


def overlap(one, other):
    return covers(one, other) or covers(other, one)
