"""The sentences in which `dfsctl serve` says what the death of disks would cost."""

import re

ANY_DISK = re.compile(r"The metadata is on each of (.+)\. Any one disk may die\.")
ANY_TWO = re.compile(
    r"If any two disks die, no chunk is lost\. But if both have the metadata, the service stops until you run "
    r"`dfsctl cluster recover`, which goes on from the third and loses the writes that had not reached it\."
)
BACKED_UP = re.compile(r"is backed up to (\S+) every .*\nIf (\S+) dies, the service stops until you restore")
DATA_DISKS = re.compile(r"If any (one|two) data disks? dies?, no chunk is lost\.")
OLD_BACKUP = re.compile(r"If (\S+) dies, what was written since (\S+) is lost\.")
CHUNKS_AT_RISK = "The loss of one disk can"
BEGINNINGS = (
    CHUNKS_AT_RISK,
    "It is not known yet",
    "A disk is missing",
    "The metadata needs both",
    "The metadata is only on",
    "The metadata and all files are on",
    "The metadata is on ",
)


def latest(log: str) -> str:
    """The last statement, and what was logged after it. One about the metadata may continue one about the chunks."""
    pattern = rf"{CHUNKS_AT_RISK}.*\nThe metadata is (only )?on |{'|'.join(BEGINNINGS)}"
    return log[max((found.start() for found in re.finditer(pattern, log)), default=len(log)) :]
