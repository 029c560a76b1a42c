"""The disks with which a life begins, and whether it meets the slips of erasure codes and metadata disks."""

import random
from typing import NamedTuple

# Lower seeds keep the stories that they had before there were other shapes. CI runs two of them.
FIRST_FULL_SEED = 1000
# From five data disks on, `serve` chooses an erasure code.
MANY = (5, 6, 7)


class Shape(NamedTuple):
    data_disks: int
    metadata_disks: int = 0
    # It has large files, may get up to seven data disks and two metadata disks, and tries the promises about two disks.
    is_full: bool = False

    @property
    def max_data_disks(self) -> int:
        return max(MANY) if self.is_full else min(MANY) - 1


def draw_shape(seed: int, draw: random.Random) -> Shape:
    """By the seed's last digit, as the header of life.py lists them."""
    few = draw.choice([1, 1, 2, 2, 2, 3, 3, 4])
    if seed < FIRST_FULL_SEED:
        return Shape(few)
    many = draw.choice(MANY)
    disks = {1: (5, 0), 2: (6, 0), 3: (7, 0), 4: (few, 1), 5: (few, 2), 6: (many, 1), 7: (many, 2)}
    return Shape(*disks.get(seed % 10, (few, 0)), is_full=True)
