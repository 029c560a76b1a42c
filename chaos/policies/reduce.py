"""Shrinks the script of a fault. Each attempt needs new servers, so guesses come before delta debugging."""

import re

from calls import Call
from names import BUCKETS
from play import Fault, is_call, play
from seeded import shrink

# A step is about the first of these kinds that it names, and depends on its other names.
RANKS = ["session", "key", "user", "group", "policy"]
NAME = re.compile(rf"(?<![\w/-])(?:{'|'.join(RANKS)})-\d+(?![\d/])")


def smallest(fault: Fault, seconds: float) -> Fault:
    best, steps = fault, fault.steps
    fixed = [index for index in range(len(steps)) if is_fixed(steps, index)]

    def still_fails(kept: list[int]) -> bool:
        nonlocal best
        script = [steps[index] for index in sorted(fixed + kept)]
        found = play(script, fault.clusters[:1]).faults.get(fault.kind)
        best = found if found and len(found.steps) <= len(best.steps) else best
        return bool(found)

    optional = [index for index in range(len(steps)) if index not in fixed]
    guesses = (sorted(related_steps(fault, writers) - set(fixed)) for writers in ("root$", ""))
    shrink(next(filter(still_fails, guesses), optional), still_fails, seconds)
    return best


def is_fixed(steps: list[str], index: int) -> bool:
    """Without a step of the move, the servers would differ for no fault of the cluster.

    If users move by hand, their rights at MinIO are a part of the move.
    """
    by_hand = "switch" in steps[index:] and not any("--iam" in step for step in steps)
    rights = ("mc admin", "statement") if by_hand else ()
    return steps[index].startswith(("dfsctl", "switch", "mc admin cluster", *rights))


def related_steps(fault: Fault, writers: str) -> set[int]:
    """The fault's call, earlier writes to its object and bucket, and all that defines their callers.

    `writers` is a regular expression for the callers of those writes.
    """
    steps, call = fault.steps, fault.call
    if not call:
        return set(range(len(steps)))
    targets = {(call.bucket, call.key), call.source, (call.bucket, ""), (call.source[0], "")}

    def touches(step: str) -> bool:
        if not is_call(step):
            return step.startswith("mc anonymous") and f"ALIAS/{call.bucket}" in step
        other = Call.parse(step)
        is_setup = other.caller == "root" and other.name == "CreateBucket" and other.bucket in BUCKETS
        prepares = other.writes and (other.bucket, other.key) in targets and bool(re.match(writers, other.caller))
        return other == call or is_setup or prepares

    kept = {index for index, step in enumerate(steps) if touches(step)}
    while True:
        needed = {name for index in kept for name in NAME.findall(steps[index])}
        more = {index for index, step in enumerate(steps) if defined_by(step) in needed} - kept
        if not more:
            return kept
        kept |= more


def defined_by(step: str) -> str | None:
    if is_call(step) and " AssumeRole " not in step:
        return None
    names: list[str] = NAME.findall(step)
    return min(names, key=lambda name: RANKS.index(name.partition("-")[0]), default=None)
