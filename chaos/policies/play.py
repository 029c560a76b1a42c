"""Plays a script, which is a list of lines, on new servers.

    statement ...       adds to a policy document, see documents.py
    mc ...              a line of MinIO's client, in which ALIAS stands for the server
    dfsctl ...          a step of the move, at the imported cluster
    switch              the move is over. Until now, calls and `mc` lines did not go to the imported cluster
    CALLER ...          a call, see calls.py
    differs NAME: CALL  a call that must show this named difference at each cluster
"""

from collections import Counter
from dataclasses import dataclass, field

from calls import Call
from differences import OWNERS_TRASH
from documents import append_statement
from judge import Judge
from names import IMPORTED, USERS
from objects import MARKER, contents, history
from servers import own_servers, write_credentials


@dataclass
class Fault:
    kind: str
    detail: str
    steps: list[str]
    call: Call | None
    """The call that shows it."""
    clusters: list[str]
    """Those that have a fault of this kind."""


@dataclass
class Outcome:
    faults: dict[str, Fault] = field(default_factory=dict)
    """The first of each kind."""
    counts: Counter[str] = field(default_factory=Counter)


def is_call(step: str) -> bool:
    return step.split()[0] not in ("statement", "mc", "dfsctl", "switch", "differs")


def play(steps: list[str], names: list[str]) -> Outcome:
    """`names` chooses the clusters."""
    outcome = Outcome()
    taken: list[str] = []

    def report(cluster: str, kind: str, detail: str, call: Call | None) -> None:
        fault = outcome.faults.setdefault(kind, Fault(kind, detail, list(taken), call, []))
        fault.clusters += [name for name in names if cluster in ("", name) and name not in fault.clusters]

    with own_servers(names) as (minio, clusters):
        judge = Judge(minio, clusters, report)
        player, outcome.counts = Player(judge), judge.counts
        try:
            for step in steps:
                taken.append(step)
                player.take(step)
            judge.end()
        except Exception as error:
            report("", f"the script ends in {type(error).__name__}", f"{taken[-1]}: {error}", None)
    return outcome


class Player:
    def __init__(self, judge: Judge) -> None:
        self.judge, self.has_switched, self.has_imported_users = judge, False, False
        self.imported = [leg.cluster for leg in judge.legs if leg.name == IMPORTED]
        self.set_up = [server for server in judge.servers if server not in self.imported]
        for user in USERS:
            write_credentials(f"{user}.env", user)

    def take(self, step: str) -> None:
        verb, _, rest = step.partition(" ")
        if verb == "statement":
            append_statement(step)
        elif verb == "dfsctl":
            self.has_imported_users |= "--iam" in rest
            for cluster in self.imported:
                cluster.dfsctl(rest)
        elif verb == "switch":
            self.switch()
        elif not self.has_switched:
            self.prepare(step)
        elif verb == "mc":
            self.judge.mc(step)
        elif verb == "differs":
            name, _, line = rest.partition(": ")
            self.expect_difference(name, Call.parse(line))
        else:
            self.judge.call(Call.parse(step))

    def prepare(self, step: str) -> None:
        """Before the switch, every step must succeed. A delete that would add a second marker is left out."""
        if is_call(step) and (call := Call.parse(step)).name == "DeleteObject":
            if contents(history(self.judge.minio, call.bucket, call.key))[:1] == [MARKER]:
                return
        for server in [self.judge.minio] if step.startswith("mc admin cluster") else self.set_up:
            if is_call(step):
                response = server.send(Call.parse(step))
                assert response.allowed, f"{server.name}: {response.code}"
            else:
                done = server.mc(step)
                assert done.returncode == 0, f"{server.name}: {done.stdout}{done.stderr}"
        self.judge.accounts.note(step)

    def switch(self) -> None:
        self.has_switched = True
        for leg in self.judge.legs:
            # A user who was moved by hand has more rights than its S3 key.
            if leg.name != IMPORTED or self.has_imported_users:
                leg.add_keys()
        self.judge.compare_all_objects("after the move")

    def expect_difference(self, name: str, call: Call) -> None:
        judge = self.judge
        before = judge.counts[f"excused as {name}"]
        judge.call(call)
        legs = [leg for leg in judge.legs if name != OWNERS_TRASH or leg.name != IMPORTED]
        if judge.counts[f"excused as {name}"] != before + len(legs):
            judge.report("", f"no difference: {name}", str(call), call)
