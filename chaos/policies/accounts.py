"""Which documents bind a caller, as far as the script's lines tell. Only the exceptions of the oracle ask for them."""

from collections import defaultdict
from pathlib import Path

from documents import ARN, Statement, statements_of

CANNED = {
    "readwrite": ["s3:*"],
    "readonly": ["s3:GetBucketLocation", "s3:GetObject"],
    "writeonly": ["s3:PutObject"],
    "consoleAdmin": ["s3:*"],
}


class Accounts:
    def __init__(self) -> None:
        self.policies: dict[str, list[Statement]] = {
            name: [{"Effect": "Allow", "Action": actions, "Resource": [f"{ARN}*"]}] for name, actions in CANNED.items()
        }
        self.attached: dict[str, set[str]] = defaultdict(set)
        self.groups: dict[str, set[str]] = defaultdict(set)
        self.parents: dict[str, str] = {}
        self.narrowing: dict[str, list[Statement]] = {}
        self.with_newest_secret: dict[str, str] = {}

    def note(self, line: str) -> None:
        """A line of `mc` that MinIO has taken."""
        match line.split()[1:]:
            case ["admin", "policy", "create", _, name, file]:
                self.policies[name] = statements_of(Path(file).read_text())
            case ["admin", "policy", "attach", _, *names, _, holder]:
                self.attached[holder] |= set(names)
            case ["admin", "policy", "detach", _, *names, _, holder]:
                self.attached[holder] -= set(names)
            case ["admin", "user", "add", _, user, secret]:
                self.with_newest_secret[user] = user + secret.removeprefix(f"secret-of-{user}").replace("-", ":")
            case ["admin", "group", "add", _, group, *users]:
                for user in users:
                    self.groups[user].add(group)
            case ["admin", "group", "remove", _, group, *users]:
                for user in users:
                    self.groups[user].discard(group)
            case ["admin", "user", "svcacct", "add", _, parent, "--access-key", key, _, _, *policy]:
                self.derive(key, parent, Path(policy[1]).read_text() if policy else "")
            case ["admin", "user", "svcacct", "edit", _, key, "--secret-key", _]:
                self.narrowing[key] = []

    def derive(self, caller: str, parent: str, document: str) -> None:
        """A key or a session."""
        self.parents[caller], self.narrowing[caller] = parent, statements_of(document)

    def user(self, caller: str) -> str:
        """Its name in ${aws:username}."""
        return self.parents.get(name_of(caller), caller).partition(":")[0]

    def statements(self, caller: str) -> list[Statement]:
        """Those of its user, of the user's groups, and of its key or session."""
        user = self.user(caller)
        names = {name for holder in (user, *self.groups[user]) for name in self.attached[holder]}
        return [one for name in names for one in self.policies[name]] + self.narrowing.get(name_of(caller), [])


def name_of(caller: str) -> str:
    """The callers `user-1` and `user-1:2` have two secrets of one access key."""
    return caller.partition(":")[0]
