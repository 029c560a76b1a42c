"""Plays a script, which is a list of lines, on new servers.

    statement ...     adds to a policy document, see documents.py
    mc ...            a line of MinIO's client, in which ALIAS stands for the server
    dfsctl ...        a step of the move
    switch            the move is over. Calls and `mc` lines went to MinIO alone, and now go to both servers
    CALLER ...        a call, see calls.py
"""

from collections import Counter
from dataclasses import dataclass, field

from calls import Call
from documents import append_statement
from helpers import dfsctl, result_of
from judge import Judge
from names import USERS
from servers import own_servers, write_credentials


@dataclass
class Fault:
    kind: str
    detail: str
    steps: list[str]
    call: Call | None
    """The call that shows it."""


@dataclass
class Outcome:
    faults: dict[str, Fault] = field(default_factory=dict)
    """The first of each kind."""
    counts: Counter[str] = field(default_factory=Counter)


def is_call(step: str) -> bool:
    return step.split()[0] not in ("statement", "mc", "dfsctl", "switch")


def play(steps: list[str]) -> Outcome:
    outcome = Outcome()
    taken: list[str] = []

    def report(kind: str, detail: str, call: Call | None) -> None:
        outcome.faults.setdefault(kind, Fault(kind, detail, list(taken), call))

    with own_servers() as (minio, cluster):
        judge = Judge(minio, cluster, report)
        player, outcome.counts = Player(judge), judge.counts
        try:
            for step in steps:
                taken.append(step)
                player.take(step)
            judge.end()
        except Exception as error:
            report(f"the script ends in {type(error).__name__}", f"{taken[-1]}: {error}", None)
    return outcome


class Player:
    def __init__(self, judge: Judge) -> None:
        self.judge, self.has_switched = judge, False
        self.imported_users: dict[str, str] = {}
        for user in USERS:
            write_credentials(f"{user}.env", user)

    def take(self, step: str) -> None:
        judge = self.judge
        verb, _, rest = step.partition(" ")
        if verb == "statement":
            append_statement(step)
        elif verb == "dfsctl":
            plan = result_of(dfsctl(f"--output json {rest}", timeout=300))
            self.imported_users |= {user["source"]: user["name"] for user in plan.get("users", [])}
        elif verb == "switch":
            self.has_switched = True
            for user in self.imported_users.keys() & USERS:
                judge.rest.add_key(user, self.imported_users[user])
            judge.compare_all_objects("after the move")
        elif verb == "mc" and self.has_switched:
            judge.mc(step)
        elif verb == "mc":
            done = judge.minio.mc(step)
            assert done.returncode == 0, done.stderr
        elif self.has_switched:
            judge.call(Call.parse(step))
        else:
            response = judge.minio.send(Call.parse(step))
            assert response.allowed, response.code
