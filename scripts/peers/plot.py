"""Draws the rates of a run as an SVG: for each row a bar for each server, relative to the row's fastest."""

from results import CODED, MINIO, MINIO_MD5, MODES, OURS, ROWS, SEAWEEDFS, Results
from tables import number

# Of the palette of Okabe and Ito, which colour-blind readers can tell apart.
COLOURS = {OURS: "#0072b2", CODED: "#56b4e9", MINIO: "#d55e00", MINIO_MD5: "#e69f00", SEAWEEDFS: "#009e73"}
WIDTH, LEFT, LONGEST, TOP, BAR, GAP = 760, 190, 510, 64, 11, 10


def text(x: float, y: float, words: str, attributes: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {attributes}>{words}</text>'


def bar(x: float, y: float, width: float, server: str) -> str:
    return f'<rect x="{x:.0f}" y="{y:.0f}" width="{width:.1f}" height="{BAR - 1}" fill="{COLOURS[server]}"/>'


def svg(results: Results) -> str:
    title = f"{MODES[results.mode]}: objects a second, each row scaled to its fastest server"
    shapes = [f"<title>{title}</title>", text(12, 22, title, 'font-size="14" font-weight="bold"')]
    for index, server in enumerate(name for name in COLOURS if name in results.servers()):
        x = 12 + index * WIDTH / len(COLOURS)
        shapes += [bar(x, 38, BAR, server), text(x + BAR + 5, 47, server)]
    y = TOP
    for row in results.rows():
        rates = {server: rate for server in COLOURS if (rate := results.figure(row, server, "ops_per_s"))}
        streams = results.streams(row)
        label = f"{ROWS[row]}, {streams} stream{'s' if streams > 1 else ''}"
        shapes.append(text(LEFT - 8, y + len(rates) * BAR / 2 + 4, label, 'text-anchor="end"'))
        for server, rate in rates.items():
            width = LONGEST * rate / max(rates.values())
            shapes += [bar(LEFT, y, width, server), text(LEFT + width + 4, y + BAR - 2, number(rate), 'font-size="10"')]
            y += BAR
        y += GAP
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y}" font-family="sans-serif" font-size="12">'
    )
    return "\n".join([head, '<rect width="100%" height="100%" fill="white"/>', *shapes, "</svg>\n"])
