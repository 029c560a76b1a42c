"""Draws the README's chart: our rate in each row, relative to the faster peer.

It reads the published table of the mode `tls`, so the chart cannot disagree with docs/reference/performance.md.
"""

import math
from html import escape

from plot import COLOURS, text
from results import MINIO, OURS, PEERS

MODE = "tls"
RATIO = "ours / best"
AHEAD, BEHIND = COLOURS[OURS], COLOURS[MINIO]
WIDTH, TOP, LINE, AXIS, LONGEST = 800, 84, 20, 410, 150
OUR_RATE, PEER_RATE, PEER_NAME = 660, 715, 722
RIGHT, GREY, BOLD = 'text-anchor="end"', 'fill="#555"', 'font-weight="bold"'


def rates_table(section: str) -> list[dict[str, str]]:
    """The rows of the section's first table, by heading. `name` is the first column."""
    table = next(part for part in section.split("\n\n") if part.startswith("|"))
    headings, _, *lines = ([cell.strip() for cell in line.strip("|").split("|")] for line in table.splitlines())
    return [dict(zip(["name", *headings[1:]], line, strict=True)) for line in lines]


def row_shapes(row: dict[str, str], y: int, scale: float) -> list[str]:
    ratio = float(row[RATIO])
    length = abs(math.log(ratio)) * scale
    peer = max(PEERS, key=lambda name: float(row[name].replace(",", "")))
    streams = f"{row['streams']} stream{'' if row['streams'] == '1' else 's'}"
    if ratio >= 1:
        x, colour, figure = float(AXIS), AHEAD, text(AXIS + length + 5, y, f"{row[RATIO]}×")
    else:
        x, colour, figure = AXIS - length, BEHIND, text(AXIS - length - 5, y, f"{row[RATIO]}×", RIGHT)
    return [
        text(12, y, escape(row["name"])),
        text(200, y, streams, f"{RIGHT} {GREY}"),
        f'<rect x="{x:.1f}" y="{y - 11}" width="{length:.1f}" height="14" fill="{colour}"/>',
        figure,
        text(OUR_RATE, y, row[OURS], RIGHT),
        text(PEER_RATE, y, row[peer], RIGHT),
        text(PEER_NAME, y, peer, GREY),
    ]


def svg(section: str) -> str:
    """`section` is the mode's part of the document."""
    *rows, mean = rates_table(section)
    rows.sort(key=lambda row: -float(row[RATIO]))
    # On a logarithmic scale, half the rate and twice the rate are bars of one length.
    scale = LONGEST / max(math.log(2), *(abs(math.log(float(row[RATIO]))) for row in rows))
    title = f"S3 throughput, relative to the faster of {' and '.join(PEERS)}"
    bottom = TOP + LINE * len(rows)
    shapes = [
        f"<title>{title}</title>",
        '<rect width="100%" height="100%" fill="white"/>',
        text(12, 24, title, f'font-size="15" {BOLD}'),
        text(AXIS - 8, TOP - 22, f"{OURS} is slower", f'{RIGHT} {BOLD} fill="{BEHIND}"'),
        text(AXIS + 8, TOP - 22, f"{OURS} is faster", f'{BOLD} fill="{AHEAD}"'),
        text(PEER_RATE, TOP - 38, "requests a second", f"{RIGHT} {GREY}"),
        text(OUR_RATE, TOP - 22, OURS, f"{RIGHT} {GREY}"),
        text(PEER_RATE, TOP - 22, "peer", f"{RIGHT} {GREY}"),
    ]
    for index, row in enumerate(rows):
        shapes += row_shapes(row, TOP + LINE * index, scale)
    shapes.append(f'<path d="M{AXIS} {TOP - 34}V{bottom - 12}" stroke="#555"/>')
    setting, versions = section.strip().splitlines()[:2]
    notes = [f"Geometric mean: {mean[RATIO]}×. The bars have a logarithmic scale.", setting, versions]
    shapes += [text(12, bottom + 12 + 16 * index, escape(note), GREY) for index, note in enumerate(notes)]
    size = f'width="{WIDTH}" height="{bottom + 56}" viewBox="0 0 {WIDTH} {bottom + 56}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="12">'
    return "\n".join([head, *shapes, "</svg>\n"])
