"""Writes the tables and plot of one mode between its markers in docs/reference/performance.md, and the README's chart.

`python3 -B scripts/peers/document.py FILE..` prints the tables of saved runs and writes them, without measuring.
"""

import sys
from pathlib import Path

import overview
import plot
import tables
from results import BUSY_ROWS, MINIO, MODES, OPTIONAL_ROW, PEERS, QUICK, ROWS, WITH_PGO, Results
from servers import BenchError

DOCUMENT = Path(__file__).resolve().parents[2] / "docs/reference/performance.md"


def replace_section(name: str, section: str) -> None:
    begin, end = (f"<!-- {word} {name} -->" for word in ("begin", "end"))
    head, _, rest = DOCUMENT.read_text().partition(begin)
    _, found, tail = rest.partition(end)
    if not found:
        raise BenchError(f"{DOCUMENT} lacks the lines {begin} and {end}")
    DOCUMENT.write_text(f"{head}{begin}\n\n{section}\n\n{end}{tail}")
    print(f"Wrote the section {name} of {DOCUMENT}", file=sys.stderr)


def update_usual(results: Results) -> None:
    picture = DOCUMENT.with_name(f"peers-{results.mode}.svg")
    section = f"{tables.report(results, for_document=True)}\n\n![{MODES[results.mode]}: rates as bars]({picture.name})"
    replace_section(f"bench-peers {results.mode}", section)
    picture.write_text(plot.svg(results))
    if results.mode == overview.MODE:
        DOCUMENT.with_name("peers-overview.svg").write_text(overview.svg(section), encoding="utf-8")


def update(results: Results) -> bool:
    """Writes the sections for which the run has all figures. Returns whether there was one."""
    usual, busy, servers = results.only(ROWS), results.only(BUSY_ROWS), set(results.servers())
    # The page and the README say that the usual rows are of `make dist`. Runs that were saved without a build are too.
    has_usual = usual.rows() == list(ROWS) and set(PEERS) <= servers and results.build in (WITH_PGO, "")
    has_busy = set(BUSY_ROWS) <= {*busy.rows(), OPTIONAL_ROW} and MINIO in servers and results.build != QUICK
    if has_usual:
        update_usual(usual)
    else:
        print("The usual tables stay as they are: they need all 17 rows, all peers and PGO.", file=sys.stderr)
    if has_busy:
        replace_section(f"bench-peers busy {results.mode}", tables.report(busy, for_document=True))
    else:
        print("The busy tables stay as they are: they need all busy rows, MinIO and a release build.", file=sys.stderr)
    return has_usual or has_busy


def main() -> None:
    if len(sys.argv) < 2:
        raise BenchError("name the files, such as plain.json, that make bench-peers has saved")
    for file in sys.argv[1:]:
        results = Results.load(Path(file))
        print(f"{tables.report(results)}\n")
        if not update(results):
            raise BenchError(f"{file} has the figures of no whole section")


if __name__ == "__main__":
    try:
        main()
    except (BenchError, OSError) as error:
        sys.exit(f"error: {error}")
