"""Policy documents. A script adds one statement in each step, so that shrinking can drop single statements.

    statement policy-1 Deny Action=s3:Get*,s3:PutObject Resource=plain/a/* NotIpAddress/aws:SourceIp=127.0.0.2/32

This step appends to policy-1.json. A name with a slash is the operator and the key of a condition.
"""

import json
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

ARN = "arn:aws:s3:::"
Statement = dict[str, Any]


def append_statement(line: str) -> None:
    _, name, effect, *elements = line.split()
    statement: Statement = {"Effect": effect}
    for element in elements:
        field, _, text = element.partition("=")
        operator, _, key = field.partition("/")
        values = text.split(",")
        if key:
            statement.setdefault("Condition", {})[operator] = {key: values}
        elif field == "Principal":
            statement[field] = {"AWS": values}
        else:
            statement[field] = [ARN + value for value in values] if field.endswith("Resource") else values
    file = Path(f"{name}.json")
    earlier = statements_of(file.read_text()) if file.exists() else []
    file.write_text(json.dumps({"Version": "2012-10-17", "Statement": [*earlier, statement]}))


def statements_of(document: str) -> list[Statement]:
    return list(json.loads(document)["Statement"]) if document else []


def applies(statement: Statement, action: str, resource: str, facts: dict[str, str]) -> bool:
    """As AWS reads a statement. It knows only the grammar that scripts and `mc anonymous` use."""

    def matches(text: str, patterns: list[str]) -> bool:
        return any(fnmatchcase(text, one.replace("${aws:username}", facts["aws:username"])) for one in patterns)

    def names(element: str, text: str) -> bool:
        if element in statement:
            return matches(text, statement[element])
        return not matches(text, statement[f"Not{element}"])

    def holds(operator: str, key: str, values: list[str]) -> bool:
        is_among = key in facts and matches(facts[key], [value.removesuffix("/32") for value in values])
        return is_among != operator.startswith("Not")

    conditions = statement.get("Condition", {})
    return (
        names("Action", f"s3:{action}")
        and names("Resource", ARN + resource)
        and all(holds(operator, *test) for operator, tests in conditions.items() for test in tests.items())
    )


def names_bucket(statement: Statement, bucket: str) -> bool:
    return any(fnmatchcase(bucket, one.removeprefix(ARN).partition("/")[0]) for one in statement["Resource"])
