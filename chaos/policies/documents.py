"""Policy documents. A script adds one statement in each step, so that shrinking can drop single statements.

    statement policy-1 Deny Action=s3:Get*,s3:PutObject Resource=plain/a/* NotIpAddress/aws:SourceIp=127.0.0.2/32

This step appends to policy-1.json. A name with a slash is the operator and the key of a condition.
"""

import json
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
