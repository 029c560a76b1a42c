"""The copies or the erasure code of the bucket: what an operator may choose, and what is in force."""

import json

from .peers import must_work
from .server import BUCKET
from .world import Json

CODES = ((2, 1), (2, 2), (3, 1), (2, 3), (3, 2), (3, 3), (4, 2))


def choices(data_disks: int) -> list[str]:
    """Those that so many disks can hold, also without a spare one."""
    copies = [f"--copies {count}" for count in range(1, min(data_disks, 4) + 1)]
    return copies + [f"--erasure {data}+{parity}" for data, parity in CODES if data + parity <= data_disks]


def option_of(policy: Json) -> str:
    """Of a bucket, or of the default."""
    return f"--erasure {policy['erasure']}" if policy["erasure"] else f"--copies {policy['target']}"


def of_bucket(name: str = BUCKET) -> str:
    return option_of(json.loads(must_work("bucket", "show", name)))
