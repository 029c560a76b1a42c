"""The most that one request for an object of 64 KiB may cost. The scenario `request-costs` holds the programs to it.

Followers and chunk servers are summed, because it varies which of them serves a request. A member's second fsync
is that of its witness, for which no request waits.
"""

from meters import ALLOCATIONS, FSYNCS, MESSAGES

LIMITED = (MESSAGES, ALLOCATIONS, FSYNCS)
CEILINGS: dict[tuple[str, str], tuple[float, float, float]] = {
    ("head", "gateway"): (3, 225, 0.5),
    ("head", "leader"): (4, 350, 0.5),
    ("head", "followers"): (4, 125, 0.5),
    ("head", "chunk servers"): (1, 50, 0.5),
    ("get", "gateway"): (6, 300, 0.5),
    ("get", "leader"): (4, 450, 0.5),
    ("get", "followers"): (4, 125, 0.5),
    ("get", "chunk servers"): (3, 125, 0.5),
    ("put", "gateway"): (8, 350, 0.5),
    ("put", "leader"): (8, 1400, 2.5),
    ("put", "followers"): (7, 1100, 5),
    ("put", "chunk servers"): (9, 550, 3.5),
}

# A ceiling rises by so much for each second that a request takes. That covers timers: the subtraction misses their
# jitter, and those that run only after requests, such as the sync of the audit log. So a busy machine makes the check
# looser, and does not fail it.
PER_SECOND = {MESSAGES: 50, ALLOCATIONS: 10_000, FSYNCS: 10}

# A count below these, before anything is subtracted, means that the counting is broken.
MINIMUMS = {
    ("head", "gateway", MESSAGES): 1,
    ("put", "gateway", ALLOCATIONS): 10,
    ("put", "leader", ALLOCATIONS): 10,
    ("put", "chunk servers", ALLOCATIONS): 10,
    ("put", "chunk servers", FSYNCS): 2,
}
