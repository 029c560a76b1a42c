"""The most that one request for an object of 64 KiB may cost. The scenario `request-costs` holds the programs to it.

Followers and chunk servers are summed, because it varies which of them serves a request.
"""

from meters import ALLOCATIONS, FSYNCS, MESSAGES

LIMITED = (MESSAGES, ALLOCATIONS, FSYNCS)
CEILINGS: dict[tuple[str, str], tuple[float, float, float]] = {
    ("head", "gateway"): (6, 1500, 0.5),
    ("head", "leader"): (10, 2500, 0.5),
    ("head", "followers"): (8, 1500, 0.5),
    ("head", "chunk servers"): (1, 300, 0.5),
    ("get", "gateway"): (12, 2500, 0.5),
    ("get", "leader"): (10, 3000, 0.5),
    ("get", "followers"): (8, 1500, 0.5),
    ("get", "chunk servers"): (8, 1200, 0.5),
    ("put", "gateway"): (24, 5000, 0.5),
    ("put", "leader"): (30, 10000, 2.5),
    ("put", "followers"): (24, 8000, 5),
    ("put", "chunk servers"): (40, 5000, 4.5),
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
