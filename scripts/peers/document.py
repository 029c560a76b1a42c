"""Writes the tables and plot of one mode between its markers in docs/reference/performance.md, and the README's chart.

`python3 -B scripts/peers/document.py FILE..` prints the tables of saved runs and writes them, without measuring.
"""

import sys
from pathlib import Path

import overview
import plot
import tables
from results import MODES, PEERS, ROWS, Results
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
    if results.mode == overview.MODE:
        DOCUMENT.with_name("peers-overview.svg").write_text(overview.svg(section), encoding="utf-8")
    print(f"Wrote {DOCUMENT} and {picture.name}", file=sys.stderr)


def main() -> None:
    if len(sys.argv) < 2:
        raise BenchError("name the files, such as plain.json, that make bench-peers has saved")
    for file in sys.argv[1:]:
        results = Results.load(Path(file))
        print(f"{tables.report(results)}\n")
        if results.rows() != list(ROWS) or not set(PEERS) <= set(results.servers()):
            raise BenchError(f"{file} lacks rows or peers, so the document stays as it is")
        update(results)


if __name__ == "__main__":
    try:
        main()
    except (BenchError, OSError) as error:
        sys.exit(f"error: {error}")
