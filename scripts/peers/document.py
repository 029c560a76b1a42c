"""Writes the tables and the plot of one mode between its markers in docs/reference/performance.md."""

import sys
from pathlib import Path

import plot
import tables
from results import MODES, Results
from servers import BenchError

DOCUMENT = Path(__file__).resolve().parents[2] / "docs/reference/performance.md"


def update(results: Results) -> None:
    begin, end = (f"<!-- {word} bench-peers {results.mode} -->" for word in ("begin", "end"))
    head, _, rest = DOCUMENT.read_text().partition(begin)
    _, found, tail = rest.partition(end)
    if not found:
        raise BenchError(f"{DOCUMENT} lacks the lines {begin} and {end}")
    picture = DOCUMENT.with_name(f"peers-{results.mode}.svg")
    picture.write_text(plot.svg(results))
    section = f"{tables.report(results, for_document=True)}\n\n![{MODES[results.mode]}: rates as bars]({picture.name})"
    DOCUMENT.write_text(f"{head}{begin}\n\n{section}\n\n{end}{tail}")
    print(f"Wrote {DOCUMENT} and {picture.name}", file=sys.stderr)
