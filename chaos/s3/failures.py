"""Collects what fails, so that one run names all failed cases. Each program calls `report` at its end."""

import contextlib
import sys
import traceback

FAILED = []


@contextlib.contextmanager
def case(name):
    """If the block fails, that is noted, and the program goes on behind the block."""
    try:
        yield
    except Exception:
        # The last two frames are this function and contextlib.
        callers = "".join(traceback.format_stack(limit=5)[:-2])
        FAILED.append(f"FAILED: {name}\n{callers}{traceback.format_exc(limit=4)}")


def step(function, *arguments):
    with case(f"{function.__module__}.{function.__name__}"):
        function(*arguments)


def report():
    if FAILED:
        sys.exit("\n".join([*FAILED, f"{len(FAILED)} cases failed. Later ones can follow from earlier ones."]))
