"""What IAM policies cost a small get: a user with three policies takes turns with a user who has a share.

Both use one bucket of one `dfsctl serve`, so the turns differ only in how a request is authorized.
"""

import json
import os
import statistics
import subprocess
import sys
from pathlib import Path
from typing import Any

from results import describe_machine
from servers import ADDRESS, BenchError, System, output
from tables import number, table

ARN = "arn:aws:s3:::"
OBJECTS = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload"]
Statement = dict[str, Any]


def statement(effect: str, actions: list[str], *resources: str, **more: object) -> Statement:
    return {"Effect": effect, "Action": actions, "Resource": [ARN + resource for resource in resources], **more}


# The first two belong to a group. Only the last statement of the last policy allows the gets.
POLICIES = {
    "guard": [
        statement("Deny", ["s3:DeleteBucket", "s3:PutBucketPolicy"], "*"),
        statement("Deny", ["s3:*"], "bench/private/*", Condition={"NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}}),
    ],
    "home": [
        statement("Allow", ["s3:ListBucket"], "home", Condition={"StringLike": {"s3:prefix": "${aws:username}/*"}}),
        statement("Allow", OBJECTS, "home/${aws:username}/*"),
    ],
    "work": [
        statement("Allow", ["s3:ListBucket", "s3:GetBucketLocation"], "bench"),
        statement("Allow", OBJECTS, "bench/*"),
    ],
}
USERS = ["share", "policies"]
HEADER = ["row", "share, gets/s", "three policies, gets/s", "ratio", "its quartiles"]


class Server(System):
    def dfsctl(self, line: str) -> Any:
        """Without a time limit, because it also measures."""
        command = [str(self.programs / "dfsctl"), "--config", "data/metadata/dfsctl.toml", "--output", "json"]
        done = subprocess.run([*command, *line.split()], env=self.env, cwd=self.folder, capture_output=True, text=True)
        if done.returncode != 0:
            raise BenchError(f"dfsctl {line} failed:\n{done.stdout}{done.stderr}")
        return json.loads(done.stdout or "null")

    def prepare(self) -> None:
        log = self.spawn("serve", [self.programs / "dfsctl", "serve", "data"])
        self.wait_for("its start", lambda: "Ready." in log.read_text())
        lines = ["bucket create bench", "user add share", "bucket share bench share --write"]
        lines += ["user add policies --managed", "group add staff", "group join staff policies"]
        for (name, statements), holder in zip(POLICIES.items(), ["staff", "staff", "policies"], strict=True):
            (self.folder / f"{name}.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": statements}))
            lines += [f"policy put {name} {name}.json", f"policy attach {name} {holder}"]
        lines += [f"s3key create bench --user {user} --key-file {user}.env" for user in USERS]
        for line in lines:
            self.dfsctl(line)

    def measure(self, row: str, turns: int) -> list[str]:
        """The ratio is the median of those of neighbouring turns, because the speed of a machine drifts."""
        files = " ".join(f"--env {user}.env" for user in USERS)
        sides = self.dfsctl(f"bench s3 {files} --row {row} --turns {turns} --turn-seconds 0.5")["rows"]
        if any(side["errors"] or side["slow_downs"] for side in sides):
            raise BenchError(f"some requests of {row} failed: {sides}")
        ratios = [ours / plain for plain, ours in zip(*(side["turns_ops_per_s"] for side in sides), strict=True)]
        low, median, high = statistics.quantiles(ratios)
        return [row, *(number(side["ops_per_s"]) for side in sides), f"{median:.3f}", f"{low:.3f} to {high:.3f}"]


def main() -> None:
    if os.getpid() != 1:
        raise BenchError("run scripts/bench-policies.sh, which makes the namespaces for this")
    programs, _, work = (Path(argument).resolve() for argument in sys.argv[1:4])
    rows, turns = os.environ.get("ROWS", "get-4k-1 get-4k-16").split(), os.environ.get("TURNS", "24")
    if not turns.isdecimal() or int(turns) < 2:
        raise BenchError(f"TURNS must be a number from 2, not {turns!r}")
    output(["ip", "link", "set", "lo", "up"])
    output(["ip", "address", "add", f"{ADDRESS}/32", "dev", "lo"])
    server = Server("policies", programs, work, None)
    server.prepare()
    lines = [server.measure(row, int(turns)) for row in rows]
    server.stop()
    print(f"{turns} turns of each user, on {describe_machine()}.", "", table([HEADER, *lines]), sep="\n")


if __name__ == "__main__":
    try:
        main()
    except (BenchError, OSError, subprocess.TimeoutExpired) as error:
        sys.exit(f"error: {error}")
